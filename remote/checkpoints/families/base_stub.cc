#include "remote/checkpoints/families/base_stub.h"

#include "loader/stub/plan.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/tracee.h"
#include "remote/process/start/stub.h"

namespace omx {
namespace {

// The filter stops a stub in front of each clone.
bool await_clone(HomeTid tid) {
    auto status = take_stop(tid);
    while (status && tracee::event_of(*status) != PTRACE_EVENT_SECCOMP)
        status = tracee::resume(tid) ? take_stop(tid) : std::nullopt;
    return status.has_value();
}

// Afterwards the parent runs, and the child is in its first stop.
bool finish_clone(HomeTid parent, const NewIds& ids, int ns_last_pid) {
    const HomePid child(ids.outer);
    const bool has_its_ids = ids.choose(ns_last_pid).has_value();
    auto status = tracee::resume_to_syscall_stop(parent) ? take_stop(parent) : std::nullopt;
    unsigned long made = 0;
    if (status && tracee::event_of(*status) == PTRACE_EVENT_FORK)
        tracee::event_message(parent, made);
    else  // The kernel must not restart it.
        tracee::request(PTRACE_POKEUSER, parent, offsetof(user_regs_struct, rax), -EAGAIN);
    tracee::resume(parent);
    if (has_its_ids && std::cmp_equal(made, child.value) && take_stop(HomeTid(child.value))) return true;
    // A parent that is killed in its clone reports no child.
    kill_and_reap(made ? static_cast<pid_t>(made) : child.value);
    return false;
}

}  // namespace

std::unique_ptr<BaseStub> BaseStub::fork_from(HomePid stub, uint64_t notification, std::shared_ptr<Listener> listener,
                                              const NewIds& ids, int ns_last_pid, Loop& loop) {
    const HomePid id(ids.outer);
    HomeTid parent(stub.value), child(id.value);
    if (!listener->answer(notification, OMX_FORK_BASE) || !await_clone(parent) ||
        !finish_clone(parent, ids, ns_last_pid))
        return nullptr;
    std::unique_ptr<BaseStub> base(new BaseStub(id, std::move(listener), loop));
    return tracee::resume(child) && await_clone(child) ? std::move(base) : nullptr;
}

BaseStub::~BaseStub() { end_stub(id_, listener_, loop_); }

bool BaseStub::fork_member(const NewIds& ids, int ns_last_pid) {
    bool is_made = finish_clone(HomeTid(id_.value), ids, ns_last_pid);
    await_clone(HomeTid(id_.value));
    if (is_made) tracee::resume(HomeTid(ids.outer));
    return is_made;
}

bool BaseStub::is_alive() const {
    user_regs_struct registers{};
    return tracee::registers(HomeTid(id_.value), registers);
}

void end_stub(HomePid pid, std::shared_ptr<Listener>& listener, Loop& loop) {
    kill_and_reap(pid.value);
    if (auto* stops = listener->stops()) stops->forget(HomeTid(pid.value));
    if (listener->over()) loop.unwatch_readable(listener->fd());
    listener.reset();
}

}  // namespace omx

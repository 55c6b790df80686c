// Calls on the memory of a process that may be another guest. Whether the caller may is for home's kernel to say, by who
// the two are there; it is asked first (memory_checks.cc), and then the call is made here, where the memory is.
#include <sys/syscall.h>
#include <sys/uio.h>

#include <climits>

#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr size_t kCopyBytes = 256 << 10;

// The vectors of process_vm_readv and its sister, with the errors of the kernel's own order.
struct Vectors {
    std::vector<iovec> local, remote;
    std::optional<int64_t> result;             // nothing is to be moved, and this is why
};

uint64_t total(const std::vector<iovec>& parts) {
    uint64_t bytes = 0;
    for (auto& part : parts) bytes += part.iov_len;
    return bytes;
}

std::optional<int64_t> read_vector(ProcessMemory& memory, uint64_t at, uint64_t count, std::vector<iovec>& into) {
    if (count > IOV_MAX) return -EINVAL;
    into.resize(count);
    auto bytes = std::as_writable_bytes(std::span(into));
    if (memory.read(GuestAddr(at), bytes) != bytes.size()) return -EFAULT;
    for (auto& part : into)
        if (part.iov_len > SSIZE_MAX) return -EINVAL;
    return std::nullopt;
}

Vectors vectors_of(ProcessMemory& memory, const CallArgs& args) {
    Vectors v;
    if (args[5] != 0) return v.result = -EINVAL, v;
    if ((v.result = read_vector(memory, args[1], args[2], v.local))) return v;
    if (total(v.local) == 0) return v.result = 0, v;
    if ((v.result = read_vector(memory, args[3], args[4], v.remote))) return v;
    if (total(v.remote) == 0) v.result = 0;
    return v;
}

// A place in a vector, going on through its parts.
struct Cursor {
    const std::vector<iovec>& parts;
    size_t part = 0;
    uint64_t done = 0;
    uint64_t at() const { return reinterpret_cast<uint64_t>(parts[part].iov_base) + done; }
    uint64_t left() {
        while (part < parts.size() && done == parts[part].iov_len) part++, done = 0;
        return part < parts.size() ? parts[part].iov_len - done : 0;
    }
};

int64_t move_bytes(ProcessMemory& from, const std::vector<iovec>& there, ProcessMemory& to,
                   const std::vector<iovec>& here) {
    Cursor source{there}, target{here};
    Bytes piece(kCopyBytes);
    int64_t moved = 0;
    while (auto bytes = std::min({source.left(), target.left(), uint64_t{kCopyBytes}})) {
        auto got = from.read(GuestAddr(source.at()), std::span(piece).first(bytes));
        auto put = to.write(GuestAddr(target.at()), View(piece).first(got));
        moved += static_cast<int64_t>(put);
        source.done += put, target.done += put;
        if (put < bytes) return moved ? moved : -EFAULT;
    }
    return moved;
}

}  // namespace

GuestProcess* SyscallForwarder::guest_of(const Process& caller, uint64_t number) {
    auto thread = guests_.thread(guests_.meant_by(caller, static_cast<pid_t>(number)));
    return thread ? thread->process : nullptr;
}

void SyscallForwarder::begin_memory_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args,
                               std::string_view why) {
    auto& p = *t.process;
    auto owner = guest_of(p, args[0]);                      // where the first argument is a number
    switch (nr) {
        case SYS_process_vm_readv: case SYS_process_vm_writev: {
            if (!owner) break;
            if (owner == &p && p.space->empty()) { p.listener->proceed(notification); return; }
            p.memory.through(t.tid);
            if (auto v = vectors_of(p.memory, args); v.result) {
                p.listener->answer(notification, *v.result);
                return;
            }
            forward(t, notification, nr, args, true);
            return;
        }
        case SYS_get_robust_list:
            if (!owner) break;
            if (owner == &p) { p.listener->proceed(notification); return; }
            forward(t, notification, nr, args, true);
            return;
        // Of its own memory. Policies name memory nodes.
        case SYS_mbind: case SYS_get_mempolicy: case SYS_set_mempolicy_home_node:
            if (!setup_.scheduling || !setup_.scheduling->one_memory_node()) break;
            p.listener->proceed(notification);
            return;
        // Who is a guest here and who is at home have no memory in common: that is what home says, too.
        case SYS_kcmp: forward(t, notification, nr, args, owner && guest_of(p, args[1])); return;
        default: break;
    }
    go_home_for(t, notification, nr, args, why);
}

// Home's kernel allows it. Its owner may have gone home meanwhile.
void SyscallForwarder::finish_memory_copy(Thread& t, const GuestCall& call) {
    auto owner = guest_of(*t.process, call.args[0]);
    // After a checkpoint or an aborted migration its memory is still here.
    if (owner && owner->homing) return interrupt_call(t, call, abi::kErestartNoIntr);
    if (!owner || owner->stage != Process::Stage::running)
        return go_home_for(t, call.notification, call.nr, call.args, "the memory of another process is at home");
    auto& mine = t.process->memory;
    auto& theirs = owner->memory;
    mine.through(t.tid), theirs.through(guests_.meant_by(*t.process, static_cast<pid_t>(call.args[0])));
    theirs.take_missing();
    auto v = vectors_of(mine, call.args);
    int64_t result = v.result ? *v.result
                     : call.nr == SYS_process_vm_readv ? move_bytes(theirs, v.remote, mine, v.local)
                                                       : move_bytes(mine, v.local, theirs, v.remote);
    if (auto missing = theirs.take_missing()) return mappings_.wait_for_content(t, call.notification, *missing);
    OMX_DEBUG("{}: {} of {} = {}", t.tid.value, call_name(call.nr), owner->pid.value, result);
    t.process->listener->answer(call.notification, result);
}

}  // namespace omx

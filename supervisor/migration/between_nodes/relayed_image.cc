#include "supervisor/migration/between_nodes/relayed_image.h"

#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/dump/capture.h"
#include "loader/image/region_calls.h"
#include "loader/os/scheduling.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/present.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/outgoing_migration.h"

namespace omx {
namespace {

class OutputRecorder : public GuestMemory {
public:
    explicit OutputRecorder(RelayedState& state) : state_(state) {}
    size_t read(GuestAddr, std::span<std::byte>) override { return 0; }
    size_t write(GuestAddr to, View in) override {
        state_.outputs.push_back({to, Bytes(in.begin(), in.end())});
        return in.size();
    }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }

private:
    RelayedState& state_;
};

// The thread gets the result of its call, or stands in front of it. Returns what DeputyThread::interrupted is to be.
Result<uint16_t> settle_call(const DeputyThread& t, ThreadState& s, GuestMemory& memory) {
    auto& r = s.regs;
    auto number = std::exchange(r.orig_rax, ~uint64_t{0});
    bool was_left = std::exchange(s.call, 0) != 0;
    auto restart = -static_cast<int64_t>(r.rax);
    if (static_cast<int64_t>(number) < 0 || !begins_again(restart)) return 0;
    if (const auto* late = t.call.kept(); late && (was_left || (late->made_again && late->nr == number))) {
        // Even an interrupted select or ppoll has written its time left.
        auto applied = apply_reply(View(late->body), late->nr, {}, memory);
        OMX_CHECK(applied, "applying a reply of our own");
        if (!late->restart) return r.rax = static_cast<uint64_t>(applied->head.result), 0;
        restart = late->restart;
        if (late->time_left) (late->time_left->argument == 2 ? r.rdx : r.r10) = late->time_left->value;
    }
    if (number == SYS_restart_syscall)
        return fail(fmt::format("thread {} is in a wait that cannot be restarted", t.tid.value));
    r.rax = number, r.rip -= 2;
    if (!s.sleep_ns) s.interrupted = as_if_begun_anew(static_cast<uint16_t>(restart));
    return comes_back(r) ? static_cast<uint16_t>(restart) : 0;
}

}  // namespace

Status may_pass_deputy(const DeputyProcess& p, bool has_company) {
    const auto& image = present(p.homecoming->image);
    bool has_shared_memory = std::ranges::count(image.regions, RegionKind::shared_anonymous, &Region::kind) > 0;
    if (image.borrows || (has_company && has_shared_memory)) return fail("it may share memory with another process");
    if (has_company && p.shares_descriptors) return fail("it shares its descriptors with another process");
    if (p.undo || p.undone_by.value || p.unborn_of.value) return fail("it is in the middle of a fork");
    auto is_in_call = [](auto& t) { return t.second->call.has_guest_call() || t.second->call.has_ended(); };
    if (std::ranges::any_of(p.threads, is_in_call))
        return fail("a thread of it is in a call that can't be interrupted");
    if (tracee::is_closed(HomeTid(p.pid.value))) return fail("no other supervisor could trace it");
    return may_leave(p.pid, true);
}

void plan_questions(DeputyProcess& p, pid_t leader) {
    auto& h = *p.homecoming;
    // Yama lets the leader's descendants trace a process that has named the leader.
    if (!p.ids.is_nested())
        plan_ops(h, {op(SYS_prctl, {PR_SET_PTRACER, static_cast<uint64_t>(leader)}, OMX_OP_MAY_FAIL)});
    plan_ops(h, ops_for(asking_for_barriers()));
    h.work.emplace_back([&h, t = p.threads.at(h.lead).get()] {
        present(h.image).barriers = barriers_told(results_in(t->process->slots->slot(t->slot)));
        return ask_for_actions(*t);
    });
}

Result<Image> image_for_next_node(DeputyProcess& p, RelayedState& state) {
    auto image = present(p.homecoming->image);
    if (std::ranges::count(image.cpu_timers, CpuTimerState::Kind::limit, &CpuTimerState::kind))
        return fail("its CPU time is limited");
    for (auto& region : image.regions) {
        if (region.traits & trait::sealed) return fail("its memory is sealed");
        if (region.kind != RegionKind::shared_anonymous) continue;
        auto& memory = image.files[static_cast<size_t>(region.file)];
        memory.bytes = std::max(memory.bytes, region.file_offset + (region.end - region.start));
    }
    auto process = OMX_VALUE(ProcDir::open(p.pid));
    auto name = std::exchange(image.name, {});
    auto brk = image.mm.brk;
    OMX_TRY(capture_facts(process, image));
    image.name = std::move(name), image.mm.brk = std::max(image.mm.start_brk, brk);
    read_actions(*p.threads.at(p.homecoming->lead), image);
    state.signals = std::exchange(image.pending, {});
    OutputRecorder memory(state);
    for (auto& s : image.threads) {
        auto scheduling = scheduling_of(s.tid);
        if (!scheduling || !p.threads.contains(s.tid)) return fail("it has ended");
        s.scheduling = std::move(*scheduling);
        auto interrupted = OMX_VALUE(settle_call(*p.threads.at(s.tid), s, memory));
        // A thread that restarts a call tells its mask with that.
        s.more_signals &= !interrupted && !s.sleep_ns;
        state.threads.push_back({s.tid, s.blocked, interrupted, s.more_signals});
    }
    return image;
}

}  // namespace omx

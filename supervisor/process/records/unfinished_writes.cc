#include "supervisor/process/records/unfinished_writes.h"

#include <algorithm>

#include "loader/tracing/asleep.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/kernel_abi.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/records/deputies.h"
#include "supervisor/process/records/rest_frame.h"

namespace omx {

void UnfinishedWrites::rewind(DeputyProcess& p) {
    for (auto& [tid, t] : p.threads) {
        t->interrupted_wait.forget();
        auto write = std::exchange(t->long_write, std::nullopt);
        if (!write) continue;
        if (auto wait = std::exchange(t->waits_on, std::nullopt))
            t->interrupted_wait.note(write->regs.orig_rax, call_arguments(write->regs), wait->since);
        auto regs = end_of_write(*write);
        regs.orig_rax = write->regs.orig_rax;
        tracee::set_registers(tid, regs);
        tracee::die_with_supervisor(tid, false);
    }
}

Status UnfinishedWrites::write_frames(const DeputyProcess& p) {
    for (const auto& [tid, t] : p.threads) {
        TraceeMemory memory(tid);
        user_regs_struct regs{};
        auto write = tracee::registers(tid, regs) ? woken_from_write(p.pid, regs, memory) : std::nullopt;
        if (!write || can_begin_anew(*write)) continue;
        auto in_frame = write_rest_frame(p.pid, *write, 0, memory);
        if (!in_frame) return fail("it writes more than there is room for, and nobody has read it yet");
        in_frames_[tid] = *in_frame;
        // A socket's time-out goes on in the rest.
        auto began = t->interrupted_wait.take(regs.orig_rax, call_arguments(regs));
        auto asleep = t->asleep;
        if (!began && asleep && was_still_asleep(tid, *asleep))
            began = std::chrono::steady_clock::now() - asleep->since;
        if (began) t->interrupted_wait.note(in_frame->rax, call_arguments(*in_frame), *began);
    }
    return {};
}

void UnfinishedWrites::mark(ThreadState& thread) const {
    if (auto found = in_frames_.find(thread.tid); found != in_frames_.end()) thread.regs.orig_rax = found->second.rax;
}

Bytes UnfinishedWrites::encode(Image& image) const {
    auto vdso = std::ranges::find(image.regions, RegionKind::vdso, &Region::kind);
    if (in_frames_.empty() || vdso == image.regions.end()) return to_bytes(image);
    auto at_home = image.threads;
    for (auto& thread : image.threads) {
        auto found = in_frames_.find(thread.tid);
        if (found == in_frames_.end()) continue;
        thread.regs = found->second;
        thread.regs.rip += vdso->start;
        // A handler ends the write with the count so far, as it does at home.
        thread.interrupted = abi::kErestartNoHand;
    }
    auto body = to_bytes(image);
    image.threads = std::move(at_home);
    return body;
}

}  // namespace omx

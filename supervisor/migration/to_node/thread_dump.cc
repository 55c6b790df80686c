#include "supervisor/migration/to_node/thread_dump.h"

#include "loader/image/thread_state.h"
#include "loader/os/scheduling.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/process/blocked_calls/wait_frame.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {

Result<std::vector<HomeTid>> prepare_threads_for_dump(DeputyProcess& p, const Vdsos& vdsos, UnfinishedWrites& writes) {
    std::vector<HomeTid> tids{HomeTid(p.pid.value)};
    for (const auto& [tid, t] : p.threads)
        if (tid != tids.front()) tids.push_back(tid);
    disarm_tripwires(p, tids.front());
    UnfinishedWrites::rewind(p);
    OMX_TRY(step_out_of_vdsos(tids, vdsos));
    OMX_TRY(writes.write_frames(p));
    return tids;
}

Result<ThreadState> dump_thread(DeputyThread& t, std::chrono::steady_clock::time_point now, DumpPurpose purpose) {
    TraceeMemory memory(t.tid);
    auto state = read_thread(t.tid);
    auto& regs = state.regs;
    if (!is_64_bit(regs)) return fail("it runs 32-bit code");
    auto transfer = woken_from_write(t.process->pid, regs, memory);
    if (transfer && can_begin_anew(*transfer)) regs = begun_anew(*transfer);
    auto waited = [&] { return slept(t); };
    if (purpose == DumpPurpose::migration)
        note_wait_before_leaving(t, regs, memory, waited);
    else
        leave_wait_frame(regs, memory);
    auto left = left_of_sleep(t.sleeps_here, regs, now);
    const uint16_t interrupted = OMX_VALUE(put_in_front_of_call(state, memory, waited));
    if (state.sleep_ns && left) state.sleep_ns = static_cast<uint64_t>(left->count());
    if (interrupted && !state.sleep_ns) state.interrupted = as_if_begun_anew(interrupted);
    if (purpose == DumpPurpose::migration) t.interrupted = comes_back(regs) ? interrupted : 0;
    // A saved thread goes on here, and after this stop the scheduler no longer tells when its sleep began.
    if (purpose == DumpPurpose::save && state.sleep_ns)
        t.sleeps_here = {regs.rsp, regs.rip + abi::kSyscallBytes, regs.rax,
                         now + std::chrono::nanoseconds(state.sleep_ns)};
    abort_restartable_sequence(state, memory);
    state.scheduling = OMX_VALUE(scheduling_of(t.tid));
    return state;
}

}  // namespace omx

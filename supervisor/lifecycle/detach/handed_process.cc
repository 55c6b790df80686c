#include "supervisor/lifecycle/detach/handed_process.h"

#include "loader/os/task_stat.h"
#include "loader/tracing/tracee.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

HandedThread pack_thread(DeputyThread& t, uint64_t site) {
    const auto& at = t.interrupted_at;
    HandedThread handed{
        .parked = {.tid = t.tid, .site = site}, .wait = t.waits_on, .interrupted_at = {at.rip, at.rax, at.orig_rax}};
    if (auto sleep = sleep_of(t.tid, t.sleeps_here, [&] { return slept(t); })) {
        std::chrono::steady_clock::time_point until{std::chrono::nanoseconds(sleep->until_ns)};
        handed.sleep = {sleep->stack, sleep->code, sleep->nr, until};
    }
    if (t.long_write) {
        handed.write_registers = t.long_write->regs, handed.write_pieces = t.long_write->pieces;
        handed.write_total = t.long_write->total, handed.write_done = t.long_write->done;
    }
    park(std::span(&handed.parked, 1));
    if (site)
        mark_wait_for_handover(handed.parked.registers, t.tid, handed.sleep.has_value(), [&] { return slept(t); });
    return handed;
}

void unpack_thread(const HandedThread& handed, DeputyThread& t) {
    t.call.run_at_home();
    t.sleeps_here = handed.sleep;
    t.waits_on = handed.wait;
    // The stops of the handover were no waits of its own.
    if (t.waits_on) t.waits_on->sleeps = sleeps_of(t.tid).value_or(0);
    auto [rip, rax, orig_rax] = handed.interrupted_at;
    t.interrupted_at = {rip, rax, orig_rax};
    if (!handed.write_total) return;
    t.long_write = {handed.write_registers, handed.write_pieces, handed.write_total, handed.write_done};
    // Outside a frame, only a supervisor can add up the parts.
    if (handed.parked.registers.rsp == handed.write_registers.rsp) tracee::die_with_supervisor(t.tid, true);
}

}  // namespace

HandedProcess pack_record(const DeputyProcess& p) {
    auto cpu_time = p.remote_cpu;
    cpu_time.commit();
    return {.pid = p.pid,
            .why = p.why,
            .facts = {.started = TaskStat(p.pid)[TaskStat::began],
                      .since = p.since,
                      .calls = p.calls,
                      .moves = p.moves,
                      .with_sharers_until = p.steering.with_sharers_until,
                      .is_balanced = p.balanced,
                      .is_wanted_home = p.state.is_wanted_home(),
                      .was_untraced = p.untraced_before,
                      .is_wide = p.steering.is_wide,
                      .has_chosen_cpus = p.steering.has_chosen_cpus,
                      .recover = p.steering.recover,
                      .recoveries = p.steering.recoveries,
                      .watch = p.watch},
            .steering = p.steering,
            .cpu_needs = p.cpu_needs,
            .cpu_time = cpu_time.as_reports(p.pid),
            .usage = p.usage};
}

HandedProcess pack_and_park(DeputyProcess& p, uint64_t site, bool is_new_program) {
    p.remote_cpu.commit();
    auto handed = pack_record(p);
    for (auto& [tid, t] : p.threads) handed.threads.push_back(pack_thread(*t, site));
    if (is_new_program) handed.threads.front().parked.registers.orig_rax = ~uint64_t{0};
    return handed;
}

bool is_same_process(const HandedProcess& handed) {
    return TaskStat(handed.pid).number(TaskStat::began) == handed.facts.started;
}

DeputyProcess& unpack(const HandedProcess& handed, ProcessTable& table) {
    auto& p = table.add_process(handed.pid);
    const auto& facts = handed.facts;
    p.program = program_of(p.pid);
    p.is_now(false, handed.why);
    p.since = facts.since;
    p.calls = p.looked_at.calls = facts.calls;
    p.moves = facts.moves;
    p.balanced = facts.is_balanced;
    if (facts.is_wanted_home) p.state.set_goal(Goal::home);
    p.untraced_before = facts.was_untraced;
    p.steering = handed.steering;
    p.steering.with_sharers_until = facts.with_sharers_until;
    p.steering.is_wide = facts.is_wide;
    p.steering.has_chosen_cpus = facts.has_chosen_cpus;
    p.steering.recover = facts.recover;
    p.steering.recoveries = facts.recoveries;
    p.watch = facts.watch;
    p.cpu_needs = handed.cpu_needs;
    for (const auto& report : handed.cpu_time) p.remote_cpu.report(p.pid, HomeTid(report.pid.value), report.in_all);
    p.remote_cpu.commit();
    p.usage = handed.usage;
    p.used = p.remote_cpu.total().value_or(CpuTimeUsed());
    for (const auto& thread : handed.threads) unpack_thread(thread, table.add_thread(p, thread.parked.tid, 0));
    return p;
}

}  // namespace omx

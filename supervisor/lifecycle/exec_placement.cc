// A job on several nodes (colleagues.h): a process that has just executed a program begins where there is most room for it.
//
// It can be handed over at that moment alone without anybody's noticing: it has no memory of its own, no handler, no other
// thread. One supervisor lets go of it in a call that only waits, the next takes hold of it there and puts its registers back.
#include "supervisor/lifecycle/exec_placement.h"

#include <sys/auxv.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/dump/capture.h"
#include "loader/os/task_status.h"
#include "loader/procfs/proc_files.h"
#include "supervisor/base/reasons.h"
#include "supervisor/control/handover_lock.h"
#include "supervisor/lifecycle/detacher.h"
#include "supervisor/lifecycle/program_start.h"
#include "supervisor/lifecycle/residents.h"
#include "supervisor/lifecycle/termination.h"
#include "supervisor/migration/outgoing_migration.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/job_report.h"
#include "supervisor/session/node_session.h"

namespace omx {

namespace {
constexpr std::chrono::milliseconds kStartLook{200};
}

void ExecPlacement::meet_colleagues() {
    auto& all = *setup_.colleagues;
    all.begin(loop_, {setup_.node_name, setup_.node_address, setup_.node_cpus}, [this, &all](Colleagues::News news, const NewProgram& program) {
        using News = Colleagues::News;
        switch (news) {
            case News::program:
                take_over(program);
                goes_on();                                     // told before it counts as arrived
                all.has_arrived();
                break;
            case News::used:
                if (session_.is_up()) link_.send(FrameType::used, 0, UsedFrame{program.pid, program.used});
                break;
            case News::end:
                detacher_.on_asked_to_end();
                break;
            case News::are_you_done:
                return std::ranges::all_of(table_.threads(), [](auto& t) { return t.second->call.has_ended(); });
            case News::write_stats:
            case News::write_stats_so_far:
                report_.write_stats(news == News::write_stats);
                break;
            default:                                           // the loop looks in each turn whether the job goes on
                break;
        }
        return true;
    });
    ask_for_load();
}

// A job on several nodes may still start something on this one.
bool ExecPlacement::goes_on() {
    bool owes_kills = session_.silence().awaits_receipt();
    if (!setup_.colleagues) return !table_.processes().empty() || !residents_.empty() || owes_kills;
    for (auto& program : setup_.colleagues->left_behind()) take_over(program);
    auto works = [](auto& t) {
        auto& [tid, thread] = t;
        bool begins = thread->process->handed || thread->call.state() == Thread::State::preparing;
        return begins || (thread->process->away && thread->call.is_idle());
    };
    setup_.colleagues->tell(table_.processes().size() + !residents_.empty(), static_cast<size_t>(std::ranges::count_if(table_.threads(), works)));
    return !table_.processes().empty() || owes_kills || (session_.is_up() && setup_.colleagues->job_goes_on());
}

// With the clocks, which a node asks for then.
void ExecPlacement::ask_for_load() {
    constexpr std::chrono::seconds kEach{1};
    session_.tell_clocks();
    load_look_.ring_in(kEach);
}

bool ExecPlacement::starts_at_home() {
    if (!setup_.hello.allows_richer_cpu || features_exposed(setup_.node_cpu, setup_.hello.cpu).empty()) return false;
    if (!started_look_.is_set()) started_look_.ring_in(kStartLook);
    return true;
}

// By then most programs have loaded their libraries, which is when those ask the CPU.
void ExecPlacement::send_started() {
    constexpr std::chrono::seconds kStart{1};
    std::vector<HomePid> waiting;
    for (auto& [pid, p] : table_.processes())
        if (p->why == kStartsAtHome && !p->wanted_home && !p->balanced && p->is_in_its_own_code()) waiting.push_back(pid);
    if (waiting.empty() || !session_.is_up() || detacher_.is_asked_to_end()) return;
    for (auto pid : waiting)
        if (auto p = table_.process(pid); p && std::chrono::steady_clock::now() - p->since >= kStart) outgoing_.send_away(*p);
    started_look_.ring_in(kStartLook);
}

size_t ExecPlacement::node_for_next() { return setup_.spread ? setup_.colleagues->next() : setup_.colleagues->best(); }

// No guest of it is on our node any more.
void ExecPlacement::hand_over(Process& p) {
    HomeTid tid(p.pid.value);
    p.is_now(false, "it is about to begin");
    auto& all = *setup_.colleagues;
    auto to = node_for_next();                                 // things may have changed
    NewProgram program{.pid = p.pid, .parent_at = p.parent_at.value_or(all.own()), .cpu_time = p.remote_cpu.past_exec(tid),
                       .steering = p.steering};
    if (to == all.own() || !tracee::registers(tid, program.registers)) return programs_.start_on_node(p, tid, false);
    auto lock = lock_handover(p.pid);
    if (!lock && !setup_.spread) return programs_.start_on_node(p, tid, false);
    auto parked = park(tid, HomePid(all.supervisor_of(to)));
    if (!parked) return programs_.start_on_node(p, tid, false);
    if (!*parked) return;                                      // killed meanwhile
    bool awaited = std::erase_if(setup_.held, [&](auto& first) { return first.pid == p.pid; });
    if (awaited && session_.is_up()) link_.send(FrameType::kill, 0, KillFrame{p.pid});   // our node has made a process for it
    if (!tracee::detach(tid)) return;                          // killed meanwhile, and still ours until it has exited
    record_event(FlightEvent::handover, p.pid.value);
    bool taken = all.hand(to, program, std::move(lock).value_or(UniqueFd()));
    termination_.forget(tid);
    if (!taken) take_over(program);
}

// So that it runs nothing of its program while nobody holds it. Yama lets only those trace it whom it names. Should that one
// end in this very moment, it is taken back (goes_on); and should we, too, it waits until it is killed.
Result<bool> ExecPlacement::park(HomeTid tid, HomePid for_whom) {
    constexpr uint64_t kForEver = ~uint64_t{0};                // a time-out would kill it if the next supervisor is only slow
    auto process = ProcDir::open(HomePid(tid.value));
    if (!process) return std::unexpected(process.error());
    auto auxv = process->read_text("auxv");
    if (!auxv) return std::unexpected(auxv.error());
    auto vdso = auxv_value(View(std::as_bytes(std::span(*auxv))), AT_SYSINFO_EHDR);
    auto offset = tracee::syscall_offset_in_vdso();
    user_regs_struct fresh{};
    uint64_t mask = 0;
    if (!vdso || !offset || !tracee::registers(tid, fresh) || !tracee::signal_mask(tid, mask) ||
        !tracee::set_signal_mask(tid, ~uint64_t{0}))
        return fail("it can't be held");
    auto call = fresh;
    call.rip = vdso + *offset, call.orig_rax = ~uint64_t{0};
    call.rax = SYS_prctl, call.rdi = PR_SET_PTRACER, call.rsi = static_cast<uint64_t>(for_whom.value);
    if (!injector_.make_call(tid, call)) return false;
    call.rax = SYS_poll, call.rdi = call.rsi = 0, call.rdx = kForEver;
    return tracee::set_registers(tid, call) && tracee::set_signal_mask(tid, mask);
}

void ExecPlacement::take_over(const NewProgram& program) {
    if (auto seized = tracee::seize(program.pid); !seized) {
        if (!TaskStatus(program.pid).has_ended() && kill(program.pid.value, SIGKILL) == 0) report_.say(seized.error().what);
        return;
    }
    auto& p = table_.add_process(program.pid);
    p.pid = program.pid;
    p.program = program_of(p.pid);
    p.is_now(false, "it is about to begin");
    p.handed = program;
    record_event(FlightEvent::handover, p.pid.value);
    p.steering = program.steering;
    p.remote_cpu = RemoteCpuTime(p.pid, program.cpu_time);
    if (program.parent_at != setup_.colleagues->own()) p.parent_at = program.parent_at;
    auto& t = table_.add_thread(p, HomeTid(p.pid.value), 0);
    t.call.run_at_home();
    interrupt(t);
}

// At its first stop here.
void ExecPlacement::begin_arrived(Process& p, int status) {
    auto& t = *table_.thread(HomeTid(p.pid.value));
    auto program = *std::exchange(p.handed, std::nullopt);
    auto& fresh = program.registers;
    user_regs_struct now{};
    if (!tracee::registers(t.tid, now)) return;                // killed
    if (now.rsp != fresh.rsp) return detacher_.let_go(t);                // that one has ended, and another process has its number
    fresh.orig_rax = ~uint64_t{0};
    tracee::set_registers(t.tid, fresh);
    t.call.prepare();
    if (WSTOPSIG(status) != SIGTRAP) interrupt(t);             // by job control: asked, the kernel tells us again
    if (detacher_.is_asked_to_end()) return detacher_.stay_home(p, {Hold::let_go, std::string(kAsked)});
    // The node may remember another process of this number. A total, if there is one, goes with the image.
    if (session_.is_up() && !p.remote_cpu.total()) link_.send(FrameType::used, 0, UsedFrame{p.pid, {}});
    programs_.start_on_node(p, t.tid, false);
}

}  // namespace omx

// A job on several nodes (colleagues.h): a process that has just executed a program begins where there is most room for it.
//
// It can be handed over at that moment alone without anybody's noticing: it has no memory of its own, no handler, no other
// thread. One supervisor lets go of it in a call that only waits, the next takes hold of it there and puts its registers back.
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"
#include "loader/os/task_status.h"
#include "supervisor/job.h"

namespace omx {

void Job::meet_colleagues() {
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
                if (link_up_) link_.send(FrameType::used, 0, UsedFrame{program.pid, program.used});
                break;
            case News::end:
                on_asked_to_end();
                break;
            case News::are_you_done:
                return std::ranges::all_of(threads_, [](auto& t) { return t.second->state == Thread::State::ended; });
            case News::write_stats:
                write_stats();
                break;
            default:                                           // the loop looks in each turn whether the job goes on
                break;
        }
        return true;
    });
    ask_for_load();
}

// A job on several nodes may still start something on this one.
bool Job::goes_on() {
    if (!setup_.colleagues) return !processes_.empty() || !residents_.empty();
    for (auto& program : setup_.colleagues->left_behind()) take_over(program);
    auto works = [](auto& t) {
        auto& [tid, thread] = t;
        bool begins = thread->process->handed || thread->state == Thread::State::preparing;
        return begins || (thread->process->away && thread->state == Thread::State::idle);
    };
    setup_.colleagues->tell(processes_.size() + !residents_.empty(), static_cast<size_t>(std::ranges::count_if(threads_, works)));
    return !processes_.empty() || (link_up_ && setup_.colleagues->job_goes_on());
}

// With the clocks, which a node asks for then.
void Job::ask_for_load() {
    constexpr std::chrono::seconds kEach{1};
    tell_clocks();
    load_look_.ring_in(kEach);
}

size_t Job::node_for_next() { return setup_.spread ? setup_.colleagues->next() : setup_.colleagues->best(); }

// No guest of it is on our node any more.
void Job::hand_over(Process& p) {
    HomeTid tid(p.pid.value);
    p.is_now(false, "it is about to begin");
    auto& all = *setup_.colleagues;
    auto to = node_for_next();                                 // things may have changed
    NewProgram program{.pid = p.pid, .parent_at = p.parent_at.value_or(all.own()), .used = p.used};
    if (to == all.own() || !tracee::registers(tid, program.registers)) return begin_away(p, tid, false);
    auto parked = park(tid, HomePid(all.supervisor_of(to)));
    if (!parked) return begin_away(p, tid, false);
    if (!*parked) return;                                      // killed meanwhile
    bool awaited = std::erase_if(setup_.held, [&](auto& first) { return first.pid == p.pid; });
    if (awaited && link_up_) link_.send(FrameType::kill, 0, KillFrame{p.pid});   // our node has made a process for it
    tracee::detach(tid);
    bool taken = all.hand(to, program);
    forget(tid);
    if (!taken) take_over(program);
}

// So that it runs nothing of its program while nobody holds it. Yama lets only those trace it whom it names. Should that one
// end in this very moment, it is taken back (goes_on); and should we, too, it dies when the wait is over, as it would have with us.
Result<bool> Job::park(HomeTid tid, HomePid for_whom) {
    constexpr uint64_t kPatienceMs = 300'000;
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
    if (!make_call(tid, call)) return false;
    call.rax = SYS_poll, call.rdi = call.rsi = 0, call.rdx = kPatienceMs;
    return tracee::set_registers(tid, call) && tracee::set_signal_mask(tid, mask);
}

void Job::take_over(const NewProgram& program) {
    if (auto seized = tracee::seize(program.pid); !seized) {
        if (!TaskStatus(program.pid).has_ended() && kill(program.pid.value, SIGKILL) == 0) say(seized.error().what);
        return;
    }
    auto& p = *processes_.emplace(program.pid, std::make_unique<Process>()).first->second;
    p.pid = program.pid;
    p.program = program_of(p.pid);
    p.is_now(false, "it is about to begin");
    p.handed = program;
    if (program.parent_at != setup_.colleagues->own()) p.parent_at = program.parent_at;
    auto& t = add_thread(p, HomeTid(p.pid.value), 0);
    t.state = Thread::State::home;
    interrupt(t);
}

// At its first stop here.
void Job::begin_arrived(Process& p, int status) {
    auto& t = *thread(HomeTid(p.pid.value));
    auto program = *std::exchange(p.handed, std::nullopt);
    auto& fresh = program.registers;
    user_regs_struct now{};
    if (!tracee::registers(t.tid, now)) return;                // killed
    if (now.rsp != fresh.rsp) return let_go(t);                // that one has ended, and another process has its number
    fresh.orig_rax = ~uint64_t{0};
    tracee::set_registers(t.tid, fresh);
    t.state = Thread::State::preparing;
    if (WSTOPSIG(status) != SIGTRAP) interrupt(t);             // by job control: asked, the kernel tells us again
    if (asked_to_end_) return stay_home(p, {Hold::let_go, std::string(kAsked)});
    if (link_up_) link_.send(FrameType::used, 0, UsedFrame{p.pid, program.used});
    begin_away(p, t.tid, false);
}

}  // namespace omx

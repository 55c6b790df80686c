#include "supervisor/lifecycle/tasks/termination.h"

#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/options/run_options.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/forwarding/signals/fatal_signals.h"
#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/tasks/losses.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tracing/remote_window.h"

namespace omx {

namespace {
bool is_no_deputy_yet(const DeputyProcess& p) {
    return !p.slots && p.state.is_remote() && p.threads.begin()->second->call.state() == DeputyThread::State::preparing;
}
}  // namespace

void Termination::on_link_lost() {
    std::vector<Process*> away, travelling;
    for (auto& [pid, p] : table_.processes()) {
        if (p->state.has_guest()) away.push_back(p.get());
        if (p->departure || p->homecoming) travelling.push_back(p.get());
    }
    for (auto p : travelling)
        if (p->departure)
            outgoing_.stay(*p, "the link to its node is gone");
        else
            restorer_.go_back(*p);  // if all of it is here
    for (auto p : away)
        if (!p->threads.empty()) lose_guest(*p);
    shared_.forget_all();
}

void Termination::lose_guest(Process& p) {
    const int signal = signals_.fatal_signal_in_flight(p);
    if (!signal && recovery_.begin(p, fmt::format("node {} is gone", setup_.node_name), session_.last_words())) return;
    protections_.on_guest_end(p);
    p.state.on_guest_gone();  // as far as home can ever know
    p.end_homecoming();
    if (p.state.holds_threads()) return release_held(p);
    if (signal) return end_like_guest(p, signal);
    p.state.is_held_at_exec() ? detacher_.settle_at_home(p) : end_with_line(p, session_.last_words());
}

void Termination::on_silence() {
    std::vector<HomePid> guests;
    for (auto& [pid, p] : table_.processes())
        if (p->state.has_guest() && !p->state.is_exiting()) guests.push_back(pid);
    for (auto pid : guests) {
        auto* p = table_.process(pid);
        // Other processes would go on with the part of their shared memory that has arrived with this one.
        if (!p || brings_shared_memory(*p)) continue;
        if (!p->state.holds_threads() && p->state.is_held_for(Hold::await_node)) {
            abandon_guest(*p);
            detacher_.settle_at_home(*p);
        } else if (p->state.holds_threads()) {
            abandon_guest(*p);
            release_held(*p);
        } else if (int signal = signals_.signal_that_ends(*p)) {
            abandon_guest(*p);
            if (p->state.is_held_at_exec())
                detacher_.settle_at_home(*p);
            else
                end_like_guest(*p, signal);
        } else {
            for (auto& [tid, t] : p->threads)
                if (t->parked && (p->stopped || is_to_end_or_stop(*t))) unpark(*t);
        }
    }
}

// The guest runs on until the node gets the kill, so nothing that it does from now on may take effect at home.
void Termination::abandon_guest(Process& p) {
    old_copies_.send_kill(p);
    old_copies_.note_old_copy(p.pid);
    old_copies_.take_late_image(p.pid);
    session_.silence().ask_for_receipt();
    hooks_.revoke_delegations(p.pid);
    protections_.on_guest_end(p);
    shared_.abandon_user(p.pid);
    p.state.on_guest_gone();
    p.end_homecoming();
    if (p.state.is_held_for(Hold::await_node)) return;  // It has not begun there.
    stats_.processes.push_back({p.pid.value, p.program, "away", "it ended while its node did not answer", 0, 0, 0, 0});
    report_.say(fmt::format("process {} ({}) ends while node {} does not answer; its output files may be incomplete",
                            p.pid.value, command_line_of(p), setup_.node_name));
}

void Termination::on_image_done(const ImageDone& done) {
    if (old_copies_.has_old_copy(done.pid)) {  // it was to be there no more when this was said
        if (!done.error.empty()) on_gone({.pid = done.pid});
        return;
    }
    auto p = table_.process(done.pid);
    if (!p) return;
    if (p->departure) {
        if (done.error.empty() && p->departure->state.phase() != MigrationPhase::transferred)
            return session_.link_lost({"the node says that it has a process which it can't have yet"});
        if (!done.error.empty()) p->state.on_guest_gone();
        return done.error.empty() ? outgoing_.is_there(*p) : outgoing_.stay(*p, done.error);
    }
    if (p->state.is_held_at_exec()) {  // see on_exec; it is told to end
        if (done.error.empty()) return;
        p->state.on_guest_gone();
        return !p->state.holds_threads() ? detacher_.settle_at_home(*p) : release_held(*p);
    }
    p->state.run_program();
    if (!done.error.empty()) {
        p->state.on_guest_gone();
        if (p->state.holds_threads()) return release_held(*p);  // it can't because it was killed
        end_with_line(*p, fmt::format("node {} can't run {}: {}", setup_.node_name, p->program, done.error));
    }
}

void Termination::on_gone(const GoneFrame& gone) {
    auto p = table_.process(gone.pid);
    if (p && std::exchange(p->borrowed, nullptr)) return;  // its parent has ended there, or the node has no room
    if (p) p->used = gone.in_all, p->usage.note_peak(gone.max_rss_kib);
    if (old_copies_.forget_old_copy(gone.pid)) {
        auto late = old_copies_.take_late_image(gone.pid);
        bool to_end = late && p && p->state.is_kill_sent();  // before the node has seen its next program
        if (late && !to_end) {
            link_.send(FrameType::image, 0, View(*late));
            file_server_.note_image_sent(gone.pid);
        }
        if (p && p->departure) outgoing_.have_expected(*p);  // it wants to be there once more
        if (p) restorer_.go_back(*p);
        if (!to_end) return;
    }
    if (!p) return;
    p->end_homecoming();
    stats_.processes.push_back(
        {gone.pid.value, p->program, "away", "", gone.wall_us, gone.user_us, gone.system_us, gone.max_rss_kib});
    p->state.on_guest_gone();
    if (p->state.is_held_at_exec()) p->remote_cpu.commit_at_exec(p->pid, gone.in_all);
    if (p->state.is_held_at_exec() && !p->state.holds_threads()) return detacher_.settle_at_home(*p);
    hooks_.on_guest_ended(*p);
    if (p->state.holds_threads()) return release_held(*p);
    if (auto fate = p->state.fate()) return meet_fate(*p, *fate);
    if (p->state.is_exiting()) return;
    if (was_killed(gone))
        return end_with_line(
            *p, fmt::format("{} was killed on node {} (out of memory there?)", p->program, setup_.node_name));
    end_like_guest(*p, gone.wait_status);
}

// The node's kernel keeps the limit by the number of ticks that met the process running: on a busy machine that may be
// far from the time used, which is what we are told.
static bool used_up_its_time(HomePid pid, const GoneFrame& gone) {
    constexpr uint64_t half_a_second = 500'000;
    rlimit limit{};
    if (prlimit(pid.value, RLIMIT_CPU, nullptr, &limit) < 0 || limit.rlim_max == RLIM_INFINITY) return false;
    return gone.user_us + gone.system_us >= limit.rlim_max * half_a_second;
}

bool was_killed(const GoneFrame& gone) {
    return WIFSIGNALED(gone.wait_status) && WTERMSIG(gone.wait_status) == SIGKILL && !used_up_its_time(gone.pid, gone);
}

void Termination::on_lost(const LostFrame& lost) {
    auto p = table_.process(lost.pid);
    if ((!p || p->state.is_guest_gone()) && old_copies_.forget_old_copy(lost.pid)) return;
    if (!p) return;
    p->end_homecoming();
    if (!lost.call.empty()) stats_.not_yet[lost.call]++;
    stats_.processes.push_back({lost.pid.value, p->program, "away", lost.reason, 0, 0, 0, 0});
    p->state.on_guest_gone();
    if (p->state.holds_threads()) return release_held(*p);
    if (p->state.is_held_at_exec()) return detacher_.settle_at_home(*p);
    end_with_line(*p, lost.reason);
}

void Termination::end_like_guest(Process& p, int status) {
    if (is_no_deputy_yet(p)) return p.state.doom({.status = status});  // see thread_ready
    p.state.begin_exit();
    if (p.watch.forces_exit) status = W_EXITCODE(kExitOurFailure, 0);
    if (WIFEXITED(status)) return injector_.run_now(p, {op(SYS_exit_group, {exit_code_of(p, WEXITSTATUS(status))})});
    if (WTERMSIG(status) == SIGKILL && p.ids.is_init()) return void(kill(p.pid.value, SIGKILL));
    // Dying of a signal: its default action in a deputy whose mask lets it through. `ending` lets it pass.
    auto signal = static_cast<uint64_t>(WTERMSIG(status));
    auto& t = ending_thread(p);
    struct {
        uint64_t handler = 0, flags = 0, restorer = 0, mask = 0, unblock;
    } data;
    data.unblock = uint64_t{1} << (signal - 1);
    uint64_t at = own_data(t, &data, sizeof data);
    // No core: it would be the deputy's. The guest had no way home, or may leave none.
    injector_.run_now(
        p, {op(SYS_prctl, {PR_SET_DUMPABLE, 0}), op(SYS_rt_sigaction, {signal, at, 0, 8}),
            op(SYS_rt_sigprocmask, {SIG_UNBLOCK, at + offsetof(decltype(data), unblock), 0, 8}),
            op(SYS_tgkill, {p.ids.own_id(), p.ids.id_of(t.tid), signal}), op(SYS_exit_group, {128 + signal})});
}

// The process's memory is lost or can't go on: its deputy says so on its own stderr, and exits 125 or is killed.
void Termination::end_with_line(Process& p, const std::string& line) {
    if (is_no_deputy_yet(p)) return p.state.doom({line});
    p.state.begin_exit();
    auto exposure = protections_.status_of(p).exposed_by;
    auto text =
        line.empty()
            ? ""
            : losses_.report(
                  p, exposure.empty() ? line : fmt::format("{}; no rollback is possible, because {}", line, exposure));
    auto rule = losses_.rule_for(&p);
    // One that somebody has killed meanwhile is not lost.
    const bool is_lost = !(TaskStatus(p.pid).pending() & bit(SIGKILL));
    if (is_lost && rule == WhenLost::cancel) return losses_.hold(p, std::move(text));
    if (is_lost && rule == WhenLost::job) losses_.kill_job();
    end_lost_deputy(p, text, rule == WhenLost::kill);
}

void Termination::end_lost_deputy(Process& p, const std::string& text, bool is_killed) {
    auto& t = ending_thread(p);
    if (!p.slots || (is_killed && p.ids.is_init())) {  // it never became a deputy, or cannot kill itself
        write_message(setup_.messages.get(), text);
        syscall(SYS_tgkill, p.pid.value, t.tid.value, SIGKILL);
        return;
    }
    constexpr size_t kBehindOthers = 1024;  // what it is at now, a clone perhaps, may still write before that
    auto ops = remote_window::wake_for_lost_guest(p);
    ops.push_back(op(SYS_write, {2, own_data(t, text.data(), text.size(), kBehindOthers), text.size()}));
    if (is_killed) ops.push_back(op(SYS_kill, {p.ids.own_id(), SIGKILL}));
    ops.push_back(op(SYS_exit_group, {kExitOurFailure}));
    injector_.run_now(p, std::move(ops));
}

namespace {
// Who waits for the command may want this CPU, and what we do now is only to tidy up. sched_yield(2) would often come
// back at once; and whoever wakes up sooner takes the CPU away from a parent that is still in its wait(2), which frees
// the process.
void let_others_go_first() {
    constexpr timespec moment{0, 1'000'000};
    clock_nanosleep(CLOCK_MONOTONIC, 0, &moment, nullptr);
}
}  // namespace

void Termination::forget(HomeTid tid) {
    auto t = table_.thread(tid);
    if (!t) return;
    auto p = t->process;
    if (p->slots && t->call.state() != Thread::State::unborn) p->slots->give_back(t->slot);
    table_.remove_thread(*p, tid);
    if (!p->state.is_to_detach()) p->remote_cpu.forget_thread(tid);  // else its next supervisor needs it
    if (!p->threads.empty()) return;
    for (auto& a : requests_.requests()) {
        if (a.pid != p->pid || a.wish != Wish::detach) continue;
        a.asleep = p->left_asleep;
        if (!a.takes_over) continue;
        for (auto& report : p->remote_cpu.as_reports(p->pid)) control_.send(a.client, FrameType::used, report, 0);
    }
    if (table_.threads().empty() && p->pid == setup_.command && TaskStatus(p->pid).has_ended()) let_others_go_first();
    // SIGKILL takes a thread out of any stop, and on to the one at its exit. If that happens just before we let it go
    // on from the first, it is the second that it goes on from, unseen: no request names the stop that it is meant for.
    bool leaving = p->departure && p->departure->state.phase() >= MigrationPhase::mapping;
    bool left_behind = (p->state.has_guest() && session_.is_up()) || p->borrowed || leaving;
    if (left_behind) old_copies_.end_what_is_left(*p);
    registry_.forget(*p, ProgramEnd::exit);
    losses_.forget(p->pid);
    // Not of one that is only let go of: the node doesn't say when that stub is gone, and might take it for that of its
    // next journey.
    if (p->has_stub && session_.is_up() && TaskStatus(p->pid).has_ended())
        link_.send(FrameType::kill, 0, KillFrame{p->pid});
    if (!setup_.stats_file) stats_.processes.clear();  // a job may make millions
    table_.remove_process(p->pid);
}

void Termination::release_held(Process& p) {
    leave_no_core(p);
    for (auto& held : p.state.release_threads()) {
        auto t = table_.thread(held.tid);
        if (t && held.signal == 0) {
            report_.write_stats_at_end_of(*t);
            t->call.end();
            resume_exit(*t);
        } else {
            deliver_fatal_signal(p, held.tid, held.signal);
        }
    }
}

void Termination::meet_fate(Process& p, const Fate& fate) {
    fate.line ? end_with_line(p, *fate.line) : end_like_guest(p, fate.status);
}

void Termination::resume_exit(Thread& t) {
    auto has_ended = [](const auto& each) { return each.second->call.has_ended(); };
    const bool is_last = std::ranges::all_of(t.process->threads, has_ended);
    // A thread that exit_group kills out of another stop may pass its exit stop unseen, and then none seems last.
    if (t.process->watch.delays_exit && (is_last || is_in_exit_group(t))) {
        t.exit_is_delayed = true;
        return losses_.tell_canceller({t.process->pid, ExitNews::Kind::is_exiting});
    }
    if (!is_last || t.process->pid != setup_.command) return void(tracee::resume(t.tid));
    // SIGKILL ends a command even if the server never answers.
    unsigned long status = 0;
    bool is_killed = tracee::event_message(t.tid, status) && WTERMSIG(static_cast<int>(status)) == SIGKILL;
    auto patience = is_killed ? std::optional(std::chrono::seconds(1)) : std::nullopt;
    auto resume = [this, tid = t.tid] {
        if (auto* still = table_.thread(tid)) still->exit_is_delayed = false;
        tracee::resume(tid);
    };
    t.exit_is_delayed = true;
    const std::array outputs{setup_.messages.get(), setup_.stats_file.get(), setup_.trace_file.get(),
                             setup_.timeline_file.get()};
    if (!after_outputs(outputs, patience, resume)) resume();
}

}  // namespace omx

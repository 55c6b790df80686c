#include "supervisor/lifecycle/exec/program_start.h"

#include <sys/auxv.h>
#include <sys/syscall.h>

#include <algorithm>
#include <csignal>

#include "loader/dump/capture.h"
#include "loader/image/hard_limits.h"
#include "loader/procfs/proc_files.h"
#include "loader/vdso/node_vdso.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/files/cache/metadata_server.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/exec/exec_placement.h"
#include "supervisor/lifecycle/tasks/lifecycle.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_checkpoint/first_checkpoints.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/process/open_files/direct.h"
#include "supervisor/process/parasite/full_table.h"
#include "supervisor/process/records/executed_program.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/mpi/mpi_programs.h"
#include "supervisor/programs/policy/confinement.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/programs/wide/escape_notices.h"
#include "supervisor/programs/wide/wide_programs.h"

namespace omx {

namespace {

// The vDSO together with its data pages, which precede it.
AddressRange with_data(const Region& vdso) {
    const auto& pieces = node_vdso().pieces;
    if (pieces.empty()) return {vdso.start, vdso.end};
    const uint64_t first = vdso.start + static_cast<uint64_t>(pieces.front().at);
    return {std::min(first, vdso.start), std::max(vdso.end, first + node_vdso().bytes)};
}

std::vector<AddressRange> kept_by_deputy(const Image& image) {
    std::vector<AddressRange> kept;
    for (const auto& region : image.regions) {
        if (region.kind == RegionKind::stack) kept.push_back({region.start, region.end});
        if (region.kind == RegionKind::vdso) kept.push_back(with_data(region));
    }
    return kept;
}

}  // namespace

void ProgramStart::on_exec(HomeTid tid) {
    auto* p = table_.process(HomePid(tid.value));
    OMX_CHECK(p, "an exec was reported");
    unsigned long message = 0;
    tracee::event_message(tid, message);
    const HomeTid caller(static_cast<pid_t>(message));
    CallOrigin asked;
    if (const auto* t = table_.thread(caller)) {
        if (t->call.active() && !p->homecoming && !p->coming_ahead) asked = t->call.active()->from;
        unblock_after_call(*t, tid);
    }
    replace_program(*p, caller);
    const bool was_away = p->state.is_remote();  // Not if its guest has died meanwhile.
    if (caller == HomeTid()) return;             // It has been killed, and its end is reported next.

    ExecutedProgram program(p->pid);
    on_exec_(*p, program.path());
    auto judged = judge(*p, program.path(), was_away);
    auto after = policy_.on_exec(*p, judged.hold == Hold::exec_again);
    if (after != JobPolicy::AfterExec::gone && judged.reason.empty()) mpi_.preload_library(*p);
    if (after != JobPolicy::AfterExec::gone) after = wide_.on_exec(*p, program, judged, after);
    if (after == JobPolicy::AfterExec::gone) return;
    const bool is_at_call_end = after == JobPolicy::AfterExec::at_call_end;
    if (judged.reason.empty()) mpi_.set_up_launch(*p);
    mpi_.tell_if_ranks_stay_home(*p, program);
    escapes_.on_exec(*p, program, judged);
    if (!judged.reason.empty() || judged.hold == Hold::hand_over)
        return stay_home(*p, std::move(judged), is_at_call_end);
    // With this early reply the guest makes room for the image while home still dumps it.
    if (was_away && session_.is_up() && !asked.ours())
        syscalls_.answer_without_deputy({.tid = caller, .nr = SYS_execve, .args = {}}, asked, {});
    start_on_node(*p, caller, was_away, is_at_call_end);
}

void ProgramStart::replace_program(Process& p, HomeTid caller) {
    if (std::exchange(p.borrowed, nullptr)) old_copies_.end_what_is_left(p);
    if (!p.state.is_remote()) p.remote_cpu.commit();
    const auto cpu_time = p.remote_cpu.past_exec(caller);
    lifecycle_.drop_threads(p);
    p.slots.reset();
    p.state.begin_program();
    registry_.forget(p, ProgramEnd::exec);
    termination_.forget(caller);
    p.vdsos.reset();
    p.fresh.reset();
    p.cpu_needs = {};
    p.remote_cpu = RemoteCpuTime(p.pid, cpu_time);
    p.shares_descriptors = false;
    table_.add_thread(p, HomeTid(p.pid.value), 0).call.prepare();
    stats_.execs++;
}

// The judgement has a reason if the program stays at home.
Judgement ProgramStart::judge(Process& p, const std::string& program, bool was_away) {
    // The exec has ended the thread that took a fatal signal, and the guest is being killed.
    if (auto fate = p.state.fate(); fate && WIFSIGNALED(fate->status)) {
        p.state.cancel_exit();
        kill(p.pid.value, WTERMSIG(fate->status));
        return {Hold::keep, "it is about to end"};
    }
    auto judged = judge_new_program(p.pid, program, privileged_, leak_checkers_, was_away || p.balanced);
    // A nested job would hold back no signal for a save, and nobody could reach it in a restored job's namespace.
    const bool stays_one_job = !setup_.saves.file.empty() || job_clocks().time_namespace;
    if (judged.hold == Hold::let_go && stays_one_job && program.ends_with("/omxsup"))
        judged = {Hold::keep, "it is a command of omxsup"};
    // Tracing harms such a program at home too.
    if (judged.hold == Hold::exec_again || judged.hold == Hold::let_go) return judged;
    const bool detaches = detacher_.is_asked_to_end() || p.state.is_to_detach();
    if (detaches || (p.state.is_wanted_home() && !p.balanced))
        return Judgement::because(detaches ? Hold::let_go : Hold::keep, Cause::asked);
    if (judged.reason.empty() && setup_.node_name.empty() && setup_.daemon.empty())
        judged.reason = why_without_node(setup_.where_defaulted);
    if (judged.reason.empty() && (table_.keeps_all_at_home() || !placement_.starts_here(p, was_away)))
        judged.hold = Hold::hand_over;
    return judged;
}

void ProgramStart::stay_home(Process& p, Judgement why, bool is_at_call_end) {
    file_server_.release_unsent(p.pid);
    if (is_at_call_end || injector_.reach_call_stop(HomeTid(p.pid.value))) detacher_.stay_home(p, std::move(why));
}

// Another supervisor has seen its exec.
bool ProgramStart::waits_for_files(Process& p) {
    auto go_on = [this, pid = p.pid] {
        auto* still = table_.process(pid);
        if (!still || !still->state.is_held_for(Hold::hand_over) || still->state.holds_threads()) return;
        if (detacher_.is_asked_to_end() || still->state.is_to_detach()) return detacher_.settle_at_home(*still);
        still->state.release_program();
        start_on_node(*still, HomeTid(pid.value), false);
    };
    if (!file_server_.lookups().look_up(p.pid, go_on)) return false;
    p.why = "it waits for the server of its files";
    p.state.hold_program({.hold = Hold::hand_over});
    return true;
}

void ProgramStart::start_on_node(Process& p, HomeTid caller, bool is_exec, bool is_at_call_end) {
    if (!is_exec && is_at_call_end && table_.keeps_all_at_home())
        return p.state.hold_program({.hold = Hold::hand_over});
    if (!is_exec && is_at_call_end && waits_for_files(p)) return;
    auto& t = *table_.thread(HomeTid(p.pid.value));
    auto image = dump(p, is_exec);
    if (!image) return stay_home(p, {Hold::keep, image.error().what}, is_at_call_end);
    Judgement stays;
    if (!features_beyond(setup_.node_cpu, setup_.hello.cpu).empty())
        stays = judge_arguments(p.pid, {image->mm.arg_start, image->mm.arg_end});
    if (stays.reason.empty() && placement_.starts_at_home())
        stays = Judgement::because(Hold::keep, Cause::starts_at_home);
    if (!stays.reason.empty()) return stay_home(p, std::move(stays), is_at_call_end);

    const bool leaves = session_.is_up();
    // The kernel computes the capabilities anew at every exec, also for a file without privileges.
    if (is_exec && !p.identity_changed) p.identity_changed = !has_our_rights(p.pid);
    if (!is_exec) p.identity_changed = !has_our_rights(p.pid) || may_have_confined_itself(p.pid, p.steering);
    if (leaves) metadata_.before_image(p, first_checkpoints_.is_wanted_for(p));
    // A node that still has its former guest would add that guest's time once more, and knows the total anyway.
    if (const auto& used = p.remote_cpu.total(); used && leaves && !is_exec && !old_copies_.has_old_copy(p.pid))
        link_.send(FrameType::used, 0, UsedFrame{p.pid, *used});
    if (leaves) send_image(*image, {.pid = p.pid, .tid = caller, .is_exec = is_exec});
    p.is_now(true, "");
    if (leaves) p.state.outdate_guest();

    // The node restores the image while the rest happens here. The process may be killed at any step.
    if (!is_at_call_end && !injector_.reach_call_stop(t.tid)) return;
    const bool needs_namespace = image->inner && !is_exec;
    if (!p.balanced && !needs_namespace && !first_checkpoints_.is_wanted_for(p)) return become_deputy(p, *image);
    // Nobody has asked for this node, it may have no pid namespace left, or the program is to survive it. So the
    // program must lose nothing if the node refuses it.
    p.program = program_of(p.pid);
    if (!leaves) return detacher_.stay_home(p, {Hold::keep, "the link is gone"});
    p.state.hold_program({Hold::await_node, "its node has not taken it"});
    offered_[p.pid] = std::move(*image);
    session_.silence().expect_answer();
}

bool ProgramStart::on_image_done(const ImageDone& done) {
    auto* p = table_.process(done.pid);
    if (!p || !p->state.is_held_for(Hold::await_node) || old_copies_.has_old_copy(done.pid)) return false;
    auto offered = offered_.extract(done.pid);
    if (!done.error.empty())
        p->state.hold_program(
            {Hold::await_node, fmt::format("node {} can't run it: {}", setup_.node_name, done.error)});
    if (offered && done.error.empty() && !p->state.holds_threads() && !p->state.is_kill_sent()) {
        p->state.release_program();
        become_deputy(*p, offered.mapped());
    }
    return !done.error.empty();
}

void ProgramStart::join(MigrationRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd) { offered_.erase(p.pid); }});
}

// The process is stopped at the end of its execve.
void ProgramStart::become_deputy(Process& p, const Image& image) {
    auto& t = *table_.thread(HomeTid(p.pid.value));
    const auto& leader = image.threads.at(0);
    const auto placed = injector_.place_blob(t, auxv_value(View(image.auxv), AT_SYSINFO_EHDR), leader.regs);
    if (!placed) return detacher_.stay_home(p, {Hold::keep, placed.error().what});
    if (!*placed) return;
    p.program = program_of(p.pid);
    p.cpu_needs.start_on(setup_.node_cpu, setup_.hello.cpu);
    t.scheduling = leader.scheduling;
    registry_.resume(p, Resumption::started_on_node);
    tracee::die_with_supervisor(t.tid, true);
    p.emptying = emptying(kept_by_deputy(image), image);
    first_checkpoints_.on_new_program(p, image);
    p.trap_action.reset();
    if (const auto& action = image.actions[SIGTRAP - 1]; action.handler) p.trap_action = action;
    if (!session_.is_up()) {  // The link has ended during the execve.
        p.state.cancel_exit();
        p.state.on_guest_gone();
        termination_.end_with_line(p, session_.last_words());
    }
    tracee::resume(t.tid);
}

// An error is the reason why the program stays at home.
Result<Image> ProgramStart::dump(Process& p, bool is_exec) {
    if (auto forbidden = policy_.why_not_to(p); !forbidden.empty()) return fail(forbidden);
    if (!session_.is_up() && !is_exec) return fail("the link is gone");
    if (!is_exec) OMX_TRY(p.ids.may_leave());
    OMX_TRY(p.ids.may_go_to(setup_.node_features));
    auto registrar = [&](UniqueFd file, auto&) { return file_server_.register_for_image(p.pid, std::move(file)); };
    auto image = OMX_VALUE(capture_exec(p.pid, registrar, file_server_.lookups().found_for(p.pid)));
    OMX_TRY(p.ids.add_to(image));
    OMX_TRY(leave_room_for_deputy(image.regions));
    OMX_TRY(leaves_room(image));
    OMX_TRY(check_limits(image.limits, setup_.node_limits));
    OMX_TRY(may_make_slots());
    OMX_TRY(may_have_descriptor(p.pid));
    OMX_TRY(first_checkpoints_.may_leave(p, image));
    return image;
}

// If the process has only just come home, its id is not free on the node until the old copy is gone.
void ProgramStart::send_image(const Image& image, ImageFrame frame) {
    const Bytes body = to_bytes(image);
    frame.image = View(body);
    if (old_copies_.has_old_copy(frame.pid)) return old_copies_.keep_late_image(frame);
    link_.send(FrameType::image, 0, frame);
    file_server_.note_image_sent(frame.pid);
}

}  // namespace omx

#include "supervisor/saving/freeze/job_freezer.h"

#include <linux/kcmp.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/security/hex.h"
#include "supervisor/checkpoints/pages/secrecy.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/saving/freeze/automatic_saves.h"

namespace omx {
namespace {

std::vector<HomePid> pids_in(const ProcessTable& table) {
    std::vector<HomePid> pids;
    pids.reserve(table.processes().size());
    for (const auto& [pid, p] : table.processes()) pids.push_back(pid);
    return pids;
}

std::string about_process(HomePid pid, std::string_view text) {
    return fmt::format("process {} ({}): {}", pid.value, printable(TaskStatus(pid).name()), text);
}

// Its parent stops only after its exec.
bool is_vfork_child(const DeputyProcess& p) { return have_one(KCMP_VM, p.pid, parent_of(p.pid)); }

uint64_t bytes_under_way(const ProcessTable& table) {
    uint64_t bytes = 0;
    for (const auto& [pid, p] : table.processes())
        bytes += p->homecoming ? p->homecoming->bytes : p->coming_ahead ? p->coming_ahead->bytes : 0;
    return bytes;
}

SavedOptions options_of(const JobSetup& setup) {
    const auto& steering = setup.rules.steering;
    return {steering.is_wide,  steering.locked,           std::to_underlying(steering.recover), setup.task_memory_bytes,
            setup.rules.nodes, !setup.saves.file.empty(), setup.saves.includes_secrets,         setup.saves.every_s};
}

}  // namespace

StandardStreams standard_streams_of(HomePid pid) {
    StandardStreams streams{};
    for (size_t number = 0; number < streams.size(); number++)
        streams.at(number) = cached_id_of(HomeTid(pid.value), static_cast<int>(number)).value_or(FileId());
    return streams;
}

bool JobFreezer::answers(uint64_t client, const AskFrame& ask) {
    // A request may come between the end of a save and `send_back`.
    if (ask.wish == Wish::home && !client_) recalled_.erase(ask.pid);
    auto step = job_request_in(ask);
    if (step < JobRequest::gather || step > JobRequest::end_saved) return false;
    auto terms = from_hex<FreezeTerms>(ask.place);
    auto refuse = [&](std::string_view why) { return control_.refuse(client, std::string(why)), true; };
    if (!control_.is_owner(client)) return refuse("only its owner can save a job");
    if (!terms || terms->version != FreezeTerms().version) return refuse("another release of omxsup has started it");
    if (client_ && client_ != client) return refuse(kSavedByAnother);
    if (!std::exchange(client_, client)) {
        table_.keep_all_at_home(true);
        for (const auto& [pid, p] : table_.processes())
            if (p->state.is_wanted_home() && !recalled_.contains(pid)) pinned_.insert(pid);
        // Those that an earlier save has left at home must still go back.
        std::erase_if(recalled_, [this](HomePid pid) {
            const auto* p = table_.process(pid);
            return !p || !p->is_in_its_own_code();
        });
    }
    terms_ = *terms, step_ = step;
    is_freezing_ |= step == JobRequest::freeze;
    return true;
}

// A new program or fork that waits for its place has stopped already.
bool JobFreezer::waits_to_begin(const DeputyProcess& p) const {
    bool is_queued = hooks_.queue_standing_of(p.pid) == QueueStanding::waiting;
    bool is_held = p.state.is_held_for(Hold::hand_over) || (is_queued && !p.state.is_held_at_exec());
    return is_held && p.is_in_its_own_code();
}

JobFreezer::Wait JobFreezer::gather(DeputyProcess& p) {
    if (recalled_.contains(p.pid)) automatic_.release_guest(p.pid);
    if (p.state.is_ending() || p.state.is_to_detach()) return "it is about to end, or to be detached";
    if (p.departure && recalled_.insert(p.pid).second) return outgoing_.stay(p, Cause::saved), "it stays at home";
    if (p.state.is_remote() && !p.state.is_held_at_exec() && !p.state.is_handing_over()) {
        if (recalled_.insert(p.pid).second)
            p.state.call_off_return(false), p.state.want_home(Cause::saved);
        else if (!p.state.is_wanted_home())
            return fail(p.why.text);
        return "it comes home";
    }
    if (!p.is_in_its_own_code()) return "a call of it is not over yet";
    if (p.state.is_handing_over()) return kChangesSupervisor;
    // Its children would inherit the goal.
    if (!pinned_.contains(p.pid) && (recalled_.contains(p.pid) || p.why.cause == Cause::saved))
        p.state.set_goal(Goal::none);
    return "";
}

JobFreezer::Wait JobFreezer::freeze(DeputyProcess& p) {
    if (waits_to_begin(p)) return stops_.try_emplace(HomeTid(p.pid.value), W_STOPCODE(SIGTRAP)), "";
    auto has_stopped = [this](const auto& each) {
        return each.second->call.state() == DeputyCall::State::resting && stops_.contains(each.first);
    };
    if (std::ranges::all_of(p.threads, has_stopped)) {
        if (TaskStatus(p.pid).number("Threads") == p.threads.size()) return "";
        return has_kernels_threads(p.pid) ? Wait(fail("it uses io_uring")) : "a thread of it begins or ends";
    }
    const auto* lead = table_.thread(HomeTid(p.pid.value));
    if (!lead || lead->call.has_ended()) return std::string(kLeaderless);
    if (p.borrowed || is_vfork_child(p)) return "it runs in its parent's memory";
    std::vector<DeputyThread*> running;
    for (const auto& [tid, t] : p.threads)
        if (t->call.is_at_home() && !t->to_stop) running.push_back(t.get());
    if (auto may = running.empty() ? Status() : may_interrupt_calls(p.pid); !may) return may.error().what;
    for (auto* t : running) t->asleep = asleep(t->tid);
    for (auto* t : running) interrupt(*t);
    return "it does not stop";
}

bool JobFreezer::on_event_stop(DeputyThread& t, int status) {
    const auto& p = *t.process;
    if (!(is_freezing_ || automatic_.holds_signal_of(p.pid)) || !p.is_in_its_own_code() || !t.call.is_at_home() ||
        p.state.is_to_detach() || p.borrowed || p.fresh || is_vfork_child(p))
        return false;
    stops_[t.tid] = status;
    t.call.rest();
    return true;
}

Status JobFreezer::dump(HomePid pid) {
    auto* p = table_.process(pid);
    if (!p) return fail("it has ended");
    if (p->steering.confinement) return fail("a policy confines it, and a restore could not do that again");
    if (TaskStatus(pid).has_filter_of_its_own()) return fail("it has a system call filter");
    if (!check_dumpable(HomeTid(pid.value))) {
        if (!terms_.includes_secrets) return fail(fmt::format("it is non-dumpable{}", kSecrets));
        if (inject_prctl(*p, injector_, stops_, PR_SET_DUMPABLE, 1) != 0)
            return fail("it is non-dumpable, and cannot be opened while it computes");
        opened_.insert(pid);
    }
    auto saved = OMX_VALUE(dump_process(*p, injector_, stops_, terms_));
    saved.process.queue_standing = std::to_underlying(hooks_.queue_standing_of(pid));
    saved.process.is_dumpable = !opened_.contains(pid);
    control_.send(client_, FrameType::library, FreezeReport{.dumps = {std::move(saved)}});
    return {};
}

JobFreezer::Wait JobFreezer::advance() {
    if (step_ == JobRequest::end_saved) return report_.note({JobEvent::Kind::saved}), "";
    if (auto why = terms_.is_automatic ? automatic_.why_over() : ""; !why.empty()) return fail(std::string(why));
    std::string waits = group_.has_unconfirmed() ? "a process changes its supervisor" : "";
    for (auto stage : {&JobFreezer::gather, &JobFreezer::freeze}) {
        for (auto pid : pids_in(table_)) {
            auto* p = table_.process(pid);
            auto its = p ? (this->*stage)(*p) : "";
            if (!its) return fail(about_process(pid, its.error().what));
            if (waits.empty() && !its->empty()) waits = about_process(pid, *its);
        }
        if (!waits.empty() || !is_freezing_) return waits;
    }
    if (terms_.is_automatic) automatic_.on_frozen();
    for (auto pid : step_ == JobRequest::dump ? pids_in(table_) : std::vector<HomePid>())
        if (auto dumped = dump(pid); !dumped) return fail(about_process(pid, dumped.error().what));
    return "";
}

bool JobFreezer::tend() {
    constexpr std::chrono::milliseconds kReportEvery{100};
    automatic_.release_file_at_end();
    if (report_.tally().is_killed() && !client_) return false;
    if (!client_ && !table_.keeps_all_at_home()) return send_back();
    if (!client_ && automatic_.holds_signal_of({})) return false;
    if (!control_.has(client_)) return release(), true;
    if (step_ == JobRequest::none) return false;
    auto waits = advance();
    if (waits && !waits->empty()) {
        if (next_look_.is_set()) return false;
        next_look_.ring_in(kReportEvery);
        control_.send(client_, FrameType::moved, MovedFrame{.bytes = bytes_under_way(table_), .text = *waits});
        return false;
    }
    step_ = JobRequest::none;
    if (!waits) return control_.refuse(client_, waits.error().what), false;
    control_.send(
        client_, FrameType::library,
        FreezeReport{pids_in(table_), options_of(setup_), RawText(setup_.saves.file),
                     setup_.founds_job && !setup_.is_only_for_save ? setup_.identity.pid : HomePid(), streams_});
    control_.send(client_, FrameType::moved,
                  MovedFrame{.step = MovedFrame::Step::done, .text = std::string(kFreezeStepDone)});
    return report_.tally().is_killed();
}

void JobFreezer::release() {
    client_ = 0, step_ = JobRequest::none;
    if (report_.tally().is_killed()) return recalled_.clear();
    if (std::exchange(is_freezing_, false) && terms_.is_automatic) automatic_.on_thaw(terms_.tries_again);
    table_.keep_all_at_home(automatic_.holds_signal_of({}));
    for (auto pid : std::exchange(opened_, {}))
        if (auto* p = table_.process(pid)) inject_prctl(*p, injector_, stops_, PR_SET_DUMPABLE, 0);
    for (auto [tid, status] : std::exchange(stops_, {})) {
        auto* t = table_.thread(tid);
        if (!t || t->call.state() != DeputyCall::State::resting) continue;
        // The stops of the save were no waits of its own.
        if (t->waits_on) t->waits_on->sleeps = sleeps_of(tid).value_or(0);
        t->call.run_at_home();
        t->process->state.ask(Next::replay_stop, tid, status);
    }
    for (const auto& [pid, p] : table_.processes())
        if (p->state.is_held_for(Hold::hand_over)) p->state.ask(Next::place_program);
    for (auto pid : std::exchange(pinned_, {})) recalled_.erase(pid);
    if (setup_.is_only_for_save) hooks_.end_supervisor();
}

// One that is still on its way home has to arrive first.
bool JobFreezer::send_back() {
    if (recalled_.empty()) return false;
    bool has_sent = false;
    for (auto pid : std::exchange(recalled_, {})) {
        auto* p = table_.process(pid);
        if (!p || p->departure || (p->state.is_remote() && !p->state.is_wanted_home())) continue;
        if (!p->is_in_its_own_code()) {
            recalled_.insert(pid);
        } else if (p->state.activity() == Activity::home && !p->state.is_to_detach()) {
            p->state.set_goal(Goal::none);
            has_sent |= outgoing_.send_away(*p).empty();
        }
    }
    return has_sent;
}

}  // namespace omx

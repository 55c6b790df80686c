#include "supervisor/cli/saving/job_cut.h"

#include <fcntl.h>

#include <algorithm>
#include <thread>

#include "loader/os/memory_left.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/security/hex.h"
#include "supervisor/job/loop/supervise.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/links/control/job_processes.h"
#include "supervisor/process/tracing/seizing.h"
#include "supervisor/saving/dump/save_obstacles.h"

namespace omx {
namespace {

constexpr double kFreezePatienceS = 20;

// The command of a restored job is a grandchild of the init that `omxsup restore` has made.
HomePid root_of(HomePid command) {
    auto children = children_of(command);
    auto is_init = [](HomePid pid) { return TaskStatus(pid).name() == kRestoredInitName; };
    auto init = std::ranges::find_if(children, is_init);
    if (init == children.end()) return command;
    for (auto stand_in : children_of(*init))
        if (auto roots = is_init(stand_in) ? children_of(stand_in) : std::vector<HomePid>(); !roots.empty())
            return roots.front();
    return {};
}

Result<std::vector<HeldProcess>> seize_untraced(const std::vector<HomePid>& pids) {
    std::vector<HeldProcess> all;
    for (auto pid : pids) {
        auto lock = lock_handover(pid);
        if (!lock || TaskStatus(pid).number("TracerPid") != 0) continue;
        HeldProcess held{.pid = pid, .runs = true, .handover_lock = std::move(*lock)};
        auto seized = hold_running(held);
        if (!seized && KnownProcess::of(pid)) return std::unexpected(seized.error());
        if (!held.threads.empty()) all.push_back(std::move(held));
    }
    if (all.empty()) return fail(kChangesSupervisor);
    return all;
}

// Its deputy still has the pages that it shares with other forks.
uint64_t bytes_away(const PlacedFrame& placed) {
    if (placed.place == "home") return 0;
    return placed.resident_bytes -
           std::min(placed.resident_bytes, TaskStatus(placed.pid).number("RssAnon").value_or(0) << 10);
}

// Each return checks only its own size, so together they could bring the OOM killer.
Status check_room_at_home(HomePid member, uint64_t bytes) {
    auto home = memory_status(member);
    auto left = home.available + home.free_swap;
    auto room = left - std::min(left, std::max<uint64_t>(home.total / 16, 32 << 20));
    if (bytes <= room) return {};
    return fail(
        fmt::format("its guests have {} MiB of memory, and home has room for only {} MiB", bytes >> 20, room >> 20));
}

}  // namespace

Status JobCut::connect(pid_t supervisor) {
    if (links_.contains(supervisor)) return {};
    auto peer = reach_supervisor(supervisor);
    if (peer && peer->user != geteuid()) return fail("it belongs to another user; save it as that user");
    if (peer) links_[supervisor] = std::move(peer->link);
    return {};
}

// A supervisor that has exited had no process left, or has let them go. The next survey shows that.
Status JobCut::await_answer(pid_t supervisor, Link& link) {
    MovedFrame last{.text = why_silent(supervisor)};
    for (double deadline = monotonic_seconds() + kFreezePatienceS; monotonic_seconds() < deadline;) {
        OMX_TRY(meter_.add(0));
        auto frame = link.receive_wait(100);
        if (!frame && frame.error().code == ETIMEDOUT) continue;
        if (!frame) return links_[supervisor].reset(), Status();
        if (frame->type == FrameType::library) {
            auto report = OMX_VALUE(decode<FreezeReport>(frame->body));
            held_.insert(report.processes.begin(), report.processes.end());
            for (auto& each : report.dumps) dumps_[each.process.home_pid] = std::move(each);
            if (report.command == job_.pid) streams_ = report.streams;
            if (report.dumps.empty() &&
                (report.options.task_memory_bytes ||
                 (!options_.task_memory_bytes && std::ranges::count(report.processes, tree_.front().pid))))
                options_ = report.options, own_file_ = report.own_file.text();
            deadline = monotonic_seconds() + kFreezePatienceS;
        }
        if (frame->type != FrameType::moved) continue;
        auto said = OMX_VALUE(decode<MovedFrame>(frame->body));
        if (said.step == MovedFrame::Step::failed)
            return std::unexpected(Error{said.text, said.text == kSavedByAnother ? EBUSY : 0});
        if (said.step == MovedFrame::Step::done)
            return said.text == kFreezeStepDone ? Status()
                                                : fail(
                                                      "a release before 0.4 has started it; `omxsup detach` its "
                                                      "processes, and save it by its pid");
        if (said.bytes != last.bytes) deadline = monotonic_seconds() + kFreezePatienceS;
        std::ignore = meter_.add(said.bytes - std::min(said.bytes, last.bytes));
        last = std::move(said);
    }
    return fail(fmt::format("{}, and nothing has changed for {} s", last.text, kFreezePatienceS));
}

Status JobCut::ask_all(JobRequest step) {
    held_.clear();
    AskFrame ask{.wish = Wish::list, .pid = HomePid(std::to_underlying(step)), .place = to_hex(terms_)};
    for (auto& [supervisor, link] : links_) link->send(FrameType::ask, 0, ask);
    Status answered;
    for (auto& [supervisor, link] : links_)
        if (answered) answered = await_answer(supervisor, *link);
    std::erase_if(links_, [](const auto& each) { return !each.second; });
    return answered;
}

JobCut::Survey JobCut::survey() {
    std::vector<HomePid> seeds{root_};
    std::set<pid_t> supervisors;
    Survey found;
    for (const auto& job : running_jobs(JobRequest::identify)) {
        // One that was too slow to answer has told neither its job nor its untraced processes.
        auto slow = std::ranges::find_if(job.supervisors, [&](const JobListing& each) {
            return (each.silent || each.silence) && (job.identity.id == job_.id || links_.contains(each.supervisor));
        });
        if (slow != job.supervisors.end())
            found.silent = slow->supervisor;
        else if (job.identity.id != job_.id)
            continue;

        for (const auto& [pid, row] : job.processes) {
            seeds.push_back(pid);
            found.bytes_away += bytes_away(row.placed);
            if (row.placed.place != "home") found.guests.insert(pid);
        }
        for (const auto& listing : job.supervisors) {
            supervisors.insert(listing.supervisor);
            const auto& tally = listing.job.tally;
            for (const auto& process : tally.untraced())
                if (process.is_alive() && !std::ranges::count(tally.detached(), process)) seeds.push_back(process.pid);
        }
    }
    for (const auto& supervisor : own_supervisors_) supervisors.insert(supervisor.pid.value);
    supervisors.erase(0);
    for (auto supervisor : supervisors) std::ignore = connect(supervisor);
    tree_ = find_tree(seeds, supervisors);
    return found;
}

Status JobCut::supervise_untraced(const std::vector<TreeMember>& tree) {
    std::vector<HomePid> untraced;
    for (const auto& member : tree)
        if (!member.tracer.value && !member.is_zombie) untraced.push_back(member.pid);
    if (untraced.empty()) return {};
    RunOptions options{.is_trial = true, .is_only_for_save = true, .command = {"save"}};
    auto supervisor = start_supervisor(
        options, [&](Features) { return seize_untraced(untraced); }, SupervisorMemory::copy,
        UniqueFd(open("/dev/null", O_WRONLY | O_CLOEXEC)));
    if (!supervisor)
        return supervisor.error().what == kChangesSupervisor ? Status() : std::unexpected(supervisor.error());
    if (auto known = KnownProcess::of(*supervisor)) own_supervisors_.push_back(*known);
    return connect(supervisor->value);
}

// The pid may be another process's by now.
void JobCut::find_root() {
    auto command = KnownProcess::of(job_.pid);
    root_ = command && command->age_ms() + 1000 >= job_.age_ms() ? root_of(job_.pid) : HomePid();
}

std::map<HomePid, std::string> JobCut::find_obstacles(const StandardStreams& at_its_start) {
    find_root();
    auto found = survey();
    links_.clear();
    if (found.silent || tree_.empty()) return {};
    auto obstacles = find_save_obstacles(tree_, found.guests, at_its_start, terms_.includes_secrets);
    if (auto room = check_room_at_home(tree_.front().pid, found.bytes_away); !room)
        obstacles[HomePid()] = room.error().what;
    return obstacles;
}

Status JobCut::freeze() {
    find_root();
    meter_.begin("the job comes home and stops");
    double deadline = monotonic_seconds() + kFreezePatienceS;
    bool has_room = false;
    for (size_t most_held = 0;;) {
        auto [silent, away, guests] = survey();
        if (tree_.empty()) return fail("it has ended");
        const TreeMember* loose = nullptr;
        for (const auto& member : tree_) {
            if (member.pid.value == getpid()) return fail("this command is a part of it; save it from outside");
            auto supervisor = supervisor_of(member.pid);
            if (member.tracer.value && !supervisor && TaskStatus(member.pid).number("TracerPid") == member.tracer.value)
                return refusal_about(member.pid.value, fmt::format("process {} traces it", member.tracer.value));
            if (supervisor) OMX_TRY(connect(*supervisor));
            // The parent of a zombie gets its signal only when the tracer has waited.
            if (member.is_zombie ? member.tracer.value != 0 : !held_.contains(member.pid)) loose = &member;
        }
        if (!loose && !silent) return {};
        if (monotonic_seconds() > deadline)
            return loose ? refusal_about(loose->pid.value, "it does not stop") : fail(why_silent(silent));
        OMX_TRY(meter_.add(0));
        // A supervisor that knows its node to be silent answers at once.
        if (silent) std::this_thread::sleep_for(std::chrono::milliseconds(100));
        if (silent && !has_room) continue;
        if (!std::exchange(has_room, true)) OMX_TRY(check_room_at_home(tree_.front().pid, away));
        OMX_TRY(ask_all(JobRequest::gather));
        OMX_TRY(supervise_untraced(tree_));
        OMX_TRY(ask_all(JobRequest::freeze));
        if (std::exchange(most_held, std::max(most_held, held_.size())) < held_.size())
            deadline = monotonic_seconds() + kFreezePatienceS;
    }
}

Status JobCut::dump(SavedJob& job) {
    OMX_TRY(ask_all(JobRequest::dump));
    for (const auto& member : tree_) {
        if (!member.is_zombie && !dumps_.contains(member.pid.value))
            return refusal_about(member.pid.value, "it has ended");
        auto& process = job.processes.emplace_back(std::move(dumps_[member.pid.value].process));
        process.home_pid = member.pid.value, process.is_zombie = member.is_zombie;
        if (auto described = describe_process(process, tree_.front().pid); !described)
            return refusal_about(member.pid.value, described.error().what);
    }
    job.root = tree_.front().pid == root_ ? job.processes.front().pid : 0;
    job.options = options_;
    return {};
}

Status JobCut::check_frozen() {
    OMX_TRY(ask_all(JobRequest::freeze));
    for (const auto& member : tree_)
        if (!member.is_zombie && (!held_.contains(member.pid) || TaskStatus(member.pid).state() != 't'))
            return refusal_about(member.pid.value, "it was killed or let go during the save");
    return {};
}

Status JobCut::end(const std::string& file) {
    constexpr size_t kPieceBytes = 120;
    // A supervisor of release 0.4 answers with a listing.
    for (size_t at = 0; at < file.size(); at += kPieceBytes) {
        AskFrame ask{.wish = Wish::list,
                     .pid = HomePid(std::to_underlying(JobRequest::name_file)),
                     .place = to_hex(RawText(file.substr(at, kPieceBytes)))};
        for (auto& [supervisor, link] : links_) link->send(FrameType::ask, 0, ask);
        for (auto& [supervisor, link] : links_) std::ignore = await_answer(supervisor, *link);
        std::erase_if(links_, [](const auto& each) { return !each.second; });
    }
    std::vector<KnownProcess> processes;
    for (const auto& member : tree_)
        if (auto process = KnownProcess::of(member.pid)) processes.push_back(*process);
    // The supervisors record the job as saved, and let none of it run again.
    std::ignore = ask_all(JobRequest::end_saved);
    for (const auto& process : processes) signal_process(process, SIGKILL);
    double deadline = monotonic_seconds() + kFreezePatienceS;
    for (const auto& process : processes)
        if (await_end(process, deadline), process.is_alive())
            return refusal_about(process.pid.value, "it is saved and killed, but has not ended yet");
    return {};
}

void JobCut::thaw_for_another_try() {
    terms_.tries_again = true;
    std::ignore = ask_all(JobRequest::freeze);
    thaw();
}

void JobCut::thaw() {
    links_.clear();
    // They have detached by then, so that a debugger or the next save finds the processes free.
    for (const auto& supervisor : std::exchange(own_supervisors_, {})) await_end(supervisor, monotonic_seconds() + 2);
}

}  // namespace omx

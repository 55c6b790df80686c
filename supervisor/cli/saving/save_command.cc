#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <thread>

#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/masks.h"
#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "supervisor/base/os/self_spawn.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/saving/job_cut.h"
#include "supervisor/job/history/save_owner.h"
#include "supervisor/saving/dump/descriptor_dump.h"
#include "supervisor/saving/dump/job_past.h"
#include "supervisor/saving/dump/memory_dump.h"
#include "supervisor/saving/file/closed_files.h"
#include "supervisor/saving/file/save_claim.h"
#include "supervisor/saving/file/tree_plan.h"
#include "supervisor/saving/restore/job_init.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kSignallingTakes{2}, kAnswerPatience{20};

// A command that is seized before its own supervisor has done so would lose that one.
std::vector<RunningJob> jobs_once_started(const std::string& word) {
    auto deadline = std::chrono::steady_clock::now() + kAnswerPatience;
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
        auto running = running_jobs(JobRequest::identify);
        auto named = jobs_named(running, word);
        // A supervisor that is too slow for a listing has not told its job's id and name.
        bool is_pid = word.find_first_not_of("0123456789") == std::string::npos;
        bool is_untold = named.empty() ? !is_pid && !std::ranges::all_of(running, &RunningJob::is_answering)
                                       : !named.front()->is_answering();
        if (is_untold && std::chrono::steady_clock::now() < deadline) continue;

        auto has_no_supervisor = [](const RunningJob* job) { return job->supervisors.front().supervisor == 0; };
        if (named.empty() ? !is_new_process(word) : std::ranges::none_of(named, has_no_supervisor)) return running;
    }
}

// A pid that is in no job stands for that process and its descendants.
Result<JobIdentity> job_to_save(const std::string& word) {
    auto running = jobs_once_started(word);
    auto named = jobs_named(running, word);
    if (named.size() > 1)
        return fail(fmt::format("{} jobs are called '{}'; give the id of one: {}", named.size(), printable(word),
                                ids_of(named)));
    if (!named.empty() && named.front()->uid != geteuid())
        return fail("that job is another user's; save it as that user");
    if (!named.empty() && !named.front()->is_answering()) return fail("a supervisor of that job does not answer");
    if (!named.empty()) return named.front()->identity;
    const HomePid pid(parse_number<pid_t>(word).value_or(0));
    for (const auto& job : running)
        if (job.processes.contains(pid))
            return fail(fmt::format("process {0} is only a part of job {1}; save that as `omxsup save {1} FILE`", word,
                                    job.identity.id));
    if (pid.value <= 0 || TaskStatus(pid).number("Tgid") != pid.value) return fail(no_such_job(running, word));
    return JobIdentity::create("", command_line_at_home(pid), pid);
}

SavedMachine machine_as_seen_by(pid_t home_pid) {
    auto its = clock_offsets_of(std::to_string(home_pid)), ours = clock_offsets_of("self");
    return describe_machine(its[0] - ours[0], its[1] - ours[1]);
}

void note_terminal(SavedJob& job) {
    constexpr int kGroupField = 5, kTerminalField = 7, kForegroundField = 8;
    const auto& first = job.processes.front();
    TaskStat stat{HomePid(first.home_pid)};
    if (!stat[kTerminalField]) return;
    job.outer_session = first.session;
    for (const auto& process : job.processes)
        if (TaskStat(HomePid(process.home_pid))[kGroupField] == stat[kForegroundField]) job.foreground = process.group;
}

// Such a signal counts as sent after the cut, or a job that is saved at a shutdown would end when it is restored.
bool drop_ending_signals(SavedJob& job) {
    auto is_from_outside = [&](const PendingSignal& each) {
        const auto& info = each.info;
        if (each.tid != HomeTid() || (info.si_signo != SIGTERM && info.si_signo != SIGHUP)) return false;
        return info.si_code == SI_KERNEL ||
               (info.si_code == SI_USER && !std::ranges::count(job.processes, info.si_pid, &SavedProcess::pid));
    };
    bool has_dropped = false;
    for (auto& process : job.processes)
        if (auto image = Image::decode(process.image); image && std::erase_if(image->pending, is_from_outside))
            process.image = to_bytes(*image), has_dropped = true;
    return has_dropped;
}

// By a signal that the save does not have.
bool is_told_to_end(const SavedJob& job) {
    const auto& first = job.processes.front();
    TaskStatus root(HomePid(first.home_pid));
    auto ending = (bit(SIGTERM) | bit(SIGHUP)) & ~root.mask("SigIgn");
    auto image = Image::decode(first.image).value_or(Image());
    for (const auto& pending : image.pending) ending &= ~bit(pending.info.si_signo);
    return job.root && (root.pending() & ending);
}

struct SaveOutcome {
    size_t processes = 0;
    uint64_t written_bytes = 0;
    std::string notice;  // For the user.
};

Status write_frozen(const JobCut& cut, SavedJob& job, FileContents& files, OutsideHolders& outside,
                    bool includes_secrets, SaveWriter& writer, TransferMeter& meter) {
    std::vector<std::pair<SavedProcess*, MemoryDump>> memories;
    uint64_t expected_bytes = 0;
    for (auto& process : job.processes) {
        if (process.is_zombie) continue;

        auto memory = MemoryDump::plan(process, cut.holes_of(process.home_pid), files, outside, includes_secrets);
        if (!memory) return refusal_about(process.home_pid, memory.error().what);
        memories.emplace_back(&process, std::move(*memory));
        expected_bytes += TaskStatus(HomePid(process.home_pid)).number("RssAnon").value_or(0) << 10;
    }
    meter.begin("its files are read");
    OMX_TRY(files.write(writer, meter));
    job.notes.shared_outputs = files.shared_outputs(outside);
    meter.begin("its directories are searched");
    job.notes.search = OMX_VALUE(note_closed_files(job, meter));
    meter.begin("its memory is written", expected_bytes);
    for (auto& [process, memory] : memories) OMX_TRY(memory.write(*process, writer, meter));
    return {};
}

// With a second name, the file is replaced instead of updated.
void keep_earlier_save(const std::string& file) {
    auto other = file + ".earlier";
    if (!check_save_target(other)) return;
    unlink(other.c_str());
    std::ignore = linkat(AT_FDCWD, file.c_str(), AT_FDCWD, other.c_str(), AT_SYMLINK_FOLLOW);
}

// The job is still frozen. Afterwards its signal may end it, and with it the supervisor that has the line to print.
void tell_leader(const UniqueFd& leader, const std::string& text) {
    char end = 0;
    if (leader && write_text(leader.get(), text, "")) std::ignore = read(leader.get(), &end, 1);
}

// Returns the line for the user, if there is one.
Result<std::string> commit_save(SavedJob& job, SaveWriter& writer, const std::string& file, bool is_last,
                                JobFate fate) {
    auto notice = OMX_VALUE(writer.earlier() ? "" : keep_unfinished_save(file, job));
    if (is_last) {
        auto line = fmt::format("the job is saved; `omxsup restore {}` continues it", as_command_line({&file, 1}));
        notice = notice.empty() ? line : fmt::format("{} ({})", line, notice);
        job.notes.last_line = RawText(fmt::format("omxsup: {}\n", notice));
    }
    OMX_TRY(writer.commit(job, fate));
    return notice;
}

// Only an automatic save has a socket to the leader.
Result<SaveOutcome> save_once(JobCut& cut, const JobIdentity& identity, const SaveOptions& options,
                              const UniqueFd& leader, TransferMeter& meter) {
    const bool is_automatic = leader.valid();
    auto writer = SaveWriter::open(options.file, is_automatic ? identity.id : "");
    if (!writer) return std::unexpected(writer.error());
    SavedJob job{.id = identity.id, .name = identity.name, .command = identity.command};
    FileContents files(job.objects);
    OMX_TRY(cut.freeze());
    OMX_TRY(cut.dump(job));
    job.machine = machine_as_seen_by(job.processes.front().home_pid);
    job.notes.past = past_of(job, identity);
    job.notes.own_file = RawText(cut.own_file());
    job.options.saves_itself &= real_path_of(options.file) == real_path_of(cut.own_file());
    auto claim = job.options.saves_itself ? UniqueFd() : claim_save_file(options.file);
    if (!claim) return fail(fmt::format("cannot write {}: {}", printable(options.file), claim.error().what));
    bool is_signalled = is_automatic && drop_ending_signals(job);
    auto signalling_ends = std::chrono::steady_clock::now() + kSignallingTakes;
    OutsideHolders outside(job.processes);
    note_terminal(job);
    OMX_TRY(plan_tree(job));
    auto streams = OMX_VALUE(dump_descriptors(job, cut.streams(), files, outside));
    // A terminal hangs up before the signal comes, and nothing tells whether the job has met the error meanwhile.
    if (is_signalled && streams == StreamsState::hung_up && (*writer)->earlier()) {
        writer->reset();
        keep_earlier_save(options.file);
        writer = SaveWriter::open(options.file, identity.id);
        if (!writer) return std::unexpected(writer.error());
    }
    OMX_TRY(write_frozen(cut, job, files, outside, options.includes_secrets, **writer, meter));
    // A shutdown may reach a worker first. If that died now, the last save would be one of a broken job.
    while (is_signalled && !is_told_to_end(job) && std::chrono::steady_clock::now() < signalling_ends)
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    OMX_TRY(cut.check_frozen());
    // Its handlers might remove files that the save needs.
    bool ends_job = options.ends_job || (is_automatic && is_told_to_end(job));
    if (!ends_job) cut.thaw();
    meter.begin("the file goes to the disk");
    OMX_TRY(files.sync_outputs());
    // A shutdown allows little time, and syncs everything itself.
    if (!is_automatic || !ends_job) files.sync_file_systems(job.processes);
    OMX_TRY(meter.add(0));
    auto notice = OMX_VALUE(commit_save(job, **writer, options.file, is_automatic && ends_job,
                                        ends_job ? JobFate::ended_with_save : JobFate::ran_on));
    SaveOutcome outcome{job.processes.size(), (*writer)->written_bytes(), notice};
    // A restore may follow as soon as the job has ended.
    writer->reset();
    claim->reset();
    tell_leader(leader, std::string(kSaveSucceeded) + notice);
    if (ends_job && TransferMeter::is_interrupted())
        mark_save(options.file, job.id, JobFate::ran_on);
    else if (auto ended = ends_job ? cut.end(real_path_of(options.file)) : Status(); !ended)
        return std::unexpected(Error{ended.error().what, EINPROGRESS});
    return outcome;
}

Result<SaveOutcome> save_job(const JobIdentity& identity, const SaveOptions& options, const UniqueFd& leader) {
    constexpr int kMostTries = 12;
    raise_limit_of_files();
    for (int signal : {SIGXFSZ, SIGPIPE}) std::signal(signal, SIG_IGN);
    FreezeTerms terms{
        .saver = getpid(), .is_automatic = static_cast<bool>(leader), .includes_secrets = options.includes_secrets};
    for (int tries = 0;;) {
        TransferMeter meter;
        JobCut cut(identity, terms, meter);
        auto outcome = save_once(cut, identity, options, leader, meter);
        if (!outcome && outcome.error().what.ends_with(kTryAgain) && ++tries < kMostTries) {
            cut.thaw_for_another_try();
        } else if (!outcome && outcome.error().code == EBUSY) {
            cut.thaw();
        } else {
            if (!outcome) tell_leader(leader, outcome.error().what);
            return outcome;
        }
        // Two savers that have each got some of the supervisors must not come back together.
        std::this_thread::sleep_for(std::chrono::milliseconds(50 + getpid() % 97));
    }
}

// Only what two looks find counts, since a look at a running job meets passing states.
void check_job(const SaverOrder& order, const UniqueFd& leader) {
    constexpr int kBetweenLooksMs = 500;
    auto tell = [&](const std::string& text) { send(leader.get(), text.data(), text.size(), MSG_NOSIGNAL); };
    if (access(real_path_of(order.file.text()).parent_path().c_str(), W_OK | X_OK) < 0)
        tell(fail_errno("its directory").error().what);
    TransferMeter meter;
    JobCut cut(order.job, {.includes_secrets = order.includes_secrets}, meter);
    auto first = cut.find_obstacles(order.streams);
    if (pollfd end{leader.get(), POLLIN, 0}; first.empty() || poll(&end, 1, kBetweenLooksMs) != 0) return;
    for (const auto& [pid, text] : cut.find_obstacles(order.streams))
        if (first.contains(pid) && (!pid.value || first[pid] == text)) tell(text);
}

void mark_finished(const SaverOrder& order) {
    auto saver = take_spawn_descriptor(2);
    if (pollfd end{saver.get(), POLLRDHUP, 0}; saver && shutdown(saver.get(), SHUT_WR) == 0) poll(&end, 1, -1);
    mark_save(order.file.text(), order.job.id, JobFate::finished);
}

}  // namespace

Status run_command(const SaveOptions& options) {
    const auto job = OMX_VALUE(job_to_save(options.job));
    if (auto possible = options.ends_job ? JobInit::check_namespaces() : Status(); !possible)
        return fail(possible.error().what + "; for another machine, save the job without --exit");
    TransferMeter::catch_interrupts();
    auto outcome = save_job(job, options, UniqueFd());
    if (!outcome && outcome.error().code == EINPROGRESS) return std::unexpected(outcome.error());
    if (!outcome) return fail(fmt::format("job {} is not saved: {}", printable(options.job), outcome.error().what));
    if (!outcome->notice.empty()) print_to_stderr("omxsup: {}\n", outcome->notice);
    bool has_ended = options.ends_job && !TransferMeter::is_interrupted();
    fmt::print("job {} is saved in {} ({}, {:.1f} MiB), and {}\n", printable(options.job), printable(options.file),
               counted(outcome->processes, "process", "es"), static_cast<double>(outcome->written_bytes) / (1 << 20),
               has_ended ? "has ended" : "runs on");
    return {};
}

int saver_main() {
    // A shutdown signals every process.
    for (int signal : {SIGTERM, SIGHUP, SIGINT}) std::signal(signal, SIG_IGN);
    auto order = from_bytes<SaverOrder>(take_spawn_order());
    auto report = take_spawn_descriptor(0);
    if (!order || !report) return 1;
    if (order->task == SaverOrder::Task::check) check_job(*order, report);
    if (order->task == SaverOrder::Task::mark_finished) mark_finished(*order);
    if (order->task != SaverOrder::Task::save) return 0;
    SaveOptions options{order->job.id, order->file.text(), false, order->includes_secrets};
    return save_job(order->job, options, report) ? 0 : 1;
}

}  // namespace omx

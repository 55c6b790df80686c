#include "supervisor/cli/saving/restore_command.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <filesystem>
#include <thread>

#include "loader/image/cpu_needs.h"
#include "loader/os/memory_left.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/stderr.h"
#include "protocol/base/unix_socket.h"
#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/cli/run/run.h"
#include "supervisor/cli/saving/restore_warnings.h"
#include "supervisor/cli/saving/save_info.h"
#include "supervisor/job/history/save_owner.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/saving/file/save_claim.h"
#include "supervisor/saving/restore/job_init.h"
#include "supervisor/saving/restore/job_proxy.h"

namespace omx {
namespace {

// The socket's name stays taken for as long as the restored job lives.
Result<UniqueFd> claim_job(const SavedJob& job) {
    auto still_runs = [&](const std::string& how) {
        return fail(fmt::format("the saved job still runs on this machine{}; end it first", how));
    };
    bool is_same_boot = job.machine.boot_id == describe_machine().boot_id;
    for (const auto& process : job.processes)
        if (is_same_boot && KnownProcess{HomePid(process.home_pid), process.started}.is_alive())
            return still_runs(fmt::format(", with process {}", process.home_pid));
    for (const auto& running : running_jobs(JobRequest::identify))
        for (const auto& [pid, row] : running.processes)
            if (running.identity.id == job.id && KnownProcess::of(pid)) return still_runs(", as job " + job.id);
    // The init of a copy that has just ended needs a moment to exit.
    for (int attempt = 0; attempt < 100; attempt++, std::this_thread::sleep_for(std::chrono::milliseconds(10)))
        if (auto sign = abstract_socket(fmt::format("omxsup-restored/{}/{}", geteuid(), job.id), bind)) return sign;
    return still_runs(", since it has been restored already");
}

// A program has chosen its code by the CPU on which it began.
Status check_machine(const SaveReader& reader) {
    const auto& job = reader.job();
    auto ours = cpu_features();
    if (auto lacking = used_features_beyond(job.machine.cpu, ours); !lacking.empty())
        return fail(fmt::format("this CPU lacks features that the job may use ({})", lacking));
    if (auto fits = check_register_saving(ours, job.machine.cpu); !fits)
        return fail("this machine does not fit: " + fits.error().what);
    if (auto left = memory_left(HomePid(getpid())); left < reader.page_bytes() / 10 * 9)
        return fail(fmt::format("the job needs {} MiB of memory, and this machine has {} MiB left",
                                reader.page_bytes() >> 20, left >> 20));
    return {};
}

RunOptions options_for(const SavedJob& job, const RestoreOptions& given) {
    auto options = given.job;
    const auto& saved = job.options;
    auto& steering = options.rules.steering;
    steering.is_wide = saved.is_wide, steering.locked = saved.is_locked;
    if (steering.recover == RecoverMode::unset && saved.recover <= std::to_underlying(RecoverMode::repeat))
        steering.recover = static_cast<RecoverMode>(saved.recover);
    if (options.rules.nodes.empty()) options.rules.nodes = saved.nodes;
    options.task_memory_bytes = saved.task_memory_bytes;
    options.command = {job.command};
    options.identity =
        JobIdentity::create(options.name.empty() ? job.name : options.name, job.command, HomePid(getpid()));
    options.identity->id = job.id;
    auto& saves = options.saves;
    if (saves.file.empty() && (saved.saves_itself || saves.every_s) && !given.stops_saving) saves.file = given.file;
    if (saved.saves_itself && !saves.every_s && !given.stops_saving) saves.every_s = saved.save_every_s;
    saves.includes_secrets |= saved.saves_secrets;
    std::error_code error;
    saves.has_file = std::filesystem::equivalent(saves.file, given.file, error);
    return options;
}

// Only now, since an ordinary user's supervisor could not have seized it otherwise.
void make_non_dumpable(const ParkedThread& thread) {
    BorrowedThread borrowed(blank_runner(), thread.tid, thread.site);
    borrowed.call(SYS_prctl, PR_SET_DUMPABLE, 0);
    borrowed.stop_where_calls_restart();
}

// Run by the job's supervisor. Each thread stops again at once, for the supervisor's own loop.
Result<std::vector<HeldProcess>> take_parked(const SavedJob& job, const JobInit& init, const Steering& steering) {
    auto parked = init.parked().threads;
    if (!take_hold(parked)) return fail("its supervisor cannot trace it");
    std::vector<HeldProcess> all;
    for (const auto& process : job.processes) {
        if (process.is_zombie) continue;
        auto image = Image::decode(process.image).value_or(Image());
        auto& held =
            all.emplace_back(HeldProcess{.pid = HomePid(init.outer_id(process.pid).value),
                                         .runs = true,
                                         .steering = steering,
                                         .was_in_job = true,
                                         .in_queue = static_cast<QueueStanding>(std::min(
                                             process.queue_standing, std::to_underlying(QueueStanding::waiting))),
                                         .is_restored = true});
        for (size_t i = 0; i < image.threads.size(); i++) {
            auto tid = held.threads.emplace_back(init.outer_id(image.threads[i].tid.value));
            held.remote_cpu.report(held.pid, tid, process.threads[i].cpu);
            std::ranges::copy_if(init.parked().asleep, std::back_inserter(held.asleep),
                                 [&](auto& each) { return each.tid == tid; });
        }
        // The kernel's CPU clocks begin at zero, so the supervisor adds the time so far.
        held.remote_cpu.report(held.pid, held.threads.front(), process.cpu);
        held.remote_cpu.commit();
        if (!process.is_dumpable)
            make_non_dumpable(*std::ranges::find(parked, held.threads.front(), &ParkedThread::tid));
        // A job that was suspended as a whole is meant to go on.
        auto is_stop = [](const PendingSignal& each) { return each.info.si_signo == SIGSTOP; };
        if ((process.is_stopped || std::ranges::any_of(image.pending, is_stop)) && !job.processes.front().is_stopped)
            kill(held.pid.value, SIGSTOP);
    }
    for (const auto& thread : parked) tracee::interrupt(thread.tid), tracee::resume(thread.tid);
    return all;
}

int end_as(int status) {
    if (!WIFSIGNALED(status)) return WEXITSTATUS(status);
    sigset_t fatal;
    sigemptyset(&fatal), sigaddset(&fatal, WTERMSIG(status));
    prctl(PR_SET_DUMPABLE, 0);
    std::signal(WTERMSIG(status), SIG_DFL);
    sigprocmask(SIG_UNBLOCK, &fatal, nullptr);
    kill(getpid(), WTERMSIG(status));
    return 128 + WTERMSIG(status);
}

// Returns the wait status.
Result<int> restore_job(std::unique_ptr<SaveReader> reader, const RestoreOptions& given) {
    auto& job = reader->job();
    auto options = options_for(job, given);
    auto sign = OMX_VALUE(claim_job(job));
    auto file_claim = OMX_VALUE(prepare_to_resume(options, job));
    OMX_TRY(check_machine(*reader));
    TransferMeter meter;
    auto fate = fate_of(*reader, given.file);
    FileTerms terms{given.file, {}, given.truncates_outputs, fate != JobFate::ended_with_save};
    for (const auto& path : given.accepted) terms.accepted.insert(real_path_of(path));
    RestoreWarnings warnings(job, fate, terms, meter);
    if (warnings.has_question()) {
        // The question is in vain before a refusal, but files may also change while it waits.
        auto trial = job;
        OMX_TRY(ChangedFiles::check(trial, terms, meter));
        meter.clear();
        OMX_TRY(warnings.ask());
    }
    auto changed = OMX_VALUE(ChangedFiles::check(job, terms, meter));
    OMX_TRY(changed.recreate(*reader, meter));
    meter.clear();
    auto init = OMX_VALUE(JobInit::start(*reader, std::move(sign)));
    auto foreground = std::ranges::find_if(job.processes,
                                           [&](auto& each) { return each.group == job.foreground && !each.is_zombie; });
    JobProxy proxy(
        job, HomePid(init.outer_id(job.processes.front().pid).value),
        HomePid(job.foreground && foreground != job.processes.end() ? init.outer_id(foreground->pid).value : 0));
    OMX_TRY(changed.truncate());
    if (options.saves.file.empty() && !given.stops_saving) warnings.warn_of_ended_saves();
    warnings.print(changed.notices(), init);
    // These options promise to leave the file alone.
    bool marks_file = !given.stops_saving && (options.saves.file.empty() || options.saves.has_file);
    if (marks_file) reader->mark(JobFate::ran_on);
    options.clocks = init.clocks();
    auto started = start_supervisors(options, [&](Features) { return take_parked(job, init, options.rules.steering); });
    if (!started && marks_file) reader->mark(reader->header().fate);
    OMX_TRY(started);
    auto id = job.id;
    bool has_root = job.root != 0;
    std::vector<HomePid> pids;
    for (const auto& process : job.processes)
        if (!process.is_zombie && options.where != RunOptions::Where::home)
            pids.emplace_back(init.outer_id(process.pid).value);
    reader.reset();
    file_claim.reset();
    for (auto pid : pids) std::ignore = ask_to_move(pid, Wish::away);
    auto status = proxy.await_end(init.statuses());
    init.release();
    // A job that saves itself knows better, and so does a save that has killed it.
    auto end = fate_by_status(status.value_or(SIGKILL));
    if (end != JobFate::ran_on && marks_file && options.saves.file.empty()) mark_save(given.file, id, end);
    return status.value_or(has_root ? SIGKILL : 0);
}

}  // namespace

int run_command(const RestoreOptions& options) {
    auto refuse = [&](const Error& error) {
        // The list of changed files has several lines, and every name in it is printable.
        print_to_stderr("omxsup: cannot {} {}: {}\n", options.is_info ? "read" : "restore", printable(options.file),
                        error.what);
        return kExitOurFailure;
    };
    // A closed standard stream must not make the job's stream one of this command's own files.
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0) open("/dev/null", O_RDWR);
    auto opened = SaveReader::open(options.file);
    if (!opened) return refuse(opened.error());
    auto reader = std::make_unique<SaveReader>(std::move(*opened));
    if (options.is_info) {
        TransferMeter meter;
        meter.begin("it is checked", reader->page_bytes());
        auto checked = reader->check_rest(meter);
        meter.clear();
        if (!checked) return refuse(checked.error());
        return fmt::print("{}", options.json ? save_info_json(*reader) : save_info_text(*reader)), 0;
    }
    auto status = restore_job(std::move(reader), options);
    return status ? end_as(*status) : refuse(status.error());
}

}  // namespace omx

#include "supervisor/saving/freeze/save_checks.h"

#include <sys/socket.h>

#include <climits>

#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/self_spawn.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

// Lines that differ only in their process, descriptor or address say the same.
std::string gist_of(std::string line) {
    if (line.ends_with(kSecrets)) return std::string(kSecrets);
    if (auto name_end = line.find("): "); name_end != std::string::npos) line.erase(0, name_end);
    std::erase_if(line, [](unsigned char letter) { return std::isxdigit(letter); });
    return line;
}

}  // namespace

Result<UniqueFd> spawn_saver(const JobSetup& setup, SaverOrder::Task task, const StandardStreams& streams,
                             std::array<int, 2> more) {
    auto [ours, theirs] = OMX_VALUE(make_socket_pair());
    SaverOrder order{task, setup.identity, RawText(setup.saves.file), setup.saves.includes_secrets, streams};
    OMX_TRY(spawn_self(kSaverArgument, to_bytes(order), std::array{theirs.get(), more[0], more[1]}));
    return std::move(ours);
}

SaveChecks::SaveChecks(const SaveChecksDeps& deps) : SaveChecksDeps(deps), timer_(loop_, [this] { check(); }) {
    if (!setup_.founds_job || setup_.saves.file.empty()) return;
    streams_ = standard_streams_of(setup_.identity.pid);
    schedule();
}

// Periodic saves that come as often tell the same.
void SaveChecks::schedule() {
    constexpr std::chrono::seconds kLongestPause{300};
    if (!setup_.saves.every_s || pause_.count() < setup_.saves.every_s) timer_.ring_in(pause_);
    pause_ = std::min(2 * pause_, kLongestPause);
}

void SaveChecks::stop() {
    is_stopped_ = true;
    if (checker_) loop_.unwatch_readable(checker_.get());
    checker_.reset();
}

void SaveChecks::check() {
    if (is_stopped_) return;
    if (report_.tally().is_partial())
        say_once("will not be saved at a signal", "a part of it has run untraced, such as a setuid program");
    auto checker = spawn_saver(setup_, SaverOrder::Task::check, streams_);
    if (!checker) return schedule();
    checker_ = std::move(*checker);
    loop_.watch_readable(checker_.get(), [this] { hear_checker(); });
    group_.send_to_all(SaveNotice::check_guests);
    check_guests();
}

void SaveChecks::hear_checker() {
    std::array<char, PIPE_BUF> text{};
    if (auto got = read(checker_.get(), text.data(), text.size()); got > 0)
        return on_obstacle({text.data(), static_cast<size_t>(got)});
    loop_.unwatch_readable(checker_.get());
    checker_.reset();
    schedule();
}

void SaveChecks::check_guests() {
    for (const auto& [pid, p] : table_.processes()) {
        if (!p->state.is_remote() || setup_.saves.includes_secrets) continue;
        auto on_status = [this, guest = pid](const std::optional<std::string>& status) {
            if (!status || !field_number(*status, "VmLck").value_or(0)) return;
            on_obstacle(fmt::format("process {} ({}): it has locked memory{}", guest.value,
                                    printable(TaskStatus(guest).name()), kSecrets));
        };
        queries_.ask({.task = HomeTid(pid.value), .file = ProcFile::status}, false, on_status);
    }
}

void SaveChecks::on_obstacle(const std::string& reason) {
    if (!group_.is_leader())
        group_.send(kLeader, SaveObstacle{reason});
    else if (!is_stopped_)
        say_once(fmt::format("cannot be saved to {} as it is now", printable(setup_.saves.file)), reason);
}

void SaveChecks::on_failed_save(const std::string& reason) {
    say_once(fmt::format("is not saved to {}", printable(setup_.saves.file)), reason);
}

void SaveChecks::say_once(std::string_view state, const std::string& reason) {
    constexpr size_t kMostKinds = 100;
    if (told_.size() < kMostKinds && told_.insert(gist_of(reason)).second)
        report_.say(fmt::format("the job {}: {}", state, reason));
}

}  // namespace omx

#include "supervisor/checkpoints/undo/file_sharers.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/dump/original_files.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {
namespace {

std::optional<uint64_t> switches_if_asleep(HomePid pid) {
    TaskStatus status(pid);
    auto voluntary = status.number("voluntary_ctxt_switches"), forced = status.number("nonvoluntary_ctxt_switches");
    if (status.state() != 'S' || status.number("Threads") != 1 || !voluntary || !forced) return std::nullopt;
    return *voluntary + *forced;
}

// A deputy sleeps while its guest runs.
bool is_deputy(HomePid pid) {
    return read_unless_locked(HomeTid(pid.value), "maps").contains(fmt::format("{:x}-", OMX_BLOB_BASE));
}

}  // namespace

Sleeper::Sleeper(HomePid pid) : pid_(pid), switches_(switches_if_asleep(pid)) {}

bool Sleeper::has_run() const { return !switches_ || switches_if_asleep(pid_) != switches_; }

// The ancestors come first, so that none can make another holder behind the scan without having run.
FileSharers::Record FileSharers::search(const Question& question, HolderScan& scan) {
    const auto line = question.allows_sleepers ? ancestors_of(question.owner) : std::vector<HomePid>();
    const std::vector<Sleeper> ancestors(line.begin(), line.end());
    auto holders = scan.holders_of(question.copy);
    if (!holders) return {};
    Record found{.state = State::unshared};
    auto ours = is_path_only(question.copy) ? FileHolder{question.owner, question.number}
                                            : FileHolder{HomePid(getpid()), question.copy};
    for (const auto& holder : *holders) {
        if (holder.pid == question.owner || !may_be_same_open_file(ours, holder)) continue;
        TaskStatus status(holder.pid);
        if (status.name() == "omxsup") continue;
        auto ancestor = std::ranges::find(ancestors, holder.pid, &Sleeper::pid);
        if (ancestor == ancestors.end() || status.number("Threads") != 1 || is_deputy(holder.pid))
            return {.state = State::shared};
        found.sleepers.push_back(*ancestor);
    }
    // A mapping outlasts its descriptor, and a store to it raises no event.
    bool may_be_stored_to = (fcntl(question.copy, F_GETFL) & O_ACCMODE) == O_RDWR;
    if (may_be_stored_to && is_mapped_by_others(question.copy, question.owner)) return {.state = State::shared};
    return found;
}

std::optional<std::vector<Sleeper>> FileSharers::find_sleepers(const Question& question, HolderScan& scan) {
    auto& record = known_[question.number];
    if (std::ranges::any_of(record.sleepers, &Sleeper::has_run)) {
        // The next search waits until they sleep again, so that a busy ancestor does not use up the time for scans.
        for (auto& sleeper : record.sleepers) sleeper = Sleeper(sleeper.pid());
        std::erase_if(record.sleepers, [](const Sleeper& each) { return TaskStatus(each.pid()).has_ended(); });
        record.state = State::unknown;
        return std::nullopt;
    }
    if (record.state == State::unknown) record = search(question, scan);
    if (record.state != State::unshared || std::ranges::any_of(record.sleepers, &Sleeper::has_run)) return std::nullopt;
    return record.sleepers;
}

void FileSharers::note_call(const CallHead& call) {
    if (call.nr == SYS_close) known_.erase(static_cast<int>(call.args[0]));
    if (call.nr == SYS_dup2 || call.nr == SYS_dup3) known_.erase(static_cast<int>(call.args[1]));
    if (call.nr == SYS_close_range || call.nr == SYS_sendmsg || call.nr == SYS_sendmmsg) known_.clear();
}

}  // namespace omx

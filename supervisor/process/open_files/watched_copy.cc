#include "supervisor/process/open_files/watched_copy.h"

#include <sys/stat.h>

#include <ctime>

#include "loader/dump/original_files.h"
#include "supervisor/process/open_files/file_writers.h"

namespace omx {

namespace {

using namespace std::chrono;

nanoseconds since_epoch(const timespec& time) { return seconds(time.tv_sec) + nanoseconds(time.tv_nsec); }

// Files are stamped by the coarse clock, so this is negative for a fine-grained stamp of the current tick.
nanoseconds age_of(const struct stat& file) {
    timespec now{};
    clock_gettime(CLOCK_REALTIME_COARSE, &now);
    return since_epoch(now) - since_epoch(file.st_mtim);
}

}  // namespace

// Installed files on the root file system of a live system are not changed in place.
bool may_change_silently(int fd) {
    auto path = file_system_of(fd).stamps == FileSystem::Stamps::writes ? link_of_descriptor(fd) : "";
    return !path.empty() && !path.starts_with("/usr/") && !path.starts_with("/etc/");
}

bool outlast_tick(int fd) {
    constexpr auto kLongestTick = 10ms;
    constexpr timespec kStep{0, 1'000'000};
    struct stat file{};
    for (auto waited = 0ms; waited <= 2 * kLongestTick && fstat(fd, &file) == 0; waited += 1ms) {
        auto age = age_of(file);
        if (age < -2s) return true;
        if (!file.st_mtim.tv_nsec) return age > 2s;  // The file system may keep whole seconds only.
        if (age > 0ns) return true;
        nanosleep(&kStep, nullptr);
    }
    return false;
}

// On a disk, the first store to a clean page sets the modification time. Without a writer, or after a flush, each new
// store is such a one. A file that cannot be flushed must be one that gets no stores.
bool prepare_to_watch(int fd) {
    struct stat file{};
    if (!outlast_tick(fd) || fstat(fd, &file) < 0) return false;
    auto writers = other_writers_of(fd);
    if (writers != OtherWriters::unknown) return writers == OtherWriters::none;
    return !may_change_silently(fd) && (make_stores_stamp(fd) || will_get_new_key(fd, file));
}

// A writer may have come since the file was prepared, and before its key was taken.
WatchedCopy::WatchedCopy(const FileKey& key, std::weak_ptr<UniqueFd> kept, int readable)
    : key_(key), kept_(std::move(kept)), is_shared_(true) {
    if (is_path_only(readable)) return;  // It is served, and nobody here can write to it.
    needs_lease_ = may_change_silently(readable);
    if (!needs_lease_) {
        is_stale_ = file_system_of(readable).has_one_page_cache && somebody_has_it_to_write(readable);
        return;
    }
    // The program's own open file must not outlive its mapping, because of its locks.
    UniqueFd own(open(fmt::format("/proc/self/fd/{}", readable).c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    lease_ = FileLease::take(own.get(), F_RDLCK);
    is_stale_ = !lease_;
}

bool WatchedCopy::is_stale() {
    auto file = kept_.lock();
    if (is_stale_ || !file) return is_stale_;
    auto now = key_of(file->get()).value_or(key_);
    bool has_writer = lease_ && lease_->state() != FileLease::State::held;
    // A writer can set the modification time back, but not the ctime.
    if (has_writer || !now.same_content(key_)) outdate();
    return is_stale_;
}

bool WatchedCopy::is_report_due(const std::function<bool(const Grant&)>& is_finished) {
    bool may_be_unheard = !is_reported_ || !unfinished_.empty();
    std::erase_if(unfinished_, is_finished);
    is_reported_ = is_stale();
    return is_reported_ && may_be_unheard;
}

}  // namespace omx

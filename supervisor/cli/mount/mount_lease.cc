#include "supervisor/cli/mount/mount_lease.h"

namespace omx {

using namespace files;
using namespace std::chrono_literals;

// The thread starts here because it would not survive the mount's move to the background.
void MountLease::on_opened() {
    std::lock_guard guard(mutex_);
    if (!thread_.joinable()) thread_ = std::jthread(std::bind_front(&MountLease::run, this));
    if (open_files_++ == 0) has_work_.notify_one();
}

void MountLease::release(uint64_t handle) {
    FileRequest request{Op::release, {handle}};
    if (is_behind() || !hooks_.send(request)) send_later(request);
    std::lock_guard guard(mutex_);
    open_files_--;
}

void MountLease::send_later(const FileRequest& request) {
    std::lock_guard guard(mutex_);
    unsent_.push_back(request);
}

bool MountLease::is_behind() {
    std::lock_guard guard(mutex_);
    return !unsent_.empty();
}

bool MountLease::catch_up() {
    if (!is_behind()) return true;
    std::unique_lock only_sender(sending_, 4s);
    if (!only_sender) return false;
    for (std::unique_lock lock(mutex_); !unsent_.empty(); unsent_.pop_front()) {
        auto request = unsent_.front();
        lock.unlock();
        if (!hooks_.send(request)) return false;
        lock.lock();
    }
    return true;
}

void MountLease::run(const std::stop_token& stop) {
    auto is_needed = [this] { return open_files_ > 0 || !unsent_.empty(); };
    auto pause = 1s;
    for (std::unique_lock lock(mutex_); has_work_.wait(lock, stop, is_needed); lock.lock()) {
        has_work_.wait_for(lock, stop, pause, [] { return false; });
        if (stop.stop_requested()) return;
        lock.unlock();
        pause = catch_up() && hooks_.stay_connected() ? 1s : std::min(pause + 1s, 10s);
    }
}

}  // namespace omx

#include "supervisor/protection/private_files.h"

#include <linux/kcmp.h>
#include <sys/inotify.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>
#include <set>

#include "loader/os/task_status.h"
#include "supervisor/host/file_lease.h"
#include "supervisor/process/shared_files.h"

namespace omx {

bool is_same_open_file(HomePid pid, int fd, HomePid other, int others_fd) {
    return syscall(SYS_kcmp, pid.value, other.value, KCMP_FILE, fd, others_fd) == 0;
}

PrivateFiles::~PrivateFiles() {
    if (inotify_) loop_.unwatch_readable(inotify_.get());
}

PrivateFiles::Watch::~Watch() {
    inotify_rm_watch(owner_.inotify_.get(), number_);
    owner_.events_.erase(number_);
}

uint32_t PrivateFiles::Watch::events() {
    owner_.read_events();
    return owner_.events_[number_];
}

// The watch comes before the lease, so that no open can fall between the two.
std::unique_ptr<PrivateFiles::Watch> PrivateFiles::watch(int file) {
    if (!SharedFiles::one_page_cache(file)) return nullptr;
    if (!inotify_) {
        inotify_.reset(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
        if (!inotify_) return nullptr;
        loop_.watch_readable(inotify_.get(), [this] { read_events(), on_event_(); });
    }
    int number = inotify_add_watch(inotify_.get(), fmt::format("/proc/self/fd/{}", file).c_str(),
                                   IN_OPEN | IN_ACCESS | IN_CLOSE | IN_MOVE_SELF | IN_MASK_CREATE);
    if (number < 0) return nullptr;
    events_[number] = 0;
    auto watch = std::make_unique<Watch>(*this, number);
    return FileLease::take(file, F_WRLCK) ? std::move(watch) : nullptr;
}

void PrivateFiles::read_events() {
    std::array<char, 4096> buffer{};
    for (ssize_t bytes = 0; (bytes = read(inotify_.get(), buffer.data(), buffer.size())) > 0;) {
        inotify_event event{};
        for (size_t at = 0; at + sizeof event <= static_cast<size_t>(bytes); at += sizeof event + event.len) {
            std::memcpy(&event, &buffer.at(at), sizeof event);
            if (auto known = events_.find(event.wd); known != events_.end()) known->second |= event.mask;
            if (!(event.mask & IN_Q_OVERFLOW)) continue;
            for (auto& [number, events] : events_) events |= IN_Q_OVERFLOW;
        }
    }
}

bool PrivateFiles::is_unshared(int file, HomePid owner) {
    auto holders = scan_.holders_of(file);
    if (!holders) return false;
    std::set<HomePid> line;
    for (auto pid = owner; pid.value && line.insert(pid).second;)
        pid = HomePid(static_cast<pid_t>(TaskStatus(pid).number("PPid").value_or(0)));
    return std::ranges::none_of(*holders, [&](const FileHolder& holder) {
        return !line.contains(holder.pid) && is_same_open_file(HomePid(getpid()), file, holder.pid, holder.fd) &&
               TaskStatus(holder.pid).name() != "omxsup";
    });
}

}  // namespace omx

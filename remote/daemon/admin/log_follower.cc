#include "remote/daemon/admin/log_follower.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/inotify.h>
#include <sys/stat.h>

#include <array>

#include "protocol/base/text.h"
#include "remote/daemon/admin/log_file.h"

namespace omx {

LogFollower::LogFollower(std::filesystem::path path)
    : path_(std::move(path)),
      changes_(inotify_init1(IN_CLOEXEC | IN_NONBLOCK)),
      file_(open((path_.native() + ".1").c_str(), O_RDONLY | O_CLOEXEC)) {
    if (inotify_add_watch(changes_.get(), path_.parent_path().c_str(), IN_MODIFY | IN_CREATE | IN_MOVED_TO) < 0)
        changes_.reset();
}

std::string LogFollower::read() {
    // It is opened first, so that the former file is complete by the time that it is read.
    UniqueFd current(open(path_.c_str(), O_RDONLY | O_CLOEXEC));
    std::string lines;
    read_to_end(lines);
    struct stat named{}, held{};
    if (!current || fstat(current.get(), &named) != 0) return lines;
    bool is_same =
        file_ && fstat(file_.get(), &held) == 0 && held.st_ino == named.st_ino && held.st_dev == named.st_dev;
    if (is_same && held.st_size >= lseek(file_.get(), 0, SEEK_CUR)) return lines;
    if (!pending_.empty()) lines += printable(std::exchange(pending_, {})) + '\n';
    file_ = std::move(current);
    read_to_end(lines);
    return lines;
}

void LogFollower::read_to_end(std::string& lines) {
    std::array<char, 1 << 16> text{};
    for (ssize_t got = 0; (got = ::read(file_.get(), text.data(), text.size())) > 0;)
        for (char next : std::string_view(text.data(), static_cast<size_t>(got))) {
            if (next == '\n')
                lines += printable(std::exchange(pending_, {})) + '\n';
            else if (pending_.size() < 2 * LogFile::kMaxLineBytes)
                pending_ += next;
        }
}

bool LogFollower::await_more(int output) const {
    constexpr int kWithoutInotifyMs = 1000;
    pollfd ready[] = {{changes_.get(), POLLIN, 0}, {output, 0, 0}};
    poll(ready, std::size(ready), changes_ ? -1 : kWithoutInotifyMs);
    std::array<char, 4096> events{};
    while (::read(changes_.get(), events.data(), events.size()) > 0) {
    }
    return ready[1].revents == 0;
}

}  // namespace omx

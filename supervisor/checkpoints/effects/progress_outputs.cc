#include "supervisor/checkpoints/effects/progress_outputs.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/sysmacros.h>

#include "loader/os/local_files.h"
#include "loader/os/task_stat.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/detached_thread.h"
#include "protocol/base/text.h"

namespace omx {
namespace {

// It also sees through /dev/tty. A write to a pseudo-terminal's master is input, so that has none.
unsigned terminal_device_of(int fd) {
    struct stat facts{};
    unsigned device = 0;
    bool may_be_one = cached_stat(fd, facts) && S_ISCHR(facts.st_mode) && facts.st_rdev != makedev(5, 2);
    return may_be_one && isatty(fd) && ioctl(fd, TIOCGDEV, &device) == 0 ? device : 0;
}

// The thread that traces must not wait for a terminal that is stopped.
void write_soon(int fd, const std::string& text) {
    if (pollfd room{fd, POLLOUT, 0}; poll(&room, 1, 0) == 1) return void(std::ignore = write_text(fd, text, ""));
    auto copy = std::make_shared<UniqueFd>(fcntl(fd, F_DUPFD_CLOEXEC, 0));
    std::ignore = start_detached_thread([copy, text] { std::ignore = write_text(copy->get(), text, ""); });
}

}  // namespace

bool ProgressOutputs::is_terminal(int fd) const {
    constexpr int kSession = 6, kControllingTerminal = 7;
    auto device = terminal_device_of(fd);
    if (!device || device == terminal_device_of(messages_)) return device != 0;
    TaskStat command(command_);
    if (device != command[kControllingTerminal]) return false;
    // A session's leader gets as its controlling terminal any serial line that it opens first.
    return std::cmp_not_equal(command[kSession], command_.value) ||
           device == terminal_device_of(get_descriptor(HomeTid(command_.value), STDIN_FILENO).get());
}

bool ProgressOutputs::is_terminal_of_stderr(int fd) const {
    return terminal_device_of(fd) == terminal_device_of(messages_);
}

void ProgressOutputs::repeat_line(const Repeats& repeats, std::string_view line) {
    if (repeats.terminal() >= 0) write_soon(repeats.terminal(), fmt::format("omxsup: {}\n", printable(line)));
}

}  // namespace omx

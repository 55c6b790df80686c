#include "remote/daemon/admin/log_file.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <array>
#include <csignal>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "protocol/cluster/machine_directory.h"

namespace omx {

namespace {

[[noreturn]] void write_log(LogFile log, int lines, int tie) {
    prctl(PR_SET_NAME, "omxsup-log");
    sigset_t all{};
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, nullptr);
    for (std::array<char, 1 << 16> text{};;) {
        pollfd ready[] = {{lines, POLLIN, 0}, {tie, POLLIN, 0}};
        poll(ready, std::size(ready), -1);
        auto got = ready[0].revents ? read(lines, text.data(), text.size()) : 0;
        if (got <= 0) _exit(0);
        log.append({text.data(), static_cast<size_t>(got)}, std::time(nullptr));
        std::ignore = write(STDERR_FILENO, text.data(), static_cast<size_t>(got));
    }
}

}  // namespace

std::filesystem::path node_log_path(bool is_system) {
    namespace fs = std::filesystem;
    if (is_system) return fs::path(kSystemLogDirectory) / "node.log";
    const char *state = std::getenv("XDG_STATE_HOME"), *home = std::getenv("HOME");
    auto directory =
        (state && state[0] == '/' ? fs::path(state) : fs::path(home ? home : "") / ".local/state") / "omxsup";
    bool shares_home = user_key_directory() != user_config_directory();
    return directory / (shares_home ? fmt::format("node-{}.log", machine_name()) : "node.log");
}

Status LogFile::open() {
    std::error_code ignored;
    std::filesystem::create_directories(path_.parent_path(), ignored);
    file_.reset(::open(path_.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
    return file_ ? Status() : fail_errno("can't write " + printable(path_.string()));
}

void LogFile::append(std::string_view text, std::time_t now) {
    const auto stamp = as_local_time(now);
    for (char next : text) {
        if (next != '\n' && pending_.size() < kMaxLineBytes) pending_ += next;
        if (next != '\n') continue;
        auto line = fmt::format("{} {}\n", stamp, std::exchange(pending_, {}));
        struct stat about{};
        bool is_open = fstat(file_.get(), &about) == 0 && about.st_nlink > 0;
        bool is_full = is_open && static_cast<size_t>(about.st_size) + line.size() > kMaxBytes;
        if (is_full && rename(path_.c_str(), (path_.string() + ".1").c_str()) != 0)
            std::ignore = ftruncate(file_.get(), 0);
        if (is_full || !is_open) std::ignore = open();
        std::ignore = write(file_.get(), line.data(), line.size());
    }
}

Status LogWriter::start(const std::filesystem::path& path) {
    LogFile log(path);
    OMX_TRY(log.open());
    auto [reader, writer] = OMX_VALUE(make_pipe());
    auto [ours, its] = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    pid_t pid = fork();
    if (pid < 0) return fail_errno("can't make a process for the log");
    if (pid == 0) {
        writer.reset(), ours.reset();
        write_log(std::move(log), reader.get(), its.get());
    }
    writer_ = pid;
    tie_ = std::move(ours);
    dup2(writer.get(), STDERR_FILENO);
    return {};
}

LogWriter::~LogWriter() {
    if (!tie_) return;
    shutdown(tie_.get(), SHUT_RDWR);
    waitpid(writer_, nullptr, 0);
}

}  // namespace omx

#include "supervisor/links/ssh/ssh_session.h"

#include <fcntl.h>
#include <fmt/ranges.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <array>
#include <csignal>
#include <random>

#include "protocol/base/child_process.h"
#include "protocol/base/pidfd.h"
#include "protocol/base/text.h"
#include "protocol/security/sha256.h"
#include "remote/daemon/main/ssh_node.h"

namespace omx {

namespace {

constexpr int kSilenceMs = 60'000, kLastMessagesMs = 200;
constexpr size_t kMostNoiseBytes = 64 << 10, kMostMessageBytes = 4096;

struct OwnProgram {
    UniqueFd file;
    off_t bytes = 0;
    std::string sha256;
};

// /proc/self/exe is this very program even after an upgrade has replaced its file.
Result<OwnProgram> read_own_program() {
    OwnProgram own{.file = UniqueFd(open("/proc/self/exe", O_RDONLY | O_CLOEXEC))};
    Sha256 hash;
    Bytes piece(128 << 10);
    for (ssize_t got = 0; (got = read(own.file.get(), piece.data(), piece.size())) != 0; own.bytes += got) {
        if (got < 0) return fail_errno("can't read omxsup's own program file");
        hash.add(View(piece).first(static_cast<size_t>(got)));
    }
    own.sha256 = fmt::format("{:02x}", fmt::join(hash.finish(), ""));
    return own;
}

void show(const SshLogin& login, std::string_view text) {
    if (login.terminal >= 0) (void)!write(login.terminal, text.data(), text.size());
}

std::string last_line_of(std::string_view text) {
    text = text.substr(0, text.find_last_not_of("\r\n ") + 1);
    return printable(text.substr(text.find_last_of("\r\n") + 1));
}

// Newer clients no longer say that it was before the banner. A later end may follow a prompt, which must not be
// repeated.
bool was_dropped(std::string_view said, std::chrono::steady_clock::duration after) {
    bool is_bare = said.starts_with("Connection closed by ") || said.starts_with("Connection reset by ");
    bool is_banner_unsent = said.starts_with("banner exchange: ") && said.contains("Broken pipe");
    return said.contains("exchange_identification") || is_banner_unsent || (is_bare && after < std::chrono::seconds(3));
}

}  // namespace

bool has_terminal() { return UniqueFd(open("/dev/tty", O_RDWR | O_CLOEXEC)).valid(); }

// sshd drops new connections at random while many are logging in (MaxStartups). That happens before any prompt.
Status SshSession::connect(std::string_view place, const SshOptions& options, const SshLogin& login) {
    constexpr std::chrono::milliseconds kFirstWait{100}, kLongestWait{3200};
    auto command = OMX_VALUE(ssh_command(place, options));
    for (auto wait = kFirstWait;; wait *= 2) {
        OMX_TRY(start(command));
        auto began = std::chrono::steady_clock::now();
        auto in = log_in(login);
        if (in || wait > kLongestWait || !was_dropped(said_, std::chrono::steady_clock::now() - began)) return in;
        end(std::chrono::milliseconds(0));
        if (has_hung_up(login.cancel, wait + wait * (std::random_device()() % 100) / 100)) return in;
    }
}

Status SshSession::start(const std::vector<std::string>& command) {
    UniqueFd its_stream;
    std::tie(stream_, its_stream) = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    auto messages = OMX_VALUE(make_pipe());
    messages_ = std::move(messages.reader);
    fcntl(stream_.get(), F_SETFL, O_NONBLOCK);
    said_.clear();
    auto pid = spawn({command, {its_stream.get(), its_stream.get(), messages.writer.get()}});
    pid_ = pid.value_or(0);
    if (pid) return {};
    if (pid.error().code == ENOENT) return fail("there is no ssh in $PATH; install OpenSSH's client");
    return fail_errno("can't start ssh", pid.error().code);
}

Status SshSession::log_in(const SshLogin& login) {
    // Hashed only now, while ssh is busy with its handshake.
    static const auto own = read_own_program();
    if (!own) return std::unexpected(own.error());
    OMX_TRY(send_line(fmt::format("{} {} {} {}", own->sha256, own->bytes, login.mode, login.id), login));
    for (bool has_sent = false;; has_sent = true) {
        auto line = OMX_VALUE(next_answer(login));
        if (line == kSshReady) break;
        if (line == kSshGone) return std::unexpected(Error{"its node has ended", kSshNodeGone});
        if (line != kSshSend || has_sent) return fail(fmt::format("unexpected answer '{}'", printable(line)));
        OMX_TRY(send_program(own->file.get(), own->bytes, login));
    }
    // Nobody reads them from now on, and ssh must not block on a full pipe.
    messages_.reset();
    return {};
}

Result<std::string> SshSession::next_answer(const SshLogin& login) {
    auto line = next_marked_line(login);
    return line && line->starts_with(kSshFailed) ? fail(printable(line->substr(kSshFailed.size()))) : line;
}

Status SshSession::send_line(const std::string& text, const SshLogin& login) {
    auto line = text + '\n';
    for (std::string_view rest = line; !rest.empty();) {
        auto put = write(stream_.get(), rest.data(), rest.size());
        if (put < 0 && errno != EAGAIN) return ended(login);
        if (put < 0) OMX_TRY(await(POLLOUT, login));
        if (put > 0) rest.remove_prefix(static_cast<size_t>(put));
    }
    return {};
}

Status SshSession::await(short events, const SshLogin& login) {
    for (;;) {
        pollfd ready[] = {{stream_.get(), events, 0}, {messages_.get(), POLLIN, 0}, {login.cancel, POLLRDHUP, 0}};
        int count = poll(ready, std::size(ready), login.prompts ? -1 : kSilenceMs);
        if (count == 0)
            return std::unexpected(Error{fmt::format("ssh has been silent for {} s", kSilenceMs / 1000), ETIMEDOUT});
        if (ready[2].revents) return fail("the login was cancelled");
        if (ready[1].revents) take_messages(login);
        if (ready[0].revents) return {};
    }
}

void SshSession::take_messages(const SshLogin& login) {
    std::array<char, kMostMessageBytes> text{};
    auto got = read(messages_.get(), text.data(), text.size());
    if (got <= 0) return messages_.reset();
    show(login, {text.data(), static_cast<size_t>(got)});
    said_.append(text.data(), static_cast<size_t>(got));
    said_.erase(0, said_.size() - std::min(said_.size(), kMostMessageBytes));
}

// Byte by byte, because what follows the last line belongs to the link.
Result<std::string> SshSession::next_marked_line(const SshLogin& login) {
    std::string line;
    for (size_t noise = 0; noise < kMostNoiseBytes;) {
        char next = 0;
        auto got = read(stream_.get(), &next, 1);
        if (got < 0 && errno == EAGAIN) {
            OMX_TRY(await(POLLIN, login));
            continue;
        }
        if (got != 1) return ended(login);
        noise++;
        if (next == '\n' && line.starts_with(kSshMark)) return line.substr(kSshMark.size());
        line += next;
        if (next == '\n') line.clear();
    }
    return fail(
        fmt::format("the login shell prints more than {} KiB; keep it quiet for commands", kMostNoiseBytes >> 10));
}

// If the far end stops reading, its next line says why.
Status SshSession::send_program(int program, off_t bytes, const SshLogin& login) {
    for (off_t at = 0, shown = -1; at < bytes;) {
        if (auto percent = at * 100 / bytes; std::exchange(shown, percent) != percent)
            show(login, fmt::format("\romxsup: copying {} MiB, once for this version: {}%", bytes >> 20, percent));
        auto sent = sendfile(stream_.get(), program, &at, static_cast<size_t>(bytes - at));
        if (sent == 0 || (sent < 0 && errno != EAGAIN)) break;
        if (sent < 0) OMX_TRY(await(POLLOUT, login));
    }
    show(login, "\r\033[K");
    return {};
}

std::unexpected<Error> SshSession::ended(const SshLogin& login) {
    for (pollfd more{messages_.get(), POLLIN, 0}; messages_ && poll(&more, 1, kLastMessagesMs) == 1;)
        take_messages(login);
    auto why = last_line_of(said_);
    return fail(why.empty() ? "ssh has ended without starting omxsup; the account needs a shell" : why);
}

void SshSession::end(std::chrono::milliseconds patience) {
    stream_.reset();
    if (pid_ == 0) return;
    if (const auto process = open_pidfd(pid_); !process || !await_exit(process.get(), deadline_in(patience)))
        kill(pid_, SIGKILL);
    waitpid(std::exchange(pid_, 0), nullptr, 0);
}

}  // namespace omx

#include "supervisor/links/ssh/tunnel.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <array>
#include <csignal>
#include <deque>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/waiting.h"
#include "protocol/transport/link.h"
#include "protocol/transport/pump.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/daemon/main/ssh_node.h"
#include "supervisor/links/ssh/ssh_command.h"
#include "supervisor/links/ssh/ssh_session.h"

namespace omx {

namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;

// A peer supervisor may connect only after the command that opened its tunnel has executed its program.
constexpr milliseconds kLateJob = 2s;
// For ssh to deliver a job's last frames.
constexpr milliseconds kDrain = 20s;
// Failed logins may get an address banned, so they become rarer.
constexpr milliseconds kFirstRetryPause = 250ms, kLongestRetryPause = 8s;
// sshd drops connections when more than ten are logging in, and the places may share a jump host.
constexpr size_t kLoginsAtOnce = 8;
constexpr char kLoggedIn = '+';

// False if the connection is another user's, or was only made to see whether somebody listens.
bool brings_a_frame(int connection) {
    char first = 0;
    return peer_uid(connection) == geteuid() && recv(connection, &first, 1, MSG_PEEK) == 1 && !has_hung_up(connection);
}

// The job's process group gets the terminal's signals, and the link must outlast the job. ssh inherits this.
void ignore_signals() {
    for (int ignored : {SIGINT, SIGQUIT, SIGTSTP, SIGHUP, SIGTERM, SIGUSR1, SIGUSR2, SIGPIPE})
        std::signal(ignored, SIG_IGN);
    std::signal(SIGCHLD, SIG_DFL);
}

class Tunnel {
public:
    Tunnel(std::string place, std::string id, unsigned patience_s, UniqueFd opener)
        : place_(std::move(place)), id_(std::move(id)), patience_s_(patience_s), opener_(std::move(opener)) {}

    void run() {
        auto opened = open();
        auto word = opened ? std::string(1, kLoggedIn) : "-" + opened.error().what;
        // After ^C at its prompt, ssh needs a moment to turn the terminal's echo on again.
        if (write(opener_.get(), word.data(), word.size()) < 0 || !opened) return ssh_.end(100ms);
        for (auto connection = next_connection(); connection; connection = next_connection())
            if (!carry(std::move(connection))) break;
        listener_.reset();
        ssh_.end(kDrain);
    }

private:
    Status open() {
        auto address = OMX_VALUE(Address::parse(tunnel_address(id_, place_)));
        listener_ = OMX_VALUE(listen_on(address));
        // ssh can prompt only from the terminal's foreground process group.
        bool prompts = has_terminal();
        if (!prompts) setsid();
        OMX_TRY(ssh_.connect(place_, {patience_s_, true},
                             {kSshStart, id_, opener_.get(), isatty(STDERR_FILENO) ? STDERR_FILENO : -1, prompts}));
        if (prompts) setsid();
        dup2(STDIN_FILENO, STDERR_FILENO);
        return {};
    }

    // None if the job is over, or has never come.
    UniqueFd next_connection() {
        for (;;) {
            bool is_awaited = link_ || opener_;
            pollfd ready[] = {{listener_.get(), POLLIN, 0}, {link_ ? link_.get() : opener_.get(), POLLRDHUP, 0}};
            if (poll(ready, 2, is_awaited ? -1 : static_cast<int>(kLateJob.count())) == 0) return {};
            if (ready[0].revents) {
                UniqueFd connection(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
                if (connection && brings_a_frame(connection.get())) return connection;
            } else if (ready[1].revents) {
                if (link_) return {};
                opener_.reset();
            }
        }
    }

    // False when the job is over.
    bool carry(UniqueFd connection) {
        if (ssh_.stream() < 0) {
            auto rejoined = log_in_again();
            if (!rejoined) return rejoined.error().code != kSshNodeGone;
            // The supervisor has given this attempt up meanwhile, and makes another.
            if (has_hung_up(connection.get())) return true;
        }
        auto [home_ended, node_spoke] = pump({connection.get(), connection.get()}, {ssh_.stream(), ssh_.stream()});
        if (home_ended && (node_spoke || !link_)) return false;
        ssh_.end(0ms);
        if (link_ && !node_spoke) return true;
        // The supervisor keeps its end until it has rejoined or exited, which tells us how long to wait for it.
        shutdown(connection.get(), SHUT_WR);
        link_ = std::move(connection);
        return true;
    }

    Status log_in_again() {
        auto rejoined = ssh_.connect(place_, {patience_s_, false}, {kSshRejoin, id_, link_.get()});
        if (rejoined) return pause_ = kFirstRetryPause, Status();
        ssh_.end(0ms);
        if (rejoined.error().code != kSshNodeGone) has_hung_up(link_.get(), pause_);
        pause_ = std::min(pause_ * 2, kLongestRetryPause);
        return rejoined;
    }

    std::string place_, id_;
    unsigned patience_s_;
    UniqueFd opener_, listener_;
    UniqueFd link_;  // The job's last connection, which has broken.
    SshSession ssh_;
    milliseconds pause_ = kFirstRetryPause;
};

// It must hold none of the command's descriptors, or their readers would see the end later.
[[noreturn]] void become_tunnel(const std::string& place, const std::string& id, unsigned patience_s, int opener) {
    constexpr int kOpener = 3;
    ignore_signals();
    prctl(PR_SET_NAME, "omxsup-ssh");
    if (opener != kOpener) dup3(opener, kOpener, O_CLOEXEC);
    int null = open("/dev/null", O_RDWR);
    for (int standard : {STDIN_FILENO, STDOUT_FILENO}) dup2(null, standard);
    if (!isatty(STDERR_FILENO)) dup2(null, STDERR_FILENO);
    close_range(kOpener + 1, ~0U, 0);
    Tunnel(place, id, patience_s, UniqueFd(kOpener)).run();
    _exit(0);
}

struct Opening {
    size_t index = 0;
    UniqueFd tunnel;
};

// Forked twice, because the command must find no child that it has not made.
Result<std::string> begin_login(const std::string& place, unsigned patience_s, Opening& opening) {
    OMX_TRY(ssh_command(place, {}));
    uint64_t number = 0;
    if (getrandom(&number, sizeof number, 0) != sizeof number) return fail_errno("getrandom");
    auto [ours, theirs] = OMX_VALUE(make_socket_pair());
    auto id = fmt::format("{:0{}x}", number, kTunnelIdDigits);
    pid_t between = fork();
    if (between < 0) return fail_errno("can't make a process for ssh");
    if (between == 0 && fork() == 0) become_tunnel(place, id, patience_s, theirs.get());
    if (between == 0) _exit(0);
    waitpid(between, nullptr, 0);
    opening.tunnel = std::move(ours);
    return tunnel_address(id, place);
}

Status await_login(UniqueFd tunnel) {
    std::array<char, 8192> word{};
    auto got = read(tunnel.get(), word.data(), word.size());
    if (got <= 0) return fail("its tunnel has ended");
    if (word[0] != kLoggedIn) return fail(std::string(word.data() + 1, static_cast<size_t>(got - 1)));
    tunnel.release();  // The tunnel waits for its job as long as this is open.
    return {};
}

}  // namespace

std::vector<Result<std::string>> open_tunnels(const std::vector<std::string>& places, unsigned patience_s) {
    std::vector<Result<std::string>> addresses(places.begin(), places.end());
    std::deque<Opening> openings;
    auto finish_oldest = [&] {
        auto [index, tunnel] = std::move(openings.front());
        openings.pop_front();
        if (auto in = await_login(std::move(tunnel)); !in)
            addresses[index] = fail(fmt::format("can't start a node on {}: {}", places[index], in.error().what));
    };
    for (size_t i = 0; i < places.size(); i++) {
        if (!is_ssh_place(places[i])) continue;
        // Two prompts at once would get each other's answers.
        if (openings.size() >= (has_terminal() ? 1 : kLoginsAtOnce)) finish_oldest();
        Opening opening{.index = i};
        addresses[i] = begin_login(places[i], patience_s, opening);
        if (addresses[i]) openings.push_back(std::move(opening));
    }
    while (!openings.empty()) finish_oldest();
    return addresses;
}

}  // namespace omx

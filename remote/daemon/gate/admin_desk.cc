#include "remote/daemon/gate/admin_desk.h"

#include <poll.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>

#include "protocol/base/child_process.h"

namespace omx {

namespace {

bool send_whole_line(TlsChannel& channel, char kind, std::string_view text) {
    auto line = kind + std::string(text.substr(0, kMaxGateLineBytes - 2)) + '\n';
    for (size_t sent = 0; sent < line.size() || channel.holds_unsent();) {
        iovec piece{line.data() + sent, line.size() - sent};
        auto put = channel.holds_unsent() ? std::min<ssize_t>(channel.send_held(), 0) : channel.send(&piece, 1);
        if (put < 0 && put != -EAGAIN) return false;
        sent += static_cast<size_t>(std::max<ssize_t>(put, 0));
        if (channel.holds_unsent() || put < 0) await_events(channel.fd(), POLLOUT);
    }
    return true;
}

struct CommandStream : PipeEnds {
    char kind = 0;
    std::string pending;

    bool relay(TlsChannel& channel) {
        std::array<char, 4096> text{};
        auto got = read(reader.get(), text.data(), text.size());
        if (got <= 0) return reader.reset(), true;
        pending.append(text.data(), static_cast<size_t>(got));
        for (size_t end = 0; (end = pending.find('\n')) != std::string::npos; pending.erase(0, end + 1))
            if (!send_whole_line(channel, kind, std::string_view(pending).substr(0, end))) return false;
        return true;
    }
};

[[noreturn]] void become_admin_command(const AdminOrder& order, int output, int messages) {
    sigset_t none{};
    sigprocmask(SIG_SETMASK, &none, nullptr);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    dup2(output, STDOUT_FILENO);
    dup2(messages, STDERR_FILENO);
    constexpr std::array kOtherVerbs{AdminOrder::kLogs,       AdminOrder::kFollowLog, AdminOrder::kGuests,
                                     AdminOrder::kStop,       AdminOrder::kLeave,     AdminOrder::kForcedStop,
                                     AdminOrder::kForcedLeave};
    if (std::ranges::count(kOtherVerbs, order.verb))
        execl("/proc/self/exe", "omxsup", kOrderArgument, order.verb.c_str(), nullptr);
    else
        execl("/proc/self/exe", "omxsup", "ctl", order.verb.c_str(), order.json ? "--json" : nullptr, nullptr);
    _exit(1);
}

// The command dies with this process, and so ends when the caller hangs up.
bool serve_admin_order(TlsChannel& channel, const AdminOrder& order) {
    CommandStream output{make_pipe().value_or(PipeEnds()), kAdminOutput};
    CommandStream messages{make_pipe().value_or(PipeEnds()), kAdminMessage};
    if (!output.reader || !messages.reader || !send_whole_line(channel, kGateAccepts, "")) return false;
    pid_t command = fork();
    if (command < 0) return false;
    if (command == 0) become_admin_command(order, output.writer.get(), messages.writer.get());
    output.writer.reset(), messages.writer.reset();
    while (output.reader || messages.reader) {
        pollfd ready[] = {
            {output.reader.get(), POLLIN, 0}, {messages.reader.get(), POLLIN, 0}, {channel.fd(), POLLRDHUP, 0}};
        poll(ready, std::size(ready), -1);
        if (ready[2].revents || (ready[0].revents && !output.relay(channel)) ||
            (ready[1].revents && !messages.relay(channel)))
            return false;
    }
    return send_whole_line(channel, kAdminStatus, reap_child(command) == 0 ? "0" : "1");
}

}  // namespace

Status start_admin_order(TlsChannel& channel, const AdminOrder& order) {
    if (order.verb.empty() || !std::ranges::all_of(order.verb, [](char c) { return c >= 'a' && c <= 'z'; }))
        return fail("the order makes no sense");
    std::signal(SIGCHLD, SIG_IGN);  // The gate needs no child's status, and so never has to reap one.
    OMX_TRY(start_helper(nullptr, {channel.fd()}, [&] {
        std::signal(SIGCHLD, SIG_DFL);
        // The caller must learn that the keys are deleted, even if the node has exited first.
        if (order.verb == AdminOrder::kLeave || order.verb == AdminOrder::kForcedLeave) prctl(PR_SET_PDEATHSIG, 0);
        prepare_connection(channel.fd(), kPatienceSeconds);
        return serve_admin_order(channel, order) ? 0 : 1;
    }));
    return {};
}

}  // namespace omx

#include "remote/process/records/stop_signals.h"

#include <sys/signalfd.h>

#include <algorithm>

#include "remote/process/records/guest.h"

namespace omx {

sigset_t stop_signals() {
    sigset_t set;
    sigemptyset(&set);
    for (int signal : {SIGTERM, SIGINT, SIGHUP}) sigaddset(&set, signal);
    return set;
}

bool is_stop_signal(int signal) {
    auto set = stop_signals();
    return sigismember(&set, signal) == 1;
}

static bool is_from_node(const GuestProcess& guest, const siginfo_t& info) {
    bool is_from_process = info.si_code == SI_USER || info.si_code == SI_TKILL || info.si_code == SI_QUEUE;
    auto is_same = [&](auto& from_home) { return from_home.info.si_signo == info.si_signo; };
    return is_from_process && info.si_pid == 0 && std::ranges::none_of(guest.signals, is_same);
}

bool is_for_node_only(const GuestProcess& guest, const siginfo_t& info) {
    return (is_stop_signal(info.si_signo) || info.si_signo == SIGCONT) && is_from_node(guest, info);
}

// Home never sends SIGSTOP, and sends the other three only if they have a handler.
bool is_pause_by_node(const GuestProcess& guest, const siginfo_t& info) {
    const int signal = info.si_signo;
    const bool may_stop = signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU;
    return signal == SIGSTOP || (may_stop && !guest.handlers.contains(signal) && is_from_node(guest, info));
}

StopSignalWatch::StopSignalWatch(Loop& loop, Loop::Handler handler) : loop_(loop) {
    auto set = stop_signals();
    sigprocmask(SIG_BLOCK, &set, nullptr);
    signals_.reset(signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC));
    if (!signals_) return;
    loop_.watch_readable(signals_.get(), [this, handler = std::move(handler)] {
        signalfd_siginfo info{};
        while (read(signals_.get(), &info, sizeof info) == sizeof info) handler();
    });
}

StopSignalWatch::~StopSignalWatch() {
    if (signals_) loop_.unwatch_readable(signals_.get());
}

}  // namespace omx

// The signals that ask a node to stop. A service manager sends them to every process of the node, guests included, so
// each of these must take them as a request to send the job home.
#pragma once
#include <csignal>

#include "protocol/base/unique_fd.h"
#include "protocol/event/loop.h"

namespace omx {

struct GuestProcess;

// From the daemon to a session: end the worker and its guests now.
constexpr int kEndSession = SIGUSR1;

// SIGTERM, SIGINT and SIGHUP.
sigset_t stop_signals();
bool is_stop_signal(int signal);

// Whether a guest's signal is a stop signal, or the SIGCONT that systemd sends after it, from outside its pid
// namespace. Such a signal is withheld from the program, unless one from home may have merged with it.
bool is_for_node_only(const GuestProcess&, const siginfo_t&);

// Whether somebody on the node wants to pause the guest. The SIGCONT will reach only this copy of the process, so the
// signal must not travel with it.
bool is_pause_by_node(const GuestProcess&, const siginfo_t&);

// Blocks the stop signals for good, and calls the handler when one arrives.
class StopSignalWatch {
public:
    StopSignalWatch(Loop&, Loop::Handler);
    ~StopSignalWatch();
    StopSignalWatch(const StopSignalWatch&) = delete;
    StopSignalWatch& operator=(const StopSignalWatch&) = delete;

private:
    Loop& loop_;
    UniqueFd signals_;
};

}  // namespace omx

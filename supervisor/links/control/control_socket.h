// The sockets by which commands find supervisors. They are in the abstract namespace, so a supervisor that is killed
// leaves nothing behind, but any user can bind any name there. A name is therefore only a hint, and the kernel's
// credentials decide whom to believe.
//
// The name is omxsup/PID, and takes requests (control.h). If it is taken, the supervisor appends a dash and a random
// number to it.
#pragma once
#include <sys/types.h>

#include <optional>
#include <set>
#include <span>
#include <vector>

#include "protocol/base/types.h"
#include "protocol/base/unix_socket.h"

namespace omx {

// Those that are bound in this network namespace.
std::set<std::string> abstract_names(std::string_view prefix);

// A non-blocking socket with that name for this process.
Result<UniqueFd> bind_control_socket();

struct ControlName {
    std::string text;
    pid_t supervisor = 0;
};
// All that are bound in this network namespace, each once.
std::vector<ControlName> control_names();
// The supervisors that take requests, in ascending order.
std::vector<pid_t> find_supervisors();

struct ControlConnection {
    UniqueFd socket;
    uid_t user = 0;
};
// Connects to a socket that this very process listens on as its present user. Never waits: the error's code is EAGAIN
// if a socket of that name has a full backlog. If the usual name fails, it looks in `names`, or without any in
// control_names(). Whoever asks many passes them, because each name that another user binds would cost one listing.
Result<ControlConnection> connect_to_supervisor(pid_t supervisor, std::span<const ControlName> names = {});

struct ProcessUsers {
    uid_t real = 0, effective = 0;
};
// nullopt if there is no such process.
std::optional<ProcessUsers> users_of(HomePid pid);
// True for the caller's own user and for root.
bool is_trusted_user(uid_t user);
// Whether to believe what a supervisor of `user` says about a process. An untrusted user speaks only for its own.
bool may_speak_for(uid_t user, HomePid pid);

}  // namespace omx

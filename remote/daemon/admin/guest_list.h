// Who runs what on this node, from the daemon's records and /proc.
#pragma once
#include "policy/rules/node_rules.h"
#include "protocol/base/types.h"

namespace omx {

struct HostedJob {
    HomePid session;
    Visitor visitor;
    std::string command;
};

// Whether a child of a worker is a base, a snapshot, or the idle init of a container.
bool is_helper_of_worker(HomePid);
// By their pids on this machine.
std::vector<HomePid> guests_of(const HostedJob&);
GuestRow describe_guest(const HostedJob&, HomePid);

}  // namespace omx

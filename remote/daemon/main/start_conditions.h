// What a node's settings need from its machine. The node takes it at its start, and others can try it beforehand.
#pragma once
#include "protocol/base/unique_fd.h"
#include "remote/daemon/main/node.h"

namespace omx {

// Idle CPUs poll instead of halting while this descriptor is open.
Result<UniqueFd> hold_latency();
// Binds the calling thread to these CPUs, which sessions and guests inherit. An empty list changes nothing.
Status lend_only(const std::string& cpus);
Result<Address> permitted_address(const NodeOptions&, bool has_key);

struct UnusableSetting {
    std::string_view key;  // As in a policy file.
    Error error;
};
// The settings with which a node could not start here. It disturbs no node that runs, and ignores ports that are in
// use.
std::vector<UnusableSetting> unusable_settings(const NodeOptions&);

// Fails if a port that the settings name is in use by another process than `present_node`.
Status check_ports(const NodeOptions&, pid_t present_node);

}  // namespace omx

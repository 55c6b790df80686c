// What a process takes along when a command gives it a new supervisor: the options and descriptors of its job, and
// where it stood, so that a refused move can be undone.
//
// The command asks with a `library` frame on the control socket. The answer is a byte and a descriptor for each part of
// JobInheritance.
#pragma once
#include "supervisor/base/options/run_options.h"

namespace omx {

struct JobStanding {
    JobOptions options;
    bool trusts_other_users = false;
    std::string daemon;  // Empty: the process is not balanced.
    // Where its programs start if it is not balanced: on this node, on an embedded one, or else at home.
    std::string node;
    bool has_embedded_node = false;
    bool is_away = false;
    std::vector<CpuFeatures> cpu_suspects;  // As in CpuNeeds.
};

struct JobInheritance {
    JobStanding standing;
    UniqueFd messages, stats, trace, tie;

    // The descriptors in `job` are valid for as long as this lives. Options that the command was given stay in force.
    void pass_to(RunOptions& job) const;
};

// The process that a request is about, if it asks for an inheritance.
std::optional<HomePid> asks_for_inheritance(std::string_view request);
// The descriptors are those of JobInheritance in order, or -1. Never waits.
void send_inheritance(int socket, const JobStanding&, const std::array<int, 4>& descriptors);
// The supervisor does not have that process.
void send_no_inheritance(int socket);

// Empty if the supervisor does not tell. The error's code is ESRCH if the process has another supervisor by now.
Result<std::optional<JobInheritance>> ask_for_inheritance(pid_t supervisor, HomePid);

}  // namespace omx

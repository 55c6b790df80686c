// What has been said about one process, and done to it by its policy. It follows the process from supervisor to
// supervisor, and children inherit it.
#pragma once
#include "protocol/base/clocks.h"
#include "protocol/cluster/placement_rules.h"
#include "protocol/recovery/recover_mode.h"

namespace omx {

struct Steering {
    bool locked = false;
    Bound bound = Bound::unknown;
    uint64_t expected_bytes = 0;
    uint64_t confinement = 0;  // The fingerprint of the last one that it was put under.
    bool denies_paths = false, denies_network = false, denies_exec = false;
    std::array<char, 16> name{};  // As it was executed, since a program may rename itself. Empty: not read yet.
    OMX_FIELDS(locked, bound, expected_bytes, confinement, denies_paths, denies_network, denies_exec, name)
    // Remote memory does not suit it until then. It is not encoded, and has its own question.
    double with_sharers_until = 0;
    static constexpr std::string_view kAskAboutSharers = "sharers?";
    // Its programs see the cluster's CPUs. These are not encoded either, and pass only within a job.
    bool is_wide = false;
    bool has_chosen_cpus = false;  // It runs under taskset, which may have chosen all of home's CPUs.
    // As given by --recover, and how often it has been recovered. Like the above, they have a question of their own.
    RecoverMode recover = RecoverMode::unset;
    uint32_t recoveries = 0;
    static constexpr std::string_view kAskAboutRecovery = "recover?";

    // Programs have phases, so it is tried again after a while.
    void keep_with_sharers() { with_sharers_until = monotonic_seconds() + 300; }
    [[nodiscard]] bool stays_with_sharers() const { return monotonic_seconds() < with_sharers_until; }
    [[nodiscard]] Steering for_child() const {
        auto child = *this;
        child.expected_bytes = 0;
        child.recoveries = 0;
        return child;
    }
};

}  // namespace omx

// What a policy says about one program.
#pragma once
#include "policy/rules/policy.h"
#include "protocol/cluster/placement_rules.h"
#include "protocol/recovery/recover_mode.h"

namespace omx {

struct ProgramName {
    static constexpr size_t kMaxNameBytes = 15;
    std::string path;  // Of the executable, without links. Of a script it is the interpreter's.
    std::string name;  // By which it was executed, as far as the kernel keeps that.
};

struct Confinement {
    std::vector<std::string> paths;
    bool denies_network = false, denies_exec = false;

    // 0 if it denies nothing.
    [[nodiscard]] uint64_t fingerprint() const;
};

enum class WhenLost : uint8_t { cancel, exit, kill, job };
WhenLost when_lost_named(std::string_view word);

struct ProgramRules {
    PlacementRules placement;
    Confinement confinement;
    WhenLost when_lost = WhenLost::cancel;
    RecoverMode recover = RecoverMode::unset;
    bool forbids_checkpoints = false;           // The administrator's "off" cannot be overridden.
    std::optional<bool> is_wide;                // Empty: as its parent is.
    std::optional<bool> sizes_pool;             // Empty: as --wide's own list says.
    std::vector<const PolicySetting*> applied;  // They point into the policy.
};

// `uid` keeps users' budgets apart.
ProgramRules rules_for(const Policy&, const ProgramName&, uint32_t uid);

struct NodeName {
    std::string name, address;
};
bool matches_node(const Patterns&, const NodeName&);
bool allows_node(const PlacementRules&, const NodeName&);

// For processes that move together.
void merge_rules(PlacementRules& into, const PlacementRules&);

}  // namespace omx

// Where a process may be, as its policy, its job's options and its own hints say. Its supervisor tells the balancer.
#pragma once
#include "protocol/wire/codec.h"

namespace omx {

enum class Bound : uint8_t { unknown, cpu, io };

// Shell wildcards, of which one has to match.
using Patterns = std::vector<std::string>;

// All processes whose budgets have the same id share it.
struct AwayBudget {
    static constexpr uint64_t kNone = INT64_MAX;
    uint64_t id = 0;
    uint64_t processes = kNone, bytes = kNone;
};

struct PlacementRules {
    std::string stays;  // Why it may not leave home. Empty: it may.
    bool locked = false;
    Bound bound = Bound::unknown;
    float expected_bytes = 0;
    std::vector<Patterns> allowed;  // A node has to match each of these.
    Patterns denied, preferred;
    std::vector<AwayBudget> budgets;

    [[nodiscard]] bool names_nodes() const { return !allowed.empty() || !denied.empty() || !preferred.empty(); }
};

}  // namespace omx

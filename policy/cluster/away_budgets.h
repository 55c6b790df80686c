// Counts processes against the limits that their policies set on what is away.
#pragma once
#include <map>

#include "protocol/cluster/placement_rules.h"

namespace omx {

constexpr std::string_view kOverAwayBudget = "its policy allows no more processes or memory away";

class AwayBudgets {
public:
    struct Share {
        const PlacementRules* rules;
        double bytes;
    };
    // Of processes that move together.
    [[nodiscard]] bool fits(std::span<const Share>) const;
    // Counts them if they fit.
    bool take(std::span<const Share>);

private:
    struct Used {
        uint64_t processes = 0;
        double bytes = 0;
    };
    std::map<uint64_t, Used> used_;
};

}  // namespace omx

#include "policy/cluster/away_budgets.h"

namespace omx {

bool AwayBudgets::fits(std::span<const Share> shares) const { return AwayBudgets(*this).take(shares); }

bool AwayBudgets::take(std::span<const Share> shares) {
    std::map<uint64_t, Used> after;
    for (const auto& share : shares) {
        for (const auto& budget : share.rules->budgets) {
            auto& used = after.try_emplace(budget.id, used_[budget.id]).first->second;
            used = {used.processes + 1, used.bytes + share.bytes};
            if (used.processes > budget.processes || used.bytes > static_cast<double>(budget.bytes)) return false;
        }
    }
    for (const auto& [id, used] : after) used_[id] = used;
    return true;
}

}  // namespace omx

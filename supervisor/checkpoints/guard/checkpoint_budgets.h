// Keeps each process's checkpoints within a share of its CPU time (docs/internals/checkpoints.md#the-budget-of-time).
// An account lasts as long as its process. Times are seconds. It does no I/O.
#pragma once
#include <algorithm>
#include <set>
#include <unordered_map>

#include "protocol/base/types.h"

namespace omx {

class CheckpointBudgets {
public:
    static constexpr double kShare = 0.05;
    struct Balance {
        double earned = 0, spent = 0;
    };

    // `seconds` is all that the process has used, at home and on nodes.
    void note_cpu_time(HomePid pid, double seconds) {
        auto& earned = accounts_[pid].balance.earned;
        earned = std::max(earned, kShare * seconds);
    }
    // The process gets at once what it would have earned after its first seconds.
    void grant_advance(HomePid pid) {
        constexpr double kAdvanceCpuS = 4;
        note_cpu_time(pid, kAdvanceCpuS);
    }
    void note_fork(HomePid parent, HomePid child) {
        accounts_[parent].children.insert(child);
        accounts_[child] = {.parent = parent};
    }
    void forget(HomePid pid) {
        const auto gone = accounts_.extract(pid);
        const auto parent = gone ? accounts_.find(gone.mapped().parent) : accounts_.end();
        if (parent != accounts_.end()) parent->second.children.erase(pid);
    }

    [[nodiscard]] double credit(HomePid pid) const { return balance(pid).earned - balance(pid).spent; }
    // A shell that waits for its command earns nothing, nor does a tee beside it, but the job needs all three.
    [[nodiscard]] double credit_with_relatives(HomePid pid) const { return credit(richest_relative(pid)); }
    // Processes with the same one have the same relatives.
    [[nodiscard]] HomePid head_of_family(HomePid pid) const {
        const auto found = accounts_.find(pid);
        return found != accounts_.end() && accounts_.contains(found->second.parent) ? found->second.parent : pid;
    }
    void charge(HomePid pid, double cost) {
        accounts_[credit(pid) >= cost ? pid : richest_relative(pid)].balance.spent += cost;
    }

    // These pass an account to the process's next supervisor.
    [[nodiscard]] Balance balance(HomePid pid) const {
        const auto found = accounts_.find(pid);
        return found == accounts_.end() ? Balance() : found->second.balance;
    }
    void set_balance(HomePid pid, Balance balance) { accounts_[pid].balance = balance; }

private:
    struct Account {
        Balance balance;
        HomePid parent;
        std::set<HomePid> children;
    };
    [[nodiscard]] HomePid richest_relative(HomePid pid) const { return richest_from(head_of_family(pid)); }
    [[nodiscard]] HomePid richest_from(HomePid pid) const {
        const auto found = accounts_.find(pid);
        if (found == accounts_.end()) return pid;
        auto richest = pid;
        for (auto child : found->second.children)
            if (auto best = richest_from(child); credit(best) > credit(richest)) richest = best;
        return richest;
    }

    std::unordered_map<HomePid, Account> accounts_;
};

}  // namespace omx

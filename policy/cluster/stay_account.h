// What a guest has gained and lost by being away, in CPU seconds of home. docs/reference/cluster.md has the rule.
#pragma once
#include "policy/cluster/planner.h"
#include "protocol/cluster/daemon_messages.h"

namespace omx {

class StayAccount {
public:
    // A new program begins with credit, because the calls of its start-up say nothing about the rest of its run.
    static StayAccount of_new_program(float expected_s);
    // Nothing is known of its size, so it must not come home for its start-up and then grow there.
    static StayAccount of_added_worker();
    [[nodiscard]] StayAccount for_next_program() const;

    // The figures of one report, not smoothed.
    void note_usage(const ProcessUsage&, uint32_t threads, float seconds);
    void note_detail(const ProcessDetail&);
    // Values what has been noted by the loads of both machines.
    void settle(const Site& home, const Site& node);
    // Its waiting has turned out to cost nothing.
    void forgive_debt() { total_s_ -= std::min(balance_s_, 0.0F), balance_s_ = std::max(balance_s_, 0.0F); }

    // Its recent gains less its losses.
    [[nodiscard]] float balance_s() const { return balance_s_; }
    // The same over its whole stay.
    [[nodiscard]] float total_s() const { return total_s_; }
    // Whether it gets far less CPU time than its node's load allows.
    [[nodiscard]] bool is_starved() const;

private:
    struct Amounts {
        float seconds = 0, cpu_s = 0, runnable_s = 0, link_s = 0, traps = 0, calls = 0, bytes = 0;
        float thread_s = 0, childrens_calls = 0;
    };
    Amounts open_;
    float balance_s_ = 0, total_s_ = 0, starved_s_ = 0, last_interval_s_ = 0;
    float free_start_up_ = 0;  // The share of it that is left.
};

}  // namespace omx

// Gets a process to a node, whichever supervisor of its job has the link to that node, and passes processes that are
// at home back to where they belong. It owns the orders that are under way, and may call every component.
#pragma once
#include <map>

#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Either `proposal` or `command` is set.
struct MoveOrder {
    HomePid pid;
    NodeSpec node;          // An empty address is home.
    uint64_t proposal = 0;  // The balancer's number of the move.
    uint64_t command = 0;   // The client of the control socket, which asks the next supervisor for the move itself.
};

struct MoveOrdersDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Control& control_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    NodeSession& session_;
    MigrationRequests& requests_;
    Handovers& handovers_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    GroupRole& role_;
};

class MoveOrders : MoveOrdersDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(uint64_t client, const AskFrame&)> ask;
        std::function<void(const MoveOutcome&)> tell_balancer;
    };
    MoveOrders(const MoveOrdersDeps& deps, Hooks hooks)
        : MoveOrdersDeps(deps), hooks_(std::move(hooks)), next_look_(loop_, [] {}) {}

    void start(const MoveOrder&);
    // Only an order that has not begun to move its process ends. Returns whether there was one.
    // `command` says whose order it must be: 0 is the balancer, and none is anybody.
    bool call_off(HomePid, std::optional<uint64_t> command);
    // It goes to this supervisor's node. A new fork must still be at its first stop.
    void leave_at_once(Process&, bool is_new_fork);
    // The node of the process's order, or null.
    [[nodiscard]] const std::string* target_of(HomePid) const;
    // Whether it has an order that a new one would not replace: a command's, or one of the balancer that has begun.
    [[nodiscard]] bool has_firm_order(HomePid) const;
    void on_found(const NodeFound&);
    // `is_misdirected`: the supervisor that it was meant for has ended.
    void on_arrived(const Handover&, SupervisorId from, bool is_misdirected);
    // A command has asked for the move for which the process was handed over.
    void on_requested(HomePid);
    // In each turn of the loop. Returns true if the next turn must not wait.
    bool tend();

private:
    enum class Step : uint8_t { begin, relaying, finding, gathering, handing_over, moving };
    struct Running : MoveOrder {
        Step step = Step::begin;
        uint64_t request = 0;
        SupervisorId target = kLeader;
        Purpose purpose;
        bool has_asked_home = false, is_nodes_fault = false;
        double since = 0;
        std::optional<MovedFrame> outcome;  // Of the present step.
        [[nodiscard]] bool has_begun() const {
            return step != Step::begin && step != Step::finding && step != Step::gathering;
        }
    };
    struct Awaited {
        std::vector<HomePid> pids;
        SupervisorId from = kLeader;
        Purpose purpose;
        double until = 0;
    };
    bool advance(Running&);
    void begin(Running&, Process&);
    void find(Running&);
    void gather(Running&, Process&);
    void ask(Running&, Step, Wish, const std::string& place = {});
    void finish(const Running&, const MovedFrame&);
    void restore(Process&, const Purpose&);
    bool settle(HomePid, const Awaited&);
    void return_to_leader();

    Hooks hooks_;

    std::map<HomePid, Running> orders_;
    std::map<HomePid, Awaited> awaited_;
    std::map<HomePid, double> next_return_;  // Of balanced processes that are at home.
    bool has_news_ = false;
    Alarm next_look_;  // It only wakes the loop.
};

}  // namespace omx

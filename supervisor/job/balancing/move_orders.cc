#include "supervisor/job/balancing/move_orders.h"

#include "loader/image/hard_limits.h"
#include "loader/os/task_status.h"
#include "protocol/security/hex.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/checkpoints/families/migrants.h"
#include "supervisor/job/balancing/group_role.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/detach/handovers.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kOrderLook{500};

MovedFrame outcome_of(std::string error) {
    return {.step = error.empty() ? MovedFrame::Step::done : MovedFrame::Step::failed, .text = std::move(error)};
}

}  // namespace

void MoveOrders::start(const MoveOrder& order) {
    Running running;
    static_cast<MoveOrder&>(running) = order;
    running.since = monotonic_seconds();
    // A user's request comes before one of the balancer that has not begun.
    if (order.command) call_off(order.pid, 0);
    if (!orders_.try_emplace(order.pid, running).second) finish(running, outcome_of("it is moving already"));
    has_news_ = true;
}

bool MoveOrders::call_off(HomePid pid, std::optional<uint64_t> command) {
    auto order = orders_.find(pid);
    if (order == orders_.end() || (command && order->second.command != *command)) return false;
    if (order->second.has_begun()) return false;
    if (auto* p = table_.process(pid); p && p->state.is_remote() && order->second.has_asked_home)
        p->state.call_off_return();
    finish(orders_.extract(order).mapped(), outcome_of(Reason(Cause::called_off).text));
    return true;
}

const std::string* MoveOrders::target_of(HomePid pid) const {
    auto order = orders_.find(pid);
    return order == orders_.end() ? nullptr : &order->second.node.address;
}

bool MoveOrders::has_firm_order(HomePid pid) const {
    auto order = orders_.find(pid);
    return order != orders_.end() && (order->second.command || order->second.has_begun());
}

bool MoveOrders::tend() {
    has_news_ = false;
    for (auto at = orders_.begin(); at != orders_.end();) at = advance(at->second) ? orders_.erase(at) : std::next(at);
    std::erase_if(awaited_, [this](auto& each) { return settle(each.first, each.second); });
    if (!group_.is_leader() && group_.leader()) return_to_leader();
    if ((!awaited_.empty() || !next_return_.empty()) && !next_look_.is_set()) next_look_.ring_in(kOrderLook);
    return has_news_;
}

// Returns true if the order is over.
bool MoveOrders::advance(Running& order) {
    auto* p = table_.process(order.pid);
    if (auto outcome = std::exchange(order.outcome, std::nullopt)) {
        bool has_failed = outcome->step != MovedFrame::Step::done;
        // A process that cannot go straight passes through home, unless the node's limits are the reason.
        if (order.step == Step::relaying && has_failed && p && p->why.cause != Cause::hard_limit)
            return find(order), false;
        if (order.step == Step::handing_over && !has_failed) return true;
        if (p && order.command) restore(*p, order.purpose);
        return finish(order, *outcome), true;
    }
    if (order.has_begun()) return false;
    if (order.command && !control_.has(order.command)) return true;
    if (!p && TaskStatus(order.pid).has_ended()) return finish(order, outcome_of("it has ended")), true;
    if (!p) return finish(order, outcome_of(kNotInThisJob)), true;
    if (!order.command && !p->balanced) return finish(order, outcome_of("it has been pinned")), true;
    if (order.step == Step::begin) begin(order, *p);
    if (order.step == Step::gathering) gather(order, *p);
    has_news_ |= order.outcome.has_value();
    return false;
}

void MoveOrders::begin(Running& order, Process& p) {
    const auto& address = order.node.address;
    order.purpose = {.kind = order.command ? Purpose::Kind::await_request : Purpose::Kind::leave,
                     .proposal = order.proposal,
                     .was_away = p.state.is_remote(),
                     .was_wanted_home = p.state.is_wanted_home()};
    if (address.empty()) return ask(order, Step::moving, Wish::home);
    if (order.command) return find(order);
    if (session_.leads_to(address)) return ask(order, Step::moving, Wish::away);
    if (!p.state.is_remote()) return find(order);
    ask(order, Step::relaying, Wish::next_node, std::string(kNodeRequest) + to_hex(order.node));
}

void MoveOrders::find(Running& order) {
    order.step = Step::finding;
    order.node.allows_richer_cpus |= setup_.allows_richer_cpus;
    const auto* p = table_.process(order.pid);
    order.request = group_.find_node(order.node, p ? kind_of_migrant(*p) : Newcomer::migrant);
    has_news_ = true;
}

void MoveOrders::on_found(const NodeFound& found) {
    for (auto& [pid, order] : orders_) {
        if (order.step != Step::finding || order.request != found.request) continue;
        order.is_nodes_fault = found.is_nodes_fault;
        order.target = found.supervisor;
        if (found.error.empty())
            order.step = Step::gathering;
        else
            order.outcome = outcome_of(found.error);
    }
}

// Only a process that is wholly at home can be handed over.
void MoveOrders::gather(Running& order, Process& p) {
    if (p.state.is_remote() && !std::exchange(order.has_asked_home, true)) {
        p.state.call_off_return(false);
        return p.state.want_home(Cause::asked);
    }
    if (p.state.is_remote() && !p.state.is_wanted_home()) order.outcome = outcome_of(p.why.text);
    if (!p.is_in_its_own_code() || p.borrowed || incoming_.others_bring_shared_memory(p.pid)) return;
    if (order.target == group_.id()) {
        order.outcome = outcome_of("its supervisor has the link to that node already; try again");
        return;
    }
    if (!group_.rows()[order.target].has_remote_memory) p.steering.keep_with_sharers();
    auto pids = outgoing_.who_leaves_with(p.pid);
    std::ranges::iter_swap(pids.begin(), std::ranges::find(pids, p.pid));
    auto given = handovers_.give(pids, order.target, order.purpose, [this, pid = p.pid](const std::string& error) {
        auto& handed = orders_.at(pid);
        handed.outcome = outcome_of(error.empty() ? "" : "it can't leave: " + error);
        has_news_ = true;
        if (!error.empty() || !handed.command) return;
        role_.await_return(pid, handed.target);
        control_.refuse(handed.command, kChangesSupervisor);
    });
    order.step = Step::handing_over;
    if (!given) order.outcome = outcome_of("it can't leave: " + given.error().what);
}

// The balancer's moves take the same way as a user's.
void MoveOrders::ask(Running& order, Step step, Wish wish, const std::string& place) {
    order.step = step;
    auto client = control_.add_own_client([this, pid = order.pid](const MovedFrame& outcome) {
        if (auto asked = orders_.find(pid); asked != orders_.end()) asked->second.outcome = outcome;
        has_news_ = true;
    });
    hooks_.ask(client, {.wish = wish, .pid = order.pid, .place = place, .by_balancer = true});
}

void MoveOrders::finish(const Running& order, const MovedFrame& outcome) {
    bool has_moved = outcome.step == MovedFrame::Step::done;
    std::string error = has_moved ? "" : outcome.text.empty() ? "it failed" : outcome.text;
    if (order.command) control_.refuse(order.command, error);
    if (!order.proposal) return;
    hooks_.tell_balancer({.move = order.proposal,
                          .error = error,
                          .node_fault = order.is_nodes_fault,
                          .bytes = static_cast<float>(outcome.bytes),
                          .seconds = static_cast<float>(monotonic_seconds() - order.since)});
}

void MoveOrders::leave_at_once(Process& p, bool is_new_fork) {
    auto fits = check_limits(p.pid, setup_.node_limits);
    auto refusal = fits ? outgoing_.send_away(p, is_new_fork) : fits.error().what;
    if (!refusal.empty()) p.why = "it can't leave: " + refusal;
}

// A move that a command has asked for has been refused, and must change nothing.
void MoveOrders::restore(Process& p, const Purpose& before) {
    if (p.state.is_remote() || p.departure) return;
    p.state.set_goal(before.was_wanted_home ? Goal::home : Goal::none);
    if (before.was_away && !p.balanced) outgoing_.send_away(p);
}

void MoveOrders::on_arrived(const Handover& handover, SupervisorId from, bool is_misdirected) {
    constexpr double kCommandPatienceS = 10;
    const auto& purpose = handover.purpose;
    auto pid = handover.processes.front().pid;
    auto* p = table_.process(pid);
    role_.end_return(pid);
    if (purpose.proposal && (!p || is_misdirected))
        hooks_.tell_balancer({.move = purpose.proposal, .error = p ? "its next supervisor has ended" : "it has ended"});
    if (purpose.kind == Purpose::Kind::await_request) {
        auto& awaited = awaited_[pid] = {.from = from, .purpose = purpose};
        for (const auto& process : handover.processes) awaited.pids.push_back(process.pid);
        awaited.until = is_misdirected ? 0 : monotonic_seconds() + kCommandPatienceS;
    } else if (p && purpose.kind == Purpose::Kind::keep) {
        if (purpose.was_away || purpose.was_wanted_home) restore(*p, purpose);
    } else if (p && purpose.kind == Purpose::Kind::leave && !is_misdirected) {
        if (!purpose.proposal) return leave_at_once(*p, purpose.is_new_fork);
        auto& order = orders_[pid] = {};
        order.pid = pid, order.proposal = purpose.proposal, order.since = monotonic_seconds();
        ask(order, Step::moving, Wish::away);
    }
}

void MoveOrders::on_requested(HomePid pid) {
    if (auto awaited = awaited_.find(pid); awaited != awaited_.end()) awaited->second.until = 0;
}

// Returns true when the process has left, or is on its way back to its former supervisor.
bool MoveOrders::settle(HomePid pid, const Awaited& awaited) {
    auto* p = table_.process(pid);
    if (p && !p->state.is_remote()) {
        bool is_open = monotonic_seconds() < awaited.until || requests_.is_requested(pid, Wish::away);
        if (is_open || !p->is_in_its_own_code()) return false;
        auto back = awaited.purpose;
        back.kind = Purpose::Kind::keep;
        auto pids = awaited.pids;
        std::erase_if(pids, [this](HomePid each) { return !table_.process(each); });
        auto on_end = [this, pid, from = awaited.from](const std::string& error) {
            if (!error.empty()) group_.send(from, MoveSettled{pid});
        };
        if (awaited.from == group_.id())
            restore(*p, back);
        else if (handovers_.give(pids, awaited.from, back, on_end))
            return true;
    }
    group_.send(awaited.from, MoveSettled{pid});
    return true;
}

// Only the leader places forks, and knows which processes at home share memory. The balancer first hears from this
// supervisor that the process has come home.
void MoveOrders::return_to_leader() {
    constexpr double kReportedS = 1.5, kAfterFailureS = 30;
    auto is_at_home = [](const Process* p) { return p && p->balanced && p->is_in_its_own_code(); };
    std::erase_if(next_return_, [&](auto& each) { return !is_at_home(table_.process(each.first)); });
    if (detacher_.is_asked_to_end()) return next_return_.clear();
    for (const auto& [pid, p] : table_.processes()) {
        if (!is_at_home(p.get())) continue;
        double now = monotonic_seconds();
        auto& due = next_return_.try_emplace(pid, now + kReportedS).first->second;
        if (now < due || orders_.contains(pid) || awaited_.contains(pid) || !requests_.requests().empty()) continue;
        due = now + kAfterFailureS;
        std::ignore = handovers_.give({pid}, kLeader, {}, [](const std::string&) {});
    }
}

}  // namespace omx

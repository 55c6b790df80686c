#include "policy/cluster/balancer.h"
#include "policy/cluster/usher.h"

#include <algorithm>
#include <set>

#include "protocol/cluster/wrong_supervisor.h"

namespace omx {
namespace {

// Each move may open a link, and a node lets only so many connections wait.
constexpr size_t kMaxMovesAtOnce = 48;
constexpr double kWatchS = 1, kSettleS = 1.5;
constexpr double kAfterFailureS = 5, kAfterReturnS = 10, kAfterHandoverS = 0.5;
constexpr float kLeaseS = 30, kLeasePerCost = 20;

// Short commands look like more load than they are, because a shell and its child wait for the CPU together. The share
// that the computing processes really get shows the true load, once it has settled after the last departure.
void correct_home_load(Snapshot& snapshot, bool has_settled) {
    auto& home = snapshot.sites[kHomeSite];
    float demand = 0, cpu = 0;
    for (const auto& group : snapshot.groups) {
        if (group.workload.site != kHomeSite || group.usage.demand < 0.9F) continue;
        demand += group.usage.demand;
        cpu += group.usage.cpu;
    }
    if (cpu <= 0 || home.load < demand + 0.5F) return;
    home.load = std::min(home.load, std::max(demand, std::floor(home.cpus * demand / cpu + 0.25F)));
    for (auto& group : snapshot.groups) group.workload.resident |= !has_settled && group.workload.site == kHomeSite;
}

std::string base_name(const std::string& program) { return program.substr(program.rfind('/') + 1, kMaxNodeNameBytes); }

}  // namespace

Balancer::Balancer(NodeId self, std::string owner, Membership& membership, LoadLedger& ledger, Hooks hooks)
    : self_(self),
      owner_(std::move(owner)),
      membership_(membership),
      ledger_(ledger),
      hooks_(std::move(hooks)),
      view_(self, membership, ledger),
      moves_(self, ledger, hooks_.send),
      memory_(hooks_.measure_memory) {}

void Balancer::decide(double now) {
    expire_moves(now);
    moves_.repeat_unanswered();
    if (now >= next_watch_) watch_hosts(now);
    running_.observe(history_, running_.size() > 0 ? view_.sites(now, false) : std::vector<Site>(), now);
    service_.follow(running_.service(), now);
    if (running_.size() > 0 || queue_.has_waiting()) serve_tasks(now);
    auto home = ledger_.current();
    bool is_busy = is_overloaded({.cpus = static_cast<float>(home.cpus), .load = ledger_.lasting_load()}) ||
                   history_.has_traffic(now) ||
                   (history_.demand_at_home() > 0 && has_idle_faster_node(view_.sites(now, true)));
    memory_.follow_guests(ledger_.memory(), self_, now);
    memory_.update(history_, now);
    if (history_.all().empty() || (!is_busy && !has_away_ && !memory_.may_become_short()) || home.leaving) return;
    auto state = snapshot(now);
    std::erase_if(state.groups, [](auto& group) { return !group.held.empty(); });
    usher(state, now);
    std::erase_if(state.groups, [](auto& group) { return !group.unknown.empty() || group.members.front()->moving; });
    balance(state, now);
}

Snapshot Balancer::snapshot(double now) {
    auto state = take_snapshot(view_, moves_, memory_, history_, now);
    service_.apply(running_.service(), state.sites);
    running_.reserve_memory(state.sites, now);
    for (auto& [domain, outlook] : state.home_memory) outlook.growth = running_.unplanned_growth(0, outlook.growth);
    return state;
}

void Balancer::usher(Snapshot& snapshot, double now) {
    std::vector<Workload> workloads;
    workloads.reserve(snapshot.groups.size());
    for (const auto& group : snapshot.groups) {
        const auto& work = workloads.emplace_back(group.workload);
        // A node that may become short is asked at every tick.
        if (work.site != kHomeSite && snapshot.sites[work.site].memory.spare_in(INFINITY) < 0) next_watch_ = now;
    }
    for (const auto& move : plan_ushering(workloads, snapshot.sites, kMaxMovesAtOnce - moves_.all().size()))
        begin(move, snapshot, now);
}

void Balancer::balance(Snapshot& snapshot, double now) {
    // A node's load is too high while processes arrive, since both their claims and the work of arriving count.
    std::set<NodeId> filling;
    for (const auto& [number, move] : moves_.all()) filling.insert(move.target.node);
    if (!moves_.all().empty()) last_moving_ = now;
    correct_home_load(snapshot, now - last_moving_ > kSettleS);
    std::vector<Workload> workloads;
    for (auto& group : snapshot.groups) {
        group.workload.resident |= filling.contains(snapshot.sites[group.workload.site].id);
        workloads.push_back(group.workload);
    }
    for (const auto& move : plan_moves(workloads, snapshot.sites, kMaxMovesAtOnce - moves_.all().size()))
        begin(move, snapshot, now);
}

void Balancer::on_tasks(ClientId client, uint32_t user, const TaskNews& news, double now) {
    constexpr double kLeastPauseS = 0.01;
    std::vector<NodeId> barred;
    barred.reserve(news.barred.size());
    for (const auto& address : news.barred) barred.push_back(view_.node_at(address));
    for (auto pid : news.ended)
        if (auto* record = running_.is_of(client, pid) ? history_.find(pid) : nullptr) record->service = {};
    queue_.on_news(client, user, news, std::move(barred), now);
    // All waiting jobs tell of each change in home's memory.
    bool is_only_memory = news.ended.empty() && news.asleep.empty() && news.requests.empty();
    if (queue_.has_waiting() && (!is_only_memory || now - served_ >= kLeastPauseS)) serve_tasks(now);
}

void Balancer::serve_tasks(double now) {
    served_ = now;
    auto sites = view_.sites(now, false);
    sites[kHomeSite].keeps_processes |= ledger_.current().leaving || !places_tasks_;
    service_.apply(running_.service(), sites);
    for (auto& decision : queue_.serve(sites, now)) {
        auto target = decision.plan.target;
        if (target != kHomeSite) decision.verdict.node = membership_.peers()[target - 1].address.text();
        hooks_.answer(decision.job, decision.verdict);
        if (target != kHomeSite) note_placed(decision, sites[target].id, now);
    }
}

void Balancer::note_placed(const TaskQueue::Decision& decision, NodeId node, double now) {
    const auto& task = decision.request;
    probe_if_stale(node, now);
    auto* record =
        history_.add({.pid = task.pid, .started = task.started, .group = task.pid, .program = task.program}, now);
    if (!record) return;
    auto name = view_.name_of(node);
    // The gain is infinite if home has no memory for it.
    bool is_for_speed = std::isfinite(decision.plan.assessment.gain_s);
    std::string why(is_for_speed ? describe(MoveReason::placed) : "it has just started, and home has no memory for it");
    record->arrive(node, decision.verdict.node, MoveReason::placed, 0, now);
    record->account =
        task.is_wide && !task.is_known ? StayAccount::of_added_worker() : StayAccount::of_new_program(task.run.cpu_s);
    record->last_decision = {name, why, is_for_speed ? decision.plan.assessment.gain_s : 0, task.cost_s};
    record->decided = now;
    has_away_ = true;
    hooks_.log(fmt::format("moved process {} ({}) of {} from home to {}: {} (gain {:.1f} s, cost {:.2f} s)", task.pid,
                           base_name(task.program), owner_, name, why, record->last_decision.gain_s, task.cost_s));
    hooks_.event({task.pid, task.program, "home", name, why});
}

void Balancer::probe_if_stale(NodeId id, double now) {
    const auto* peer = membership_.find(id);
    if (!peer || now < probed_[id] + kWatchS * 0.8) return;
    probed_[id] = now;
    membership_.probe(peer->address, now);
}

// Gossip alone would tell too late that a node with our guests has become busy.
void Balancer::watch_hosts(double now) {
    next_watch_ = now + kWatchS * 0.9;
    history_.forget_ended(now);
    std::erase_if(probed_, [now](auto& each) { return each.second < now - kWatchS; });
    std::set<NodeId> hosts;
    for (const auto& [pid, record] : history_.all())
        if (record.client && record.is_away()) hosts.insert(record.node);
    has_away_ = !hosts.empty();
    for (auto id : hosts)
        if (const auto* peer = membership_.find(id)) membership_.probe(peer->address, now);
}

void Balancer::begin(const PlannedMove& plan, Snapshot& snapshot, double now) {
    const auto& group = snapshot.groups[plan.workload];
    const auto& sites = snapshot.sites;
    if (group.workload.site == kHomeSite && !snapshot.budgets.take(group.shares())) return;
    const auto &from = sites[group.workload.site], &to = sites[plan.target];
    const auto& [reason, gain_s, cost_s] = plan.assessment;
    auto& first = *group.members.front();
    std::string_view why = reason == MoveReason::recalled ? kOverAwayBudget : describe(reason);
    if (reason == MoveReason::does_io && first.account.is_starved()) why = "it got hardly any CPU time there";
    auto others = group.members.size() > 1 ? fmt::format(" and {} more", group.members.size() - 1) : "";
    auto name = [&](NodeId id) { return view_.name_of(id); };
    Claim claim{.demand = std::min(group.workload.demand, kMaxClaimDemand),
                .memory_mib = group.workload.memory_bytes / kMib,
                .growth_mib_s = group.workload.growth / kMib,
                .ignores_load = is_for_memory(reason),
                .shortage_in_s = plan.shortage_in_s,
                .lease_s = kLeaseS + kLeasePerCost * cost_s,
                .text = fmt::format("process {} ({}){} of {} from {} to {}: {} (gain {:.1f} s, cost {:.2f} s)",
                                    first.report.pid, base_name(first.report.program), others, owner_, name(from.id),
                                    name(to.id), why, gain_s, cost_s)
                            .substr(0, kMaxClaimTextBytes)};
    auto end_at = [&](NodeId id, bool arrives, float bound) {
        const auto* peer = membership_.find(id);
        claim.arrives = arrives;
        claim.bound = bound;
        return Move::End{id, peer ? peer->address : UdpAddress(), claim};
    };
    Move move{.source = end_at(from.id, false, plan.source_load - plan.source_slack),
              .target = end_at(to.id, true, plan.target_load + plan.target_slack),
              .reason = reason};
    for (auto* record : group.members) {
        move.pids.push_back(record->report.pid);
        record->moving = true;
        record->heading = plan.target == kHomeSite ? 0 : to.id;
        record->last_decision = {name(to.id), std::string(why), gain_s, cost_s};
        record->last_error.clear();
        record->decided = now;
    }
    last_moving_ = now;
    if (group.workload.site == kHomeSite) first.service = plan.service;
    auto number = moves_.begin(std::move(move), now);
    const auto& work = group.workload;
    float sign = work.site == kHomeSite ? -1 : 1;
    if (work.site == kHomeSite || plan.target == kHomeSite)
        memory_.begin_move(number, work.domain, sign * std::max(0.0F, work.memory_bytes - work.shared_bytes),
                           sign * work.growth);
}

void Balancer::on_verdict(NodeId from, const ClaimVerdict& verdict, double now) {
    if (!moves_.awaits(from, verdict.move)) return;
    if (!verdict.granted)
        return cancel(verdict.move, view_.name_of(from) + " declined, because its load or memory had changed", now);
    auto* move = moves_.on_granted(from, verdict.move, now);
    if (!move) return;
    // The verdict may have been the first datagram that describes the node.
    const auto* target = membership_.find(move->target.node);
    const auto* record = history_.find(move->pids.front());
    if (!record || !record->client) return cancel(verdict.move, "its supervisor has gone", now);
    if (auto why = target ? view_.why_unusable(*target, now, record->report.allows_richer_cpus) : ""; !why.empty())
        return cancel(verdict.move, why, now);
    auto address = move->target.node == self_ ? "" : move->target.address.text();
    hooks_.propose(record->client, {verdict.move, record->report.pid, address});
}

void Balancer::on_outcome(const MoveOutcome& outcome, double now) {
    bool moved = outcome.error.empty();
    auto move = moves_.finish(outcome.move, moved, now);
    if (!move) return;
    memory_.end_move(outcome.move, moved, now);
    bool went_home = move->target.node == self_;
    auto node = went_home ? move->source.node : move->target.node;
    const auto& text = move->target.claim.text;
    hooks_.log(moved ? "moved " + text : fmt::format("could not move {}: {}", text, outcome.error));
    if (moved) view_.note_transfer(node, outcome.bytes, outcome.seconds);
    if (outcome.node_fault) view_.bar(node, outcome.error, now);
    has_away_ |= moved && !went_home;
    float transfer_s = std::min(outcome.seconds, outcome.bytes / Site().bytes_per_s * 10);
    auto records = release(*move, outcome.error);
    // Both moves of the stay count against it.
    float total_s = records.empty() ? 0 : -2 * records.front()->last_decision.cost_s;
    for (const auto* record : records) total_s += record->account.total_s();
    for (auto* record : records) {
        hooks_.event({record->report.pid, record->report.program, view_.name_of(move->source.node),
                      view_.name_of(move->target.node), record->last_decision.reason, outcome.error});
        if (moved) {
            record->arrive(went_home ? 0 : node, went_home ? "" : move->target.address.text(), move->reason, transfer_s,
                           now);
            record->avoided = 0;
            if (is_for_memory(move->reason)) record->fled = move->source.node;
            if (move->reason == MoveReason::recalled)
                record->back_off(std::string(kOverAwayBudget), kAfterReturnS, now);
            if (move->reason != MoveReason::does_io) continue;
            record->close_account(total_s, now);
            if (auto kind = running_.kind_of(record->report.pid); kind && total_s < 0) queue_.note_loss(*kind, now);
        } else if (is_from_wrong_supervisor(outcome.error)) {
            // That is no setback, since its next supervisor is about to report it.
            record->resident_until = std::max(record->resident_until, now + kAfterHandoverS);
        } else if (!outcome.node_fault) {
            record->back_off("its last move failed: " + outcome.error, kAfterFailureS, now);
            record->avoided = went_home ? 0 : node;
        }
    }
}

void Balancer::on_report(ClientId client, const Report& report, double now) {
    for (auto [record, node] : history_.update(client, report, now)) {
        const auto* peer = membership_.find(node);
        auto reason = "it came home: " + record->report.reason;
        if (peer && !peer->load.leaving && peer->load.closure == Closure::open)
            record->back_off(reason, kAfterReturnS, now);
        // A recovery has an event of its own, which may arrive before or after this report.
        if (reason.contains(MoveEvent::kWasRestored)) continue;
        hooks_.log(fmt::format("process {} ({}) of {} came home from {}: {}", record->report.pid,
                               base_name(record->report.program), owner_, view_.name_of(node), record->report.reason));
        hooks_.event({record->report.pid, record->report.program, view_.name_of(node), "home", record->report.reason});
    }
}

void Balancer::on_details(ClientId client, const ReportDetails& details) {
    history_.note_details(client, details);
    service_.note_spent(details.link_bytes, details.cpu_s);
}

void Balancer::expire_moves(double now) {
    for (auto number : moves_.overdue(now)) {
        const auto& move = moves_.all().at(number);
        if (move.proposed) {
            on_outcome({.move = number, .error = "its supervisor did not answer in time"}, now);
            continue;
        }
        auto silent = move.target.granted ? move.source.node : move.target.node;
        if (!move.target.granted) view_.bar(silent, "it did not answer", now);
        cancel(number, view_.name_of(silent) + " did not answer", now);
    }
}

void Balancer::cancel(uint64_t number, const std::string& why, double now) {
    memory_.end_move(number, false, now);
    if (auto move = moves_.finish(number, false, now)) release(*move, why);
}

std::vector<ProcessRecord*> Balancer::release(const Move& move, const std::string& error) {
    std::vector<ProcessRecord*> records;
    for (auto pid : move.pids) {
        auto* record = history_.find(pid);
        if (!record || !std::exchange(record->moving, false)) continue;
        record->last_error = error;
        records.push_back(record);
    }
    return records;
}

DataTraffic Balancer::traffic_of(int32_t pid, double now) {
    DataTraffic traffic;
    if (const auto* record = history_.find(pid); record && now < record->data_until)
        for (const auto& [node, rate] : record->data) traffic.flows.push_back({pid, node, rate});
    return traffic;
}

Explanation Balancer::why(int32_t pid, double now) {
    if (auto reason = queue_.why_waiting(pid); !reason.empty())
        return {.known = true, .place = "home", .reason = reason};
    return explain(snapshot(now), view_, membership_, pid, now);
}

}  // namespace omx

#include "policy/cluster/member.h"

namespace omx {
namespace {

constexpr double kBusyTickS = 0.25, kIdleTickS = 1;
constexpr float kIdleLoad = 0.3F;

}  // namespace

ClusterMember::ClusterMember(Setup setup, Hooks hooks)
    : setup_(std::move(setup)),
      hooks_(std::move(hooks)),
      membership_(setup_.id, setup_.id, std::bind_front(&ClusterMember::send, this), hooks_.judge, setup_.max_peers),
      balancer_(setup_.id, setup_.user + "@" + setup_.description.name, membership_, ledger_,
                {std::bind_front(&ClusterMember::send, this), hooks_.propose, hooks_.log, hooks_.measure_memory,
                 hooks_.event, hooks_.answer}) {}

double ClusterMember::tick(NodeState measured, const MemoryStatus& for_guests, double now) {
    measured.outside = std::max(0.0F, measured.outside - balancer_.demand_at_home());
    measured.leaving = measured_.leaving;
    measured.closure = measured_.closure;
    measured.keeps_guests = measured_.keeps_guests;
    measured_ = measured;
    ledger_.record(measured, now);
    ledger_.record_memory(for_guests, now);
    membership_.tick(now);
    balancer_.decide(now);
    bool is_busy =
        ledger_.current().load > kIdleLoad || measured.guests > 0 || ledger_.has_claims() || balancer_.has_work();
    return is_busy ? kBusyTickS : kIdleTickS;
}

void ClusterMember::receive(const Datagram& datagram, const UdpAddress& from, double now) {
    membership_.receive(datagram, from, now);
    if (datagram.sender == setup_.id) return;
    if (const auto* claim = std::get_if<Claim>(&datagram.body)) {
        send(from, ClaimVerdict{claim->move, ledger_.grant(datagram.sender, *claim, now)});
    } else if (const auto* verdict = std::get_if<ClaimVerdict>(&datagram.body)) {
        balancer_.on_verdict(datagram.sender, *verdict, now);
    } else if (const auto* settlement = std::get_if<Settlement>(&datagram.body)) {
        auto settled = ledger_.settle(datagram.sender, *settlement, now);
        if (settled && settlement->moved) hooks_.log("moved " + settled->text);
    }
}

void ClusterMember::leave(double now) {
    measured_.leaving = true;
    ledger_.record(measured_, now);
    membership_.announce(now);
}

void ClusterMember::set_modes(NodeModes modes, Closure closure, double now) {
    balancer_.keep_at_home(modes.stay || modes.lstay);
    if (modes.quiet && closure == Closure::open) closure = Closure::quiet;
    is_quiet_ = modes.quiet;
    if (closure == measured_.closure && modes.stay == measured_.keeps_guests) return;
    measured_.closure = closure;
    measured_.keeps_guests = modes.stay;
    ledger_.record(measured_, now);
    membership_.announce(now);
}

NodeList ClusterMember::nodes(double now) const {
    NodeList list{balancer_.view().rows(now)};
    list.nodes.front().name = setup_.description.name;
    list.nodes.front().total_mib = setup_.description.total_mib;
    if (measured_.leaving) list.nodes.front().unusable = kNodeHasStopped;
    return list;
}

void ClusterMember::send(const UdpAddress& to, Datagram::Body body) {
    auto state = ledger_.current();
    // A quiet node still answers, so that it stays a member and can place its own processes.
    if (is_quiet_)
        state = {.speed = state.speed,
                 .cpus = state.cpus,
                 .leaving = state.leaving,
                 .closure = state.closure,
                 .keeps_guests = state.keeps_guests};
    hooks_.send(to, {setup_.id, state, setup_.description, std::move(body)});
}

}  // namespace omx

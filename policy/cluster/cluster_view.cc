#include "policy/cluster/cluster_view.h"

#include <algorithm>

namespace omx {
namespace {

constexpr float kUnknownRoundTripS = 300e-6F;

// Measured speeds vary by several percent. Machines that are this close count as equal.
float relative_speed(float speed, float homes) {
    constexpr float kSame = 1.2F;
    float ratio = speed / homes;
    return ratio < kSame && ratio * kSame > 1 ? 1 : ratio;
}

// A shell that starts short commands overlaps with them on the run queue. Such a fraction must not tip a decision.
float whole_threads(float load) { return load > 1 ? std::floor(load + 0.25F) : load; }

MemoryOutlook outlook_of(const NodeState& node) {
    return {static_cast<float>(node.free_mib) * kMib, static_cast<float>(node.reserve_mib) * kMib,
            static_cast<float>(node.growth_mib_s) * kMib, static_cast<float>(node.trend_s)};
}

}  // namespace

std::vector<Site> ClusterView::sites(double now, bool has_consent) const {
    auto home = ledger_.current();
    std::vector<Site> sites;
    sites.reserve(membership_.peers().size() + 1);
    sites.push_back({.id = self_,
                     .cpus = static_cast<float>(home.cpus),
                     .load = whole_threads(ledger_.lasting_load()),
                     .peak_load = ledger_.peak_load(),
                     .keeps_processes = keeps_at_home_});
    for (const auto& peer : membership_.peers()) {
        bool fits = peer.fits || (has_consent && peer.needs_consent);
        sites.push_back({.id = peer.id,
                         .cpus = static_cast<float>(peer.load.cpus),
                         .speed = relative_speed(peer.load.speed, home.speed),
                         .load = peer.load.load,
                         .outside = peer.load.outside,
                         .round_trip_s = peer.round_trip_s > 0 ? peer.round_trip_s : kUnknownRoundTripS,
                         .memory = outlook_of(peer.load),
                         .age_s = static_cast<float>(now - peer.measured),
                         .usable = fits && !peer.load.leaving && peer.load.closure == Closure::open &&
                                   membership_.is_fresh(peer, now),
                         .fit = peer.fit.get(),
                         .keeps_processes = peer.load.keeps_guests});
    }
    for (const auto& [id, experience] : experiences_) {
        auto index = site_of(id);
        if (!index) continue;
        sites[*index].bytes_per_s = experience.bytes_per_s;
        sites[*index].usable &= experience.barred_until <= now;
    }
    return sites;
}

std::optional<size_t> ClusterView::site_of(NodeId id) const {
    if (id == self_) return kHomeSite;
    const auto* peer = membership_.find(id);
    if (!peer) return std::nullopt;
    return static_cast<size_t>(peer - membership_.peers().data()) + 1;
}

NodeId ClusterView::node_at(const std::string& address) const {
    const auto& peers = membership_.peers();
    auto found = std::ranges::find_if(peers, [&](const Peer& peer) { return peer.address.text() == address; });
    return found == peers.end() ? 0 : found->id;
}

std::string ClusterView::name_of(NodeId id) const {
    const auto* peer = membership_.find(id);
    if (!peer) return id == self_ ? "home" : "a node that has gone";
    return peer->fit ? peer->fit->name : peer->address.text();
}

std::string ClusterView::why_unusable(const Peer& peer, double now, bool has_consent) const {
    if (peer.load.leaving) return kNodeHasStopped;
    if (!membership_.is_fresh(peer, now))
        return fmt::format("there is no news of it for {:.0f} s", now - peer.measured);
    if (peer.load.closure != Closure::open) return std::string(describe(peer.load.closure));
    if (!peer.fits && !(has_consent && peer.needs_consent)) return peer.fit->obstacle;
    auto found = experiences_.find(peer.id);
    if (found == experiences_.end() || found->second.barred_until <= now) return {};
    return fmt::format("{}; it is tried again in {:.0f} s", found->second.reason, found->second.barred_until - now);
}

bool ClusterView::is_listed(const Peer& peer, double now) const {
    constexpr double kListedS = 600;
    return membership_.is_fresh(peer, now) || (!peer.load.leaving && now - peer.measured < kListedS);
}

std::vector<NodeRow> ClusterView::rows(double now) const {
    auto home = ledger_.current();
    auto row_of = [&](const NodeState& node) {
        return NodeRow{.cpus = node.cpus,
                       .guests = node.guests,
                       .free_mib = node.free_mib,
                       .speed = node.speed / home.speed,
                       .load = node.load,
                       .outside = node.outside};
    };
    std::vector<NodeRow> rows{row_of(home)};
    rows.front().is_home = true;
    for (const auto& peer : membership_.peers()) {
        if (!is_listed(peer, now)) continue;
        auto& row = rows.emplace_back(row_of(peer.load));
        row.name = name_of(peer.id);
        row.address = peer.address.text();
        row.total_mib = peer.fit ? peer.fit->total_mib : 0;
        row.age_s = static_cast<float>(now - peer.measured);
        row.unusable = why_unusable(peer, now, false);
        row.needs_consent = peer.needs_consent && why_unusable(peer, now, true).empty();
    }
    return rows;
}

ClusterView::Experience& ClusterView::experience_with(NodeId id) {
    std::erase_if(experiences_, [&](auto& each) { return each.first != id && !membership_.find(each.first); });
    return experiences_[id];
}

void ClusterView::bar(NodeId id, std::string reason, double now) {
    constexpr double kFirstS = 5;
    constexpr int kMaxDoublings = 7;
    auto& experience = experience_with(id);
    if (experience.barred_until > now) return;  // The moves of one burst fail together, and count once.
    experience.barred_until = now + std::ldexp(kFirstS, std::min(experience.failures++, kMaxDoublings));
    experience.reason = std::move(reason);
}

void ClusterView::note_transfer(NodeId id, float bytes, float seconds) {
    constexpr float kTellsRate = 32 * kMib;  // Smaller moves take mostly their fixed time.
    auto& experience = experience_with(id);
    experience.failures = 0;
    if (bytes >= kTellsRate && seconds > 0) experience.bytes_per_s = (experience.bytes_per_s + bytes / seconds) / 2;
}

}  // namespace omx

#include "policy/cluster/membership.h"

#include <algorithm>

namespace omx {
namespace {

constexpr double kRoundS = 1;
// The mean age of an entry grows by one round for every kMaxGossipEntries peers. The limit grows five times as fast.
constexpr double kFreshS = 10, kFreshPerPeerS = 5 * kRoundS / kMaxGossipEntries;
constexpr double kForgetMemberS = 24 * 3600;
// A node with several addresses keeps the one that it was last heard from for this long.
constexpr double kKeepAddressS = 15;
constexpr uint64_t kRoundsPerRetry = 3;
constexpr size_t kIntroductionsPerRound = 8, kAnnouncements = 32, kMaxSeeds = 256;

uint64_t microseconds(double seconds) { return static_cast<uint64_t>(seconds * 1e6); }

// A loaded machine answers late, which says nothing about the link. So low samples count at once, high ones slowly.
void note_round_trip(Peer& peer, uint64_t sent_us, float signing_s, double now) {
    constexpr float kRise = 1.05F, kLeastS = 1e-6F, kMostS = 5, kLeastShare = 0.15F;
    if (sent_us > microseconds(now)) return;
    float sample = std::max(kLeastS, static_cast<float>(microseconds(now) - sent_us) / 1e6F);
    sample = std::max(sample - signing_s, sample * kLeastShare);
    if (sample < kMostS)
        peer.round_trip_s = peer.round_trip_s > 0 ? std::min(sample, peer.round_trip_s * kRise) : sample;
}

// A lone probe finds both daemons asleep and their caches cold, and takes several times as long as a guest's call. So
// the first estimate, and each that has risen much, is checked by a few probes in a row.
bool wants_next_probe(Peer& peer) {
    constexpr float kMuch = 1.5F;
    constexpr uint8_t kProbesInARow = 4;
    if (peer.probes_due == 0 && peer.round_trip_s > kMuch * peer.checked_round_trip_s)
        peer.probes_due = kProbesInARow + 1;
    if (peer.probes_due == 0) return false;
    peer.checked_round_trip_s = peer.round_trip_s;
    return --peer.probes_due > 0;
}

void note_fit(Peer& peer, NodeFit fit) {
    fit.address = peer.address.text();
    peer.needs_consent = fit.needs_consent;
    peer.fits = fit.obstacle.empty();
    peer.fit = std::make_unique<NodeFit>(std::move(fit));
}

}  // namespace

Membership::Membership(NodeId self, uint64_t seed, SendDatagram send, Judge judge, size_t max_peers)
    : self_(self), random_(seed), send_(std::move(send)), judge_(std::move(judge)), max_peers_(max_peers) {}

void Membership::add_seed(const UdpAddress& address) {
    if (seeds_.size() == kMaxSeeds || std::ranges::find(seeds_, address) != seeds_.end()) return;
    seeds_.push_back(address);
    next_seed_ = seeds_.size() - 1;
}

const Peer* Membership::find(NodeId id) const {
    auto found = by_id_.find(id);
    return found == by_id_.end() ? nullptr : &peers_[found->second];
}

bool Membership::is_fresh(const Peer& peer, double now) const {
    return now - peer.measured < kFreshS + kFreshPerPeerS * static_cast<double>(peers_.size());
}

std::vector<const Peer*> Membership::select(const std::function<bool(const Peer&)>& is_wanted) const {
    std::vector<const Peer*> selected;
    for (const auto& peer : peers_)
        if (is_wanted(peer)) selected.push_back(&peer);
    return selected;
}

void Membership::tick(double now) {
    constexpr double kTimerSlackS = 0.05;
    if (now + kTimerSlackS < next_round_) return;
    next_round_ = now + kRoundS;
    auto live = select([&](const Peer& peer) { return is_fresh(peer, now) && !peer.load.leaving; });
    if (live.empty()) {
        for (const auto& seed : seeds_) probe(seed, now);
    } else {
        gossip(live[random_() % live.size()]->address, now);
        introduce(now);
    }
    if (++rounds_ % kRoundsPerRetry == 0) retry_lost(now);
}

// There are no failure verdicts. Trying silent peers and seeds again is what heals a partition.
void Membership::retry_lost(double now) {
    for (size_t i = peers_.size(); i-- > 0;)
        if (now - peers_[i].measured > kForgetMemberS) remove(i);
    auto lost = select([&](const Peer& peer) { return !is_fresh(peer, now) || peer.load.leaving; });
    if (!lost.empty()) probe(lost[random_() % lost.size()]->address, now);
    if (seeds_.empty()) return;
    const auto& seed = seeds_[next_seed_++ % seeds_.size()];
    auto known = by_address_.find(seed);
    if (known == by_address_.end() || !is_fresh(*find(known->second), now)) probe(seed, now);
}

// Gossip carries no names or CPU features. A full table changes all the time, and is not worth asking about.
void Membership::introduce(double now) {
    if (peers_.size() >= max_peers_) return;
    auto strangers = select([&](const Peer& peer) {
        return (!peer.fit || peer.round_trip_s == 0) && is_fresh(peer, now) && !peer.load.leaving;
    });
    std::ranges::shuffle(strangers, random_);
    strangers.resize(std::min(strangers.size(), kIntroductionsPerRound));
    for (const auto* peer : strangers) probe(peer->address, now);
}

void Membership::announce(double now) {
    auto live = select([&](const Peer& peer) { return is_fresh(peer, now); });
    std::ranges::shuffle(live, random_);
    live.resize(std::min(live.size(), kAnnouncements));
    for (const auto* peer : live) probe(peer->address, now);
}

void Membership::probe(const UdpAddress& to, double now) { send_(to, GossipProbe{microseconds(now)}); }

void Membership::gossip(const UdpAddress& to, double now) { send_(to, Gossip{microseconds(now), freshest(now)}); }

std::vector<GossipEntry> Membership::freshest(double now) const {
    auto fresh = select([&](const Peer& peer) { return is_fresh(peer, now); });
    auto count = std::min(fresh.size(), kMaxGossipEntries);
    std::ranges::nth_element(fresh, fresh.begin() + static_cast<ptrdiff_t>(count), std::greater(), &Peer::measured);
    std::vector<GossipEntry> entries;
    for (const auto* peer : std::span(fresh).first(count)) {
        // Rounding up at each hop keeps an entry that goes in circles from staying young.
        auto age = static_cast<uint16_t>((now - peer->measured) / GossipEntry::kAgeUnitS + 1);
        entries.push_back({peer->id, peer->address, age, peer->load});
    }
    return entries;
}

void Membership::receive(const Datagram& datagram, const UdpAddress& from, double now) {
    if (datagram.sender == self_) {
        // The address is our own, so whoever gossip has placed there is our former self.
        std::erase(seeds_, from);
        if (auto former = by_address_.find(from); former != by_address_.end()) remove(by_id_.at(former->second));
        return;
    }
    bool is_new = !by_id_.contains(datagram.sender);
    auto* peer = update(datagram.sender, from, datagram.load, now, true);
    // A reload may have changed the limit.
    if (peer && (!peer->fit || peer->fit->job_bytes != static_cast<float>(datagram.description.job_mib) * kMib))
        note_fit(*peer, judge_(datagram.description));
    if (const auto* reply = std::get_if<GossipReply>(&datagram.body)) {
        if (peer) note_round_trip(*peer, reply->sent_us, signing_s_, now);
        if (peer && wants_next_probe(*peer)) probe(from, now);
        if (is_new && peers_.size() < kMaxGossipEntries) gossip(from, now);
        merge(reply->entries, from, now);
    } else if (const auto* told = std::get_if<Gossip>(&datagram.body)) {
        // A sender that knows fewer nodes than we do has just joined, and gets our entries in return.
        auto entries = told->entries.size() < kMaxGossipEntries ? freshest(now) : std::vector<GossipEntry>();
        if (entries.size() <= told->entries.size()) entries.clear();
        send_(from, GossipReply{told->sent_us, std::move(entries)});
        merge(told->entries, from, now);
    } else if (const auto* question = std::get_if<GossipProbe>(&datagram.body)) {
        send_(from, GossipReply{question->sent_us, {}});
    }
}

void Membership::merge(const std::vector<GossipEntry>& entries, const UdpAddress& from, double now) {
    for (const auto& entry : entries) {
        auto address = entry.address;
        if (address.is_loopback() && !from.is_loopback()) address.ip = from.ip;  // It is on the sender's machine.
        if (entry.id != self_) update(entry.id, address, entry.load, now - entry.age * GossipEntry::kAgeUnitS, false);
    }
}

// Returns null if what is known already is newer.
Peer* Membership::update(NodeId id, const UdpAddress& address, const NodeState& load, double measured, bool is_direct) {
    const auto* known = find(id);
    if (known && !is_direct && measured <= known->measured) return nullptr;
    bool takes_address = !known || (known->address != address && measured - known->contacted > kKeepAddressS);
    if (auto former = takes_address ? by_address_.find(address) : by_address_.end(); former != by_address_.end()) {
        // A daemon that restarts has a new id, and replaces its former self.
        if (!is_direct && find(former->second)->measured >= measured) return nullptr;
        remove(by_id_.at(former->second));
    }
    if (!known && peers_.size() >= max_peers_) {
        auto oldest = std::ranges::min_element(peers_, {}, &Peer::measured);
        if (oldest->measured >= measured) return nullptr;
        remove(static_cast<size_t>(oldest - peers_.begin()));
    }
    auto [place, is_new] = by_id_.try_emplace(id, peers_.size());
    auto& peer = is_new ? peers_.emplace_back(Peer{.id = id}) : peers_[place->second];
    if (takes_address) {
        by_address_.erase(peer.address);
        by_address_[address] = id;
        peer.address = address;
    }
    peer.load = load;
    peer.measured = measured;
    if (is_direct && peer.address == address) peer.contacted = measured;
    return &peer;
}

void Membership::remove(size_t index) {
    by_id_[peers_.back().id] = index;
    std::swap(peers_[index], peers_.back());
    by_id_.erase(peers_.back().id);
    by_address_.erase(peers_.back().address);
    peers_.pop_back();
}

}  // namespace omx

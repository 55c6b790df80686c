#include "protocol/security/gossip_seal.h"

#include <algorithm>
#include <random>

namespace omx {

namespace {

constexpr uint32_t kSealMagic = 0x53584d4f;  // "OMXS"
constexpr uint16_t kVersion = 1;
constexpr std::string_view kCertifies = "gossip key 1", kSeals = "datagram 1";
constexpr size_t kRevocationsInOne = 10;
constexpr double kRevocationsEveryS = 5;

uint64_t new_run() {
    std::random_device random;
    return std::uniform_int_distribution<uint64_t>(1)(random);
}

}  // namespace

GossipCredential GossipCredential::make(const MemberIdentity& member, const PublicKey& gossip_key) {
    return {member.admission, gossip_key, member.key.sign(kCertifies, to_bytes(gossip_key))};
}

bool GossipCredential::is_from(const PublicKey& cluster) const {
    return admission.is_from(cluster) && is_signed_by(admission.member, kCertifies, to_bytes(key), signature);
}

// A signature over all of it follows. Clocks play no part: `to_run` defeats a replay to another daemon or to a later
// run of the same one, and `counter` defeats one to the same run.
struct GossipSeal::Envelope {
    uint32_t magic = kSealMagic;
    uint16_t version = kVersion;
    GossipCredential credential;
    uint64_t from_run = 0, to_run = 0, counter = 0, revocations_digest = 0;
    UdpAddress to;  // As the sender knows it. A machine with several addresses may answer from another.
    Kind kind = Kind::payload;
    Bytes payload;
    OMX_FIELDS(magic, version, credential, from_run, to_run, counter, revocations_digest, to, kind, payload)
};

GossipSeal::GossipSeal(SigningKey key, GossipCredential credential, const PublicKey& cluster, Hooks hooks)
    : key_(std::move(key)),
      credential_(std::move(credential)),
      cluster_(cluster),
      hooks_(std::move(hooks)),
      run_(new_run()) {}

bool GossipSeal::Budget::spend(double per_second, double now) {
    checks = std::min(per_second, checks + (now - std::exchange(at, now)) * per_second);
    if (checks < 1) return false;
    return checks--, true;
}

void GossipSeal::seal(const UdpAddress& to, uint64_t run, Kind kind, View payload) {
    auto bytes = to_bytes(Envelope{.credential = credential_,
                                   .from_run = run_,
                                   .to_run = run,
                                   .counter = ++counter_,
                                   .revocations_digest = revocations_digest_,
                                   .to = to,
                                   .kind = kind,
                                   .payload = Bytes(payload.begin(), payload.end())});
    Writer(bytes).put(key_.sign(kSeals, bytes));
    hooks_.send(to, bytes);
}

void GossipSeal::send(const UdpAddress& to, View payload) {
    if (const auto* own = revocation_of(credential_); own && own->is_from(cluster_)) return;
    if (routes_.size() >= kMaxPeers) routes_.clear();
    auto& route = routes_[to];
    route.last.assign(payload.begin(), payload.end());
    seal(to, route.run, Kind::payload, payload);
}

const Revocation* GossipSeal::revocation_of(const GossipCredential& credential) const {
    auto found = std::ranges::find(revocations_, credential.admission.member, &Revocation::member);
    return found == revocations_.end() ? nullptr : &*found;
}

std::optional<GossipSeal::Envelope> GossipSeal::verify(View bytes, double now) {
    if (bytes.size() <= sizeof(Signature) || bytes.size() > kMaxBytes) return std::nullopt;
    auto signed_part = bytes.first(bytes.size() - sizeof(Signature));
    auto envelope = from_bytes<Envelope>(signed_part);
    if (!envelope || envelope->magic != kSealMagic || envelope->version != kVersion) return std::nullopt;
    const auto& credential = envelope->credential;
    if (credential.key == credential_.key) return std::nullopt;
    auto sender = senders_.find(credential.key);
    bool is_known = sender != senders_.end() && sender->second.credential == to_bytes(credential);
    bool is_affordable = revocation_of(credential) ? removed_.spend(kRemovedPerSecond, now)
                         : is_known                ? known_.spend(kKnownPerSecond, now)
                                                   : unknown_.spend(kUnknownPerSecond, now);
    if (!is_affordable) return std::nullopt;
    if (!is_known && !credential.is_from(cluster_)) return std::nullopt;
    if (!is_signed_by(credential.key, kSeals, signed_part, Reader(bytes.last(sizeof(Signature))).get<Signature>()))
        return std::nullopt;
    return envelope;
}

std::optional<GossipSeal::Opened> GossipSeal::open_beacon(View bytes, double now) {
    auto envelope = verify(bytes, now);
    if (!envelope || envelope->kind != Kind::payload || revocation_of(envelope->credential)) return std::nullopt;
    return Opened{std::move(envelope->payload), envelope->credential.admission.role};
}

std::optional<GossipSeal::Opened> GossipSeal::open(View bytes, const UdpAddress& from, double now) {
    auto envelope = verify(bytes, now);
    if (!envelope) return std::nullopt;
    if (const auto* revocation = revocation_of(envelope->credential)) {
        if (envelope->kind == Kind::payload)
            seal(from, envelope->from_run, Kind::revocations, to_bytes(std::vector{*revocation}));
        return std::nullopt;
    }
    // Forgotten counters would let replays in, so forgetting them begins a new run.
    if (senders_.size() >= kMaxPeers) senders_.clear(), run_ = new_run();
    if (envelope->to_run != run_) {
        if (envelope->kind == Kind::payload) seal(from, envelope->from_run, Kind::introduction, to_bytes(envelope->to));
        return std::nullopt;
    }
    const auto& credential = envelope->credential;
    auto [known, is_new] = senders_.try_emplace(credential.key, Sender{.credential = to_bytes(credential)});
    auto& sender = known->second;
    if (envelope->counter <= sender.counter) return std::nullopt;
    sender.counter = envelope->counter;
    if (routes_.size() >= kMaxPeers) routes_.clear();
    routes_[from].run = envelope->from_run;
    if (std::exchange(sender.address, from) != from || is_new) hooks_.met(credential.admission, from);
    if (envelope->kind == Kind::introduction) on_introduction(*envelope);
    if (envelope->kind == Kind::revocations) on_revocations(*envelope);
    if (envelope->revocations_digest != revocations_digest_ && now - sender.revocations_sent >= kRevocationsEveryS)
        sender.revocations_sent = now, send_revocations(from, envelope->from_run);
    if (envelope->kind != Kind::payload) return std::nullopt;
    return Opened{std::move(envelope->payload), credential.admission.role};
}

void GossipSeal::on_introduction(const Envelope& envelope) {
    auto asked = from_bytes<UdpAddress>(envelope.payload);
    auto route = asked ? routes_.find(*asked) : routes_.end();
    if (route == routes_.end()) return;
    route->second.run = envelope.from_run;
    if (auto last = std::exchange(route->second.last, {}); !last.empty())
        seal(route->first, envelope.from_run, Kind::payload, last);
}

void GossipSeal::on_revocations(const Envelope& envelope) {
    auto news = from_bytes<std::vector<Revocation>>(envelope.payload).value_or(std::vector<Revocation>());
    std::erase_if(news, [&](auto& each) { return is_revoked(revocations_, each.member) || !each.is_from(cluster_); });
    if (news.empty()) return;
    add_revocations(news);
    hooks_.learned(news);
}

void GossipSeal::send_revocations(const UdpAddress& to, uint64_t run) {
    for (std::span rest(revocations_); !rest.empty();) {
        auto some = rest.first(std::min(rest.size(), kRevocationsInOne));
        seal(to, run, Kind::revocations, to_bytes(std::vector(some.begin(), some.end())));
        rest = rest.subspan(some.size());
    }
}

void GossipSeal::add_revocations(std::span<const Revocation> revocations) {
    for (const auto& revocation : revocations) {
        if (is_revoked(revocations_, revocation.member)) continue;
        revocations_.push_back(revocation);
        revocations_digest_ ^= Reader(std::as_bytes(std::span(revocation.signature))).get<uint64_t>();
    }
}

}  // namespace omx

#include "protocol/cluster/datagram.h"

#include <algorithm>

namespace omx {
namespace {

constexpr uint32_t kMagic = 0x47584d4f;  // "OMXG"

bool is_plausible(const NodeState& node) {
    constexpr float kMaxLoad = 1e7F, kMinSpeed = 1e-3F, kMaxSpeed = 1e3F;
    return node.cpus > 0 && node.load <= kMaxLoad && node.outside <= kMaxLoad && node.speed >= kMinSpeed &&
           node.speed <= kMaxSpeed;
}

bool is_plausible(const std::vector<GossipEntry>& entries) {
    return entries.size() <= kMaxGossipEntries && std::ranges::all_of(entries, [](const GossipEntry& entry) {
               return entry.id != 0 && entry.address.is_unicast() && is_plausible(entry.load);
           });
}

bool is_plausible(const Datagram::Body& body) {
    if (const auto* gossip = std::get_if<Gossip>(&body)) return is_plausible(gossip->entries);
    if (const auto* reply = std::get_if<GossipReply>(&body)) return is_plausible(reply->entries);
    if (const auto* note = std::get_if<VersionNote>(&body)) return note->version.size() <= kMaxVersionBytes;
    const auto* claim = std::get_if<Claim>(&body);
    return !claim || (claim->text.size() <= kMaxClaimTextBytes && claim->demand <= kMaxClaimDemand);
}

}  // namespace

Bytes Datagram::encode(Padding padding) const {
    Bytes bytes;
    Writer out(bytes);
    out.put(kMagic);
    out.put(kGossipVersion);
    codec::put(out, *this);
    if (padding == Padding::of_gossip && std::holds_alternative<Gossip>(body) && bytes.size() < kMaxDatagramBytes)
        bytes.resize(kMaxDatagramBytes);
    return bytes;
}

std::optional<Datagram> Datagram::decode(View bytes, Padding padding) {
    Reader in(bytes);
    if (bytes.size() > kMaxDatagramBytes || in.get<uint32_t>() != kMagic || in.get<uint16_t>() != kGossipVersion)
        return std::nullopt;
    Datagram datagram;
    codec::get(in, datagram);
    bool is_padded = padding == Padding::of_gossip && std::holds_alternative<Gossip>(datagram.body);
    bool is_whole = is_padded ? in.ok() && bytes.size() == kMaxDatagramBytes : in.finished();
    const auto& description = datagram.description;
    if (!is_whole || datagram.sender == 0 || !is_plausible(datagram.load) || !is_plausible(datagram.body) ||
        description.name.size() > kMaxNodeNameBytes)
        return std::nullopt;
    return datagram;
}

}  // namespace omx

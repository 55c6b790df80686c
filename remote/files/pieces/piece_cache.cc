#include "remote/files/pieces/piece_cache.h"

namespace omx {

using namespace pieces;

void PieceCache::remove_client(ClientId id) {
    auto client = clients_.extract(id);
    if (!client) return;
    for (auto& [key, claim] : claims_)
        std::erase_if(claim.waiters, [id](auto& waiter) { return waiter.asker.client == id; });
    for (const auto& [request, piece] : client.mapped().fetches) pass_on({piece, client.mapped().owner}, {id, request});
}

bool PieceCache::on_frame(ClientId id, View body) {
    size_t messages = 0;  // A request may have an answer and a successor in one frame.
    return codec::for_each<ToCache>(body, [&]<class Message>(const Message& message) {
        if (++messages > 2 * kMaxRequests) return false;
        return clients_.at(id).is_peer == std::is_same_v<Message, PullPiece> && take(id, message);
    });
}

bool PieceCache::take(ClientId id, const FindPiece& find) { return admit(find.piece, {.asker = {id, find.request}}); }

bool PieceCache::take(ClientId id, const PullPiece& pull) { return admit(pull.piece, {{id, pull.request}, pull}); }

bool PieceCache::admit(const PieceId& piece, const Waiter& waiter) {
    const auto& client = clients_.at(waiter.asker.client);
    if (!piece.is_valid() || client.fetches.size() + client.waits >= kMaxRequests) return false;
    serve({piece, client.owner}, waiter);
    return true;
}

void PieceCache::serve(const OwnedPiece& key, const Waiter& waiter) {
    if (store_.get(key, found_)) return answer(waiter, found_);
    auto [id, request] = waiter.asker;
    auto& client = clients_.at(id);
    auto claim = claims_.find(key);
    if (claim != claims_.end() && (!waiter.pull || claim->second.referred_at < waiter.pull->time)) {
        client.waits++;
        return claim->second.waiters.push_back(waiter);
    }
    if (!waiter.pull && client.fetches.emplace(request, key.piece).second && client.silent_ticks < kTicksOfPatience)
        claims_[key] = {.fetcher = waiter.asker};
    hooks_.send(id, PieceMiss{request, true});
}

// The digest proves that home has referred the peer to this very piece.
void PieceCache::answer(const Waiter& waiter, View data) const {
    auto [id, request] = waiter.asker;
    if (waiter.pull && waiter.pull->digest != digest_of_piece(data)) return hooks_.send(id, PieceMiss{request});
    hooks_.send(id, PieceData{.request = request, .data = data});
}

bool PieceCache::take(ClientId id, const PieceData& fetched) {
    auto& client = clients_.at(id);
    auto fetch = client.fetches.extract(fetched.request);
    if (!fetch) return false;
    client.silent_ticks = 0;
    const OwnedPiece key{fetch.mapped(), client.owner};
    if (fetched.error || !fetched.is_current || fetched.data.size() != key.piece.bytes()) {
        pass_on(key, {id, fetched.request});
        return true;
    }
    store_.put(key, fetched.data);
    if (auto claim = claims_.extract(key))
        for (const auto& waiter : take_waiters(claim.mapped())) answer(waiter, fetched.data);
    return true;
}

bool PieceCache::take(ClientId id, const Referral& referral) {
    const auto& client = clients_.at(id);
    auto fetch = client.fetches.find(referral.request);
    if (fetch == client.fetches.end() || referral.sources.size() > kMaxSources) return false;
    const OwnedPiece key{fetch->second, client.owner};
    const Asker fetcher{id, referral.request};
    if (auto claim = claims_.find(key); claim != claims_.end() && claim->second.fetcher == fetcher) {
        claim->second.referred_at = referral.time;
        for (const auto& waiter : take_waiters(claim->second)) serve(key, waiter);
    }
    hooks_.pull(key.owner, key.piece, referral,
                std::bind_front(&PieceCache::on_pulled, this, fetcher, referral.digest));
    return true;
}

void PieceCache::on_pulled(Asker fetcher, const PieceDigest& digest, View data) {
    if (!clients_.contains(fetcher.client)) return;
    if (data.empty() || digest_of_piece(data) != digest) return hooks_.send(fetcher.client, PieceMiss{fetcher.request});
    const PieceData pulled{.request = fetcher.request, .data = data};
    if (take(fetcher.client, pulled)) hooks_.send(fetcher.client, pulled);
}

std::vector<PieceCache::Waiter> PieceCache::take_waiters(Claim& claim) {
    for (const auto& waiter : claim.waiters) clients_.at(waiter.asker.client).waits--;
    return std::exchange(claim.waiters, {});
}

// The first worker that waits becomes the fetcher.
void PieceCache::pass_on(const OwnedPiece& key, Asker fetcher) {
    auto claim = claims_.find(key);
    if (claim == claims_.end() || claim->second.fetcher != fetcher) return;
    auto waiters = take_waiters(claim->second);
    claims_.erase(claim);
    for (const auto& waiter : waiters) serve(key, waiter);
}

bool PieceCache::tick() {
    for (auto& [id, client] : clients_) {
        if (client.fetches.empty() || client.silent_ticks == kTicksOfPatience) continue;
        if (++client.silent_ticks < kTicksOfPatience) continue;
        for (const auto& [request, piece] : client.fetches) pass_on({piece, client.owner}, {id, request});
    }
    return !claims_.empty();
}

}  // namespace omx

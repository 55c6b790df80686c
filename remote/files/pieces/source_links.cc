#include "remote/files/pieces/source_links.h"

namespace omx {

using namespace pieces;

void SourceLinks::pull(const std::string& owner, const PieceId& piece, const Referral& referral,
                       PieceCache::OnPulled done) {
    for (const auto& named : referral.sources) {
        auto* source = usable(owner, named);
        if (!source) continue;
        if (source->pulls.empty() && source->peer->link()) source->silent_ticks = 0;
        source->pulls[++last_request_] = std::move(done);
        return codec::append<ToCache>(source->unsent, PullPiece{last_request_, piece, referral.digest, referral.time});
    }
    done({});
}

SourceLinks::Source* SourceLinks::usable(const std::string& owner, const PieceSource& named) {
    const std::tuple key(owner, named.address, named.ticket.id);
    const bool is_new = !sources_.contains(key);
    if (is_new && sources_.size() >= kMaxLinks) return nullptr;
    auto& source = sources_[key];
    if (is_new)
        source.peer = connect_({named.address, kPieceCacheSession}, named.ticket,
                               {.on_open = [this] { awaits_new_links_ = true; },
                                .on_frame = [&source](const Frame& frame) { on_frame(source, frame); },
                                .on_end = [&source](const Error&) { close(source); }});
    if (!source.peer || source.pulls.size() >= kMaxRequests) return nullptr;
    return source.peer->link() || (awaits_new_links_ && source.silent_ticks < kTicksToOpen) ? &source : nullptr;
}

void SourceLinks::flush() {
    for (auto& [key, source] : sources_)
        if (auto* link = source.unsent.empty() ? nullptr : source.peer->link())
            link->send(FrameType::pieces, 0, View(std::exchange(source.unsent, {})));
}

void SourceLinks::on_frame(Source& source, const Frame& frame) {
    auto finish = [&source](uint64_t request, View data) {
        auto pull = source.pulls.extract(request);
        if (!pull) return false;
        source.silent_ticks = 0;
        pull.mapped()(data);
        return true;
    };
    auto take = [&]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, PieceData>) return finish(message.request, message.data);
        if constexpr (std::is_same_v<Message, PieceMiss>) return finish(message.request, {});
        return false;
    };
    if (frame.type != FrameType::pieces || !codec::for_each<FromCache>(frame.body, take)) close(source);
}

void SourceLinks::abandon_pulls(Source& source) {
    source.unsent.clear();
    for (const auto& [request, done] : std::exchange(source.pulls, {})) done({});
}

void SourceLinks::close(Source& source) {
    source.peer.reset();
    source.silent_ticks = 0;
    abandon_pulls(source);
}

bool SourceLinks::tick() {
    for (auto& [key, source] : sources_) {
        if (++source.silent_ticks < kTicksToOpen || source.pulls.empty()) continue;
        if (!source.peer->link()) {
            awaits_new_links_ = false;
            abandon_pulls(source);
        } else if (source.silent_ticks >= kTicksToAnswer) {
            close(source);
        }
    }
    std::erase_if(sources_, [](auto& each) { return each.second.silent_ticks >= kTicksToForget; });
    return !sources_.empty();
}

}  // namespace omx

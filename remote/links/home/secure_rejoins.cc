#include "remote/links/home/secure_rejoins.h"

namespace omx {

void SecureRejoins::add(UniqueFd socket, const LinkKey& key, uint64_t frames_there, unsigned patience_s) {
    auto channel = TlsChannel::with_secret(std::move(socket), key, TlsSide::server, frames_there, patience_s);
    if (!channel) return;
    if (attempts_.size() >= kMost) take(attempts_.begin());
    auto attempt = attempts_.insert(attempts_.end(), {std::move(*channel), frames_there});
    loop_.watch_readable(attempt->channel->fd(), [this, attempt] { on_readable(attempt); });
}

void SecureRejoins::on_readable(Place place) {
    auto done = place->channel->shake_hands();
    if (done && !*done) return;
    // Home has given up the older attempts. One of them must not replace this connection later.
    while (done && attempts_.begin() != place) take(attempts_.begin());
    auto [channel, frames_there] = take(place);
    if (done) on_proved_(std::move(channel), frames_there);
}

SecureRejoins::Attempt SecureRejoins::take(Place place) {
    auto attempt = std::move(*place);
    attempts_.erase(place);
    loop_.unwatch_readable(attempt.channel->fd());
    return attempt;
}

void SecureRejoins::drop_all() {
    while (!attempts_.empty()) take(attempts_.begin());
}

}  // namespace omx

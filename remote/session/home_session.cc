#include "remote/session/home_session.h"

#include <sys/socket.h>

#include "protocol/transport/pass_socket.h"
#include "remote/base/debug.h"
#include "remote/process/worker_setup.h"

namespace omx {

// Guests go on, and their calls wait. They end if home doesn't come back: sooner than home gives them up.
void HomeSession::link_broke(const Error& why) {
    bool waits = why.code == ECONNRESET && setup_.grace.count() > 0 && grace_over_.ring_in(setup_.grace);
    if (!waits) return link_ended(why);
    OMX_DEBUG("the link is broken: {}", why.what);
    broken_ = why;
    loop_.unwatch_readable(link_.fd());
    shutdown(link_.fd(), SHUT_RDWR);               // what failed may have been a call of ours, of which home would never learn
    hooks_.end_lanes();
}

void HomeSession::go_on_over(UniqueFd socket, uint64_t frames_there) {
    if (const auto* key = link_.key()) return rejoins_.add(std::move(socket), *key, frames_there, setup_.patience_s);
    resume(plain_channel(std::move(socket), setup_.patience_s), frames_there);
}

// We may not have noticed yet that the old connection is dead. Home knows best: it has made this one.
void HomeSession::resume(std::unique_ptr<Channel> channel, uint64_t frames_there) {
    if (ended_ || setup_.grace.count() == 0) return;
    auto greeting = whole_frame(FrameType::rejoined, Rejoined{link_.counters().frames_in});
    loop_.unwatch_readable(link_.fd());
    auto goes_on = link_.resume(std::move(channel), frames_there, greeting);
    if (!goes_on) OMX_DEBUG("home can't go on: {}", goes_on.error().what);
    else if (!std::exchange(broken_, std::nullopt)) hooks_.end_lanes();
    if (!broken_) loop_.watch_readable(link_.fd(), [this] { hooks_.on_link(); });
}

void HomeSession::link_ended(const Error& why) {
    if (ended_) return;
    OMX_DEBUG("the link has ended: {}", why.what);
    ended_ = why;
    loop_.unwatch_readable(link_.fd());
}

}  // namespace omx

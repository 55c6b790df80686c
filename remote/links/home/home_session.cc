#include "remote/links/home/home_session.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "protocol/transport/pass_socket.h"
#include "remote/base/debug.h"
#include "remote/base/node_log.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

namespace {

// A home that has closed the connection, or has restarted, was heard from since.
bool has_timed_out(int socket, unsigned patience_s) {
    tcp_info info{};
    socklen_t size = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_last_ack_recv >= patience_s * 900;
}

}  // namespace

// Guests go on, and their calls wait. They end if home doesn't come back: sooner than home gives them up. But a silent
// home may be asleep, and then its guests are suspended and kept.
void HomeSession::link_broke(const Error& why) {
    bool keeps = !node_stops_ && setup_.orphan_time > setup_.grace && has_timed_out(link_.fd(), setup_.patience_s);
    bool waits = why.code == ECONNRESET && setup_.grace.count() > 0 && grace_over_.ring_in(keeps ? setup_.orphan_time : setup_.grace);
    if (!waits) return link_ended(why);
    OMX_DEBUG("the link is broken: {}", why.what);
    broken_ = why;
    loop_.unwatch_readable(link_.fd());
    shutdown(link_.fd(), SHUT_RDWR);               // what failed may have been a call of ours, of which home would never learn
    if (!keeps) return;
    node_log(fmt::format("the home of {} is silent; its guests are suspended, and kept for {} s", setup_.owner, setup_.orphan_time.count() / 1000));
    hooks_.on_silence();
}

void HomeSession::say_ending(uint64_t id) {
    is_ending_ = true;
    link_.send(FrameType::ending, id, View());
    // A shutdown cannot wait for a home that sleeps.
    if (id != kNodeExpels && !std::exchange(node_stops_, true) && broken_) grace_over_.ring_in(setup_.grace);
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
    else broken_.reset();
    if (!broken_) loop_.watch_readable(link_.fd(), [this] { hooks_.on_link(); });
    if (goes_on) hooks_.on_return();
}

void HomeSession::link_ended(const Error& why) {
    if (ended_) return;
    OMX_DEBUG("the link has ended: {}", why.what);
    ended_ = why;
    loop_.unwatch_readable(link_.fd());
}

}  // namespace omx

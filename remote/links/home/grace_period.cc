#include "remote/links/home/grace_period.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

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

// Guests go on, and their calls wait. They end before home gives them up. But a silent home may be asleep, and then its
// guests are suspended and kept.
void GracePeriod::link_broke(const Error& why) {
    const bool may_sleep =
        !node_stops_ && setup_.orphan_time > setup_.grace && has_timed_out(link_.fd(), setup_.patience_s);
    if (why.code != ECONNRESET || setup_.grace.count() == 0) return session_.link_ended(why);
    if (!end_.ring_in(may_sleep ? setup_.orphan_time : setup_.grace)) return session_.link_ended(why);
    OMX_DEBUG("the link is broken: {}", why.what);
    broken_ = why;
    loop_.unwatch_readable(link_.fd());
    // A call of ours may have failed, of which home would never learn.
    shutdown(link_.fd(), SHUT_RDWR);
    if (!may_sleep) return;
    node_log(fmt::format("the home of {} is silent; its guests are suspended, and kept for {} s", setup_.owner,
                         setup_.orphan_time.count() / 1000));
    absent_home_.on_silence();
}

void GracePeriod::on_shutdown() {
    if (broken_ && !node_stops_) end_.ring_in(setup_.grace);
    node_stops_ = true;
}

void GracePeriod::go_on_over(UniqueFd socket, uint64_t frames_there) {
    if (const auto* key = link_.key()) return rejoins_.add(std::move(socket), *key, frames_there, setup_.patience_s);
    resume(plain_channel(std::move(socket), setup_.patience_s), frames_there);
}

// The old connection may still seem to be alive, but home knows better.
void GracePeriod::resume(std::unique_ptr<Channel> channel, uint64_t frames_there) {
    if (session_.is_over() || setup_.grace.count() == 0) return;
    const auto greeting = whole_frame(FrameType::rejoined, Rejoined{link_.counters().frames_in});
    loop_.unwatch_readable(link_.fd());
    if (auto goes_on = link_.resume(std::move(channel), frames_there, greeting))
        broken_.reset();
    else
        OMX_DEBUG("home cannot go on: {}", goes_on.error().what);
    if (!broken_) on_reconnected_();
}

}  // namespace omx

#include "supervisor/links/node/silence_watch.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>

namespace omx {
namespace {

using std::chrono::milliseconds;

bool has_unread_bytes(int socket) {
    int bytes = 0;
    return ioctl(socket, SIOCINQ, &bytes) == 0 && bytes > 0;
}

enum class Delivery : uint8_t { done, under_way, stalled };

// A node that is merely busy, or the near end of a tunnel, still acknowledges what it is sent.
Delivery delivery_over(int socket) {
    tcp_info info{};
    socklen_t size = sizeof info;
    int bytes = 0;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) < 0 || ioctl(socket, SIOCOUTQ, &bytes) < 0 ||
        bytes == 0)
        return Delivery::done;
    return milliseconds(info.tcpi_last_ack_recv) < SilenceWatch::kUndelivered ? Delivery::under_way : Delivery::stalled;
}

// TCP doubles its pauses, and so may notice a minute late that the network is back. Linux 6.15 can limit them.
void keep_retransmitting(int socket) {
    constexpr int kTcpRtoMaxMs = 44, kLongestPauseMs = 3000;
    setsockopt(socket, IPPROTO_TCP, kTcpRtoMaxMs, &kLongestPauseMs, sizeof kLongestPauseMs);
}

}  // namespace

void SilenceWatch::on_reconnection() {
    quiet_ = unanswered_ = {};
    is_silent_ = false;
}

void SilenceWatch::reset() {
    on_reconnection();
    probes_ = answers_ = receipt_ = 0;
    bytes_heard_ = link_.counters().bytes_in;
    step_ = {};
    if (hooks_.interest() != Interest::none) step_in(kIdleStep);
}

void SilenceWatch::expect_answer() {
    if (step_ == kStep) return;
    if (step_ == milliseconds() || has_heard()) quiet_ = {};
    bytes_heard_ = link_.counters().bytes_in;
    unanswered_ = {};
    step_in(kStep);
}

bool SilenceWatch::has_unread_answer() const { return !hooks_.is_broken() && has_unread_bytes(link_.fd()); }

bool SilenceWatch::is_connection_alive() const {
    return !hooks_.is_broken() && delivery_over(link_.fd()) != Delivery::stalled;
}

void SilenceWatch::ask_for_receipt() {
    probe();
    receipt_ = probes_;
}

bool SilenceWatch::on_answer() {
    if (answers_ == probes_) return false;
    answers_++;
    return true;
}

void SilenceWatch::probe() {
    probes_++;
    link_.send(FrameType::ping, 0, View());
}

void SilenceWatch::step_in(milliseconds time) { step_ = next_.ring_in(time) ? time : milliseconds(); }

void SilenceWatch::step() {
    auto interest = hooks_.interest();
    auto last_step = std::exchange(step_, {});
    if (interest == Interest::none) return;
    bool is_broken = hooks_.is_broken();
    if (has_heard() || has_unread_answer()) {
        bytes_heard_ = link_.counters().bytes_in;
        quiet_ = unanswered_ = {};
        step_in(interest == Interest::urgent || is_broken ? kStep : kIdleStep);
        if (std::exchange(is_silent_, false)) hooks_.on_end_of_silence();
        return;
    }
    quiet_ += last_step;
    unanswered_ = last_step == kStep ? unanswered_ + kStep : milliseconds();
    auto delivery = is_broken ? Delivery::stalled : delivery_over(link_.fd());
    // On a slow link the probe may be queued behind pages.
    if (delivery == Delivery::under_way) unanswered_ = std::min(unanswered_, kUndelivered);
    if (answers_ == probes_ && !is_broken) probe();
    step_in(kStep);
    if (!is_silent_ && unanswered_ < (delivery == Delivery::stalled ? kUndelivered : kDelivered)) return;
    if (!std::exchange(is_silent_, true)) keep_retransmitting(link_.fd());
    hooks_.on_silence(quiet_);
}

}  // namespace omx

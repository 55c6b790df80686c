#include "remote/process/state/forwarded_call.h"

#include <utility>

#include "protocol/recorder/flight_recorder.h"
#include "protocol/syscalls/judges.h"

namespace omx {

void ForwardedCall::expect(bool condition) const {
    if (!condition) record_event(FlightEvent::violation, tid_.value, current_.nr);
}

void ForwardedCall::send(const GuestCall& call) {
    expect(!is_pending() && !is_at_rest_ && !was_left_);
    current_ = call;
    record_event(FlightEvent::guest_forward, tid_.value, call.nr);
}

bool ForwardedCall::may_be_left() const {
    return is_pending() && current_.notification != 0 && !current_.both && !has_two_halves(current_.nr, current_.args);
}

void ForwardedCall::leave() {
    expect(may_be_left());
    was_left_ = true;
    record_event(FlightEvent::guest_leave_call, tid_.value, current_.nr);
}

void ForwardedCall::keep_reply(const ReplyHead& head) {
    expect(was_left_ && !is_pending() && !kept_reply_);
    kept_reply_ = head;
}

GuestCall ForwardedCall::end() {
    auto call = std::exchange(current_, {});
    if (call.id != 0) record_event(FlightEvent::guest_finish, tid_.value, call.nr);
    return call;
}

void ForwardedCall::rest() {
    is_at_rest_ = true;
    record_event(FlightEvent::guest_rest, tid_.value);
}

void ForwardedCall::resume() {
    is_at_rest_ = was_left_ = false;
    kept_reply_.reset();
    record_event(FlightEvent::guest_resume, tid_.value);
}

}  // namespace omx

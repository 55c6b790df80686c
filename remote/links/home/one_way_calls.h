// Owns the calls and notices that home must learn of but nobody waits for. They leave ahead of the next forwarded call,
// or after a short delay. It calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <map>
#include <vector>

#include "protocol/metadata/messages.h"
#include "remote/process/records/guest.h"

namespace omx {

struct OneWayCall {
    HomeTid tid;
    uint32_t nr;
    CallArgs args;
    Bytes body{};          // The encoded frame, if the call has buffers.
    uint64_t subject = 0;  // The serial number of the open file that it makes or changes.
    uint8_t patience = 0;  // For how many more ticks of a millisecond it may wait if no other call takes it along.

    // Most cached files are closed again within this time, and then home need not hear of them.
    static constexpr uint8_t kPatienceOfOpens = 4;
};

class OneWayCalls : GuestNames {
public:
    struct Hooks {
        std::function<void(uint32_t nr)> tell_shared;
    };

    OneWayCalls(Loop& loop, Link& link, Guests& guests, Contents& contents, Hooks hooks)
        : loop_(loop), link_(link), guests_(guests), contents_(contents), hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    void tell_the_rest();
    void tell_in_time();
    void tell(const OneWayCall&);
    void tell_what_was_looked_up(HomeTid by);
    void tell_later(OneWayCall call) { calls_to_tell_.push_back(std::move(call)); }
    // For a call that sets a file's offset or flags, which makes an earlier one of its kind needless.
    void tell_latest(OneWayCall);
    void tell_message(const cache::FromNode&);
    // Takes back the open of a file that is being closed, with all calls on it. False if home has to see both.
    std::optional<PinId> cancel_open(uint64_t subject);
    // Calls that the node has answered by itself, for home's statistics.
    void count_lookups(uint32_t nr, uint64_t count = 1) { looked_up_[nr] += count; }
    bool has_more_to_tell() const { return !calls_to_tell_.empty() || contents_.has_to_tell(); }

private:
    void on_tick();

    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Contents& contents_;
    Hooks hooks_;

    std::map<uint32_t, uint64_t> looked_up_;  // Counts by system call number.
    Alarm time_to_tell_{loop_, [this] { on_tick(); }};
    std::vector<OneWayCall> calls_to_tell_;
    Bytes scratch_;
};

}  // namespace omx

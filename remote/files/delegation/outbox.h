// The node's delegation messages that have not left yet. They precede whatever frame the link sends next.
#pragma once
#include <map>

#include "protocol/delegation/messages.h"
#include "protocol/event/alarm.h"

namespace omx {

class DelegationOutbox {
public:
    // `flush` sends what take() returns.
    DelegationOutbox(Loop& loop, std::function<void()> flush) : flush_(std::move(flush)), delay_(loop, flush_) {}

    void add(const delegation::FromNode&);
    // A write that continues the previous message becomes a part of it.
    void add_write(const delegation::Write&);
    void add_seek(delegation::Id id, int64_t distance) { seeks_[id] += distance; }
    void add_return(delegation::Id);
    void send_now() const { flush_(); }
    // At once after a pause, and else within a millisecond, because a frame costs more than many small writes.
    void send_soon();
    Bytes take();

private:
    struct LastWrite {
        delegation::Id id = 0;
        int64_t next_offset = 0;
        size_t data_at = 0;
    };
    void settle_offset(delegation::Id);

    std::function<void()> flush_;
    Alarm delay_;
    Bytes body_;
    LastWrite last_write_;
    std::map<delegation::Id, int64_t> seeks_;
    std::chrono::steady_clock::time_point busy_until_;
};

}  // namespace omx

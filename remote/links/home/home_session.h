// Whether the job's link to its home has ended, and why. It calls no component, so any may end the link at any time:
// the worker stops when the present event is over.
#pragma once
#include <optional>

#include "protocol/event/loop.h"
#include "protocol/transport/link.h"

namespace omx {

class HomeSession {
public:
    HomeSession(Loop& loop, Link& link) : loop_(loop), link_(link) {}

    // The first reason counts.
    void link_ended(const Error&);
    // Tells home that all guests must leave. `id` is that of the frame.
    void say_ending(uint64_t id);
    bool is_over() const { return ended_.has_value(); }
    // A link that home has closed is the normal end of a job.
    Status outcome() const {
        return ended_ && ended_->code != ECONNRESET ? Status(std::unexpected(*ended_)) : Status();
    }

private:
    Loop& loop_;
    Link& link_;
    bool is_ending_ = false;
    std::optional<Error> ended_;
};

}  // namespace omx

// Owns the state of the link to the home node: up, broken and waiting for a reconnection, or ended. It calls higher
// layers only through its hooks.
#pragma once
#include <functional>
#include <optional>

#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"
#include "remote/links/home/secure_rejoins.h"

namespace omx {

struct WorkerSetup;

class HomeSession {
public:
    struct Hooks {
        std::function<void()> on_link;
        std::function<void()> on_silence = [] {};
        std::function<void()> on_return = [] {};
    };

    HomeSession(const WorkerSetup& setup, Loop& loop, Link& link, Hooks hooks)
        : setup_(setup), loop_(loop), link_(link), hooks_(std::move(hooks)) {}

    void link_ended(const Error&);
    void link_broke(const Error&);
    void go_on_over(UniqueFd, uint64_t frames_there);
    // Tells home that all guests must leave. `id` is that of the frame.
    void say_ending(uint64_t id);
    bool is_ending() const { return is_ending_; }
    bool is_over() const { return ended_.has_value(); }
    bool is_broken() const { return broken_.has_value(); }
    // A link that home has closed is the normal end of a job.
    Status outcome() const {
        return ended_ && ended_->code != ECONNRESET ? Status(std::unexpected(*ended_)) : Status();
    }

private:
    void resume(std::unique_ptr<Channel>, uint64_t frames_there);

    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Hooks hooks_;

    SecureRejoins rejoins_{loop_, std::bind_front(&HomeSession::resume, this)};
    bool is_ending_ = false, node_stops_ = false;
    std::optional<Error> ended_;
    std::optional<Error> broken_;  // Set until home reconnects.
    Alarm grace_over_{loop_, [this] {
                          if (broken_) link_ended(*broken_);
                      }};
};

}  // namespace omx

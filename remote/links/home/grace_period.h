// Keeps a job whose link is broken until home reconnects or the time is up (docs/internals/rejoin.md). Only the worker
// calls it.
#pragma once
#include <functional>
#include <optional>

#include "protocol/event/alarm.h"
#include "remote/links/home/absent_home.h"
#include "remote/links/home/home_session.h"
#include "remote/links/home/secure_rejoins.h"

namespace omx {

struct WorkerSetup;

class GracePeriod {
public:
    // `on_reconnected` must watch the link's new connection.
    GracePeriod(const WorkerSetup& setup, Loop& loop, Link& link, HomeSession& session, AbsentHome& absent_home,
                std::function<void()> on_reconnected)
        : setup_(setup),
          loop_(loop),
          link_(link),
          session_(session),
          absent_home_(absent_home),
          on_reconnected_(std::move(on_reconnected)) {}

    void link_broke(const Error&);
    void go_on_over(UniqueFd, uint64_t frames_there);
    // A node that shuts down cannot wait for a home that sleeps.
    void on_shutdown();
    [[nodiscard]] bool is_running() const { return broken_.has_value(); }

private:
    void resume(std::unique_ptr<Channel>, uint64_t frames_there);

    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    HomeSession& session_;
    AbsentHome& absent_home_;
    std::function<void()> on_reconnected_;

    SecureRejoins rejoins_{loop_, std::bind_front(&GracePeriod::resume, this)};
    bool node_stops_ = false;
    std::optional<Error> broken_;
    Alarm end_{loop_, [this] {
                   if (broken_) session_.link_ended(*broken_);
               }};
};

}  // namespace omx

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

struct GracePeriodDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    HomeSession& session_;
    AbsentHome& absent_home_;
};

class GracePeriod : GracePeriodDeps {
public:
    // `on_reconnected` must watch the link's new connection.
    GracePeriod(const GracePeriodDeps& deps, std::function<void()> on_reconnected)
        : GracePeriodDeps(deps), on_reconnected_(std::move(on_reconnected)) {}

    void link_broke(const Error&);
    void go_on_over(UniqueFd, uint64_t frames_there);
    // A node that shuts down cannot wait for a home that sleeps.
    void on_shutdown();
    [[nodiscard]] bool is_running() const { return broken_.has_value(); }

private:
    void resume(std::unique_ptr<Channel>, uint64_t frames_there);

    std::function<void()> on_reconnected_;

    SecureRejoins rejoins_{loop_, std::bind_front(&GracePeriod::resume, this)};
    bool node_stops_ = false;
    std::optional<Error> broken_;
    Alarm end_{loop_, [this] {
                   if (broken_) session_.link_ended(*broken_);
               }};
};

}  // namespace omx

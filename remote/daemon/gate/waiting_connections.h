// Connections from which something is awaited, and whose peers may be anybody. So their number and their time are
// bounded.
#pragma once
#include <list>

#include "protocol/base/waiting.h"
#include "protocol/event/alarm.h"
#include "remote/daemon/gate/crowding.h"

namespace omx {

// A `Connection` owns its socket, which it must not close or give away before it has been taken out.
template <class Connection>
class WaitingConnections {
public:
    using OnReadable = std::function<void(int socket, Connection&)>;
    static constexpr auto kForEver = std::chrono::nanoseconds::max() / 2;

    // The timer is made now, since a flood may leave no descriptor for it.
    WaitingConnections(Loop& loop, size_t most, std::chrono::nanoseconds patience, OnReadable on_readable)
        : loop_(loop), most_(most), patience_(patience), on_readable_(std::move(on_readable)) {
        if (patience != kForEver) expiry_.ring_in({});
    }
    ~WaitingConnections() {
        while (!waiting_.empty()) take(waiting_.front().socket);
    }

    // If there are too many, the oldest of the origin that has the most is closed.
    void add(int socket, Connection connection, const Origin& origin = {}) {
        if (waiting_.size() >= most_) take(first_to_drop(waiting_)->socket);
        watch(waiting_.emplace_back(Entry{socket, std::move(connection), origin, deadline_in(patience_)}));
        if (patience_ != kForEver && !expiry_.is_set()) expiry_.ring_in(patience_);
    }

    Connection take(int socket) {
        const auto found = std::ranges::find(waiting_, socket, &Entry::socket);
        OMX_CHECK(found != waiting_.end(), "taking a connection that does not wait");
        pause(socket);
        auto connection = std::move(found->connection);
        waiting_.erase(found);
        return connection;
    }

    // For one that stays readable. Its time goes on.
    void pause(int socket) { loop_.unwatch_readable(socket); }
    void resume_all() {
        for (auto& entry : waiting_) watch(entry);
    }

private:
    struct Entry {
        int socket;
        Connection connection;
        Origin origin;
        Deadline until;
    };

    void watch(Entry& entry) {
        loop_.watch_readable(entry.socket, [this, &entry] { on_readable_(entry.socket, entry.connection); });
    }
    void close_expired() {
        while (!waiting_.empty() && has_passed(waiting_.front().until)) take(waiting_.front().socket);
        if (!waiting_.empty()) expiry_.ring_in(waiting_.front().until - std::chrono::steady_clock::now());
    }

    Loop& loop_;
    size_t most_;
    std::chrono::nanoseconds patience_;
    OnReadable on_readable_;
    std::list<Entry> waiting_;  // The oldest is first.
    Alarm expiry_{loop_, [this] { close_expired(); }};
};

}  // namespace omx

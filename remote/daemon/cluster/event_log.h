// The latest moves of this machine's processes, and the clients that follow them. A user sees only their own.
#pragma once
#include <deque>
#include <functional>

#include "policy/cluster/process_history.h"

namespace omx {

class EventLog {
public:
    static constexpr size_t kMaxEvents = 2000;
    using Send = std::function<void(ClientId, const DaemonMessage&)>;
    explicit EventLog(Send send) : send_(std::move(send)) {}

    void add(MoveEvent);
    // `only` is empty for a client that may see all.
    void follow(ClientId, std::optional<uid_t> only);
    void forget(ClientId client) { followers_.erase(client); }

    [[nodiscard]] uint64_t moved() const { return moved_; }
    [[nodiscard]] uint64_t failed() const { return failed_; }
    [[nodiscard]] uint64_t recovered() const { return recovered_; }
    [[nodiscard]] uint64_t lost() const { return lost_; }

private:
    Send send_;
    std::deque<MoveEvent> events_;
    std::map<ClientId, std::optional<uid_t>> followers_;
    uint64_t moved_ = 0, failed_ = 0, recovered_ = 0, lost_ = 0;
};

}  // namespace omx

// Processes that somebody has brought home to stay. Nobody traces them, so that a debugger can, and they run as if we had never
// been. But they are their job's still, with what they start: it lists them, and takes hold of one again that is to leave.
#pragma once
#include <chrono>
#include <map>
#include <optional>
#include <vector>

#include "protocol/wire/frames.h"
#include "protocol/event/loop.h"

namespace omx {

class Residents {
public:
    explicit Residents(Loop& loop) : loop_(loop) {}
    ~Residents() { clear(); }

    // Before its first thread is detached, so that commands find its job at every moment.
    void announce(HomePid);
    // Until it ends, or is removed. With it count the descendants that nobody of omxsup's traces, and that it starts from now on.
    void add(PlacedFrame, std::vector<LeftAsleep>);
    // `for_good`: it isn't the job's any more, not as somebody's descendant either.
    void remove(HomePid, bool for_good = false);
    void clear();
    bool empty() const;
    bool has(HomePid pid) const { return residents_.contains(pid); }
    std::vector<LeftAsleep> asleep_of(HomePid pid) const { return has(pid) ? residents_.at(pid).asleep : std::vector<LeftAsleep>(); }

    std::vector<PlacedFrame> all() const;
    std::optional<PlacedFrame> find(HomePid) const;

private:
    struct Resident {
        UniqueFd end;                          // its pidfd
        UniqueFd sign;                         // by which commands find its job: see control_socket.h
        std::vector<LeftAsleep> asleep;
        std::optional<PlacedFrame> said;       // none: it is only announced, or has been removed for good
        std::vector<HomePid> children;         // that it had before
        std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
    };
    Resident* watch(HomePid);

    Loop& loop_;
    std::map<HomePid, Resident> residents_;
};

}  // namespace omx

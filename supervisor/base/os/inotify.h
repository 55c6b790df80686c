// An inotify instance whose existence and watches count against omxsup's half of the user's limits
// (docs/reference/allowances.md). Whoever uses it must be right without it.
#pragma once
#include <optional>
#include <string>
#include <unordered_set>
#include <vector>

#include "protocol/base/allowance.h"
#include "protocol/event/alarm.h"

namespace omx {

struct InotifyLimits {
    uint64_t instances = 0, watches = 0;
    std::string pool = "inotify";

    static const InotifyLimits& of_user();
};

class Inotify {
public:
    // Caches leave some instances for guards, without which a process may have to stay at home.
    enum class Purpose { cache, guard };

    explicit Inotify(Purpose, const InotifyLimits& = InotifyLimits::of_user());
    ~Inotify() { close(); }
    Inotify(const Inotify&) = delete;
    Inotify& operator=(const Inotify&) = delete;

    // From now on the instance is closed when it has had no watch for a while, and `on_events`, if any, is called
    // while it is readable. Only the first call counts.
    void run_in(Loop&, Loop::Handler on_events = {});
    // False if the user's jobs have all the instances that they may have.
    bool open();
    // -1 while it is closed.
    [[nodiscard]] int fd() const { return fd_.get(); }
    // Whether one more watch can be had. It opens the instance.
    bool has_room();
    // As inotify_add_watch(2). A watch that exists can always be changed.
    int add_watch(const std::string& path, uint32_t mask);
    void remove_watch(int watch);
    // Takes the events that are queued.
    void read_events(const std::function<void(int watch, uint32_t mask, std::string_view name)>& take);

private:
    void close();
    void close_later();
    [[nodiscard]] uint64_t room_with(size_t blocks) const { return first_watches_ + blocks * block_watches_; }

    std::vector<Allowance> instances_;
    Allowance blocks_;
    uint64_t first_watches_, block_watches_;  // What comes with the instance, and with each further ticket.
    std::optional<UniqueFd> ticket_;
    std::vector<UniqueFd> block_tickets_;
    UniqueFd fd_;
    std::unordered_set<int> watches_;
    Loop* loop_ = nullptr;
    Loop::Handler on_events_;
    std::optional<Alarm> idle_;
};

}  // namespace omx

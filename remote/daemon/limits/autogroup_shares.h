// Evens out users' CPU time on a node without a CPU cgroup. There the kernel weighs autogroups (sched(7)), and a user
// has one for each job or arrived process. It owns the nice values of those autogroups while users compete.
#pragma once
#include <span>
#include <vector>

#include "protocol/base/types.h"
#include "protocol/event/alarm.h"
#include "remote/daemon/limits/user_shares.h"

namespace omx {

struct Autogroup {
    HomePid member;
    Share share = 0;
    bool is_busy = false;
    int nice = 0, usual_nice = 0;
};

// A value for each group, such that each user's busy groups weigh about the same together. There is no value beyond
// 19, so the user with fewer groups may have to go below the usual one, if `may_favour` allows that.
std::vector<int> fair_nice_values(std::span<const Autogroup>, bool may_favour);

class AutogroupShares {
public:
    // The timer takes its descriptor now, because none may be left when a second user comes.
    explicit AutogroupShares(Loop& loop) : next_look_(loop, [this] { look(); }) { next_look_.ring_in({}); }

    void add(pid_t session, Share, int guest_nice);
    void remove(pid_t session) { jobs_.erase(session); }
    // Only then may guests weigh more than --guest-nice says.
    void set_owner_idle(bool is_idle) { is_owner_idle_ = is_idle; }

private:
    struct Job {
        Share share = 0;
        int guest_nice = 0;
    };
    [[nodiscard]] bool has_several_users() const;
    [[nodiscard]] std::vector<Autogroup> read_groups() const;
    void look();

    std::map<pid_t, Job> jobs_;
    bool is_owner_idle_ = false;
    Alarm next_look_;
};

}  // namespace omx

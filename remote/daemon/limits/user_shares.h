// Gives each user of a node one share of its CPU time (docs/admin/memory.md). It owns which session belongs to which
// share.
//
// A session enters its cgroup before its user is known, and is never moved, because a move would block the daemon for
// an RCU grace period. So shares have numbers rather than names, and one without jobs can go to any user.
#pragma once
#include <sys/types.h>

#include <map>
#include <optional>
#include <string>

namespace omx {

using Share = unsigned;

class UserShares {
public:
    // That of the user who was expected last, since the next job is most likely from the same user.
    [[nodiscard]] Share for_new_session() const;
    void add(pid_t session) { sessions_.emplace(session, Member{for_new_session(), std::nullopt}); }
    void remove(pid_t session) { sessions_.erase(session); }

    void expect(std::string user) { expected_ = std::move(user); }
    // Whether a session without a job is in a share that the expected user can have.
    [[nodiscard]] bool suits_expected(pid_t session) const;
    void give_to_expected(pid_t session) { sessions_.at(session).user = expected_; }

    [[nodiscard]] Share of(pid_t session) const { return sessions_.at(session).share; }

private:
    struct Member {
        Share share = 0;
        std::optional<std::string> user;
    };
    [[nodiscard]] std::optional<Share> held_by_expected() const;
    [[nodiscard]] bool is_held(Share) const;

    std::map<pid_t, Member> sessions_;
    std::string expected_;
};

}  // namespace omx

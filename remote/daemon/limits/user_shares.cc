#include "remote/daemon/limits/user_shares.h"

#include <algorithm>

namespace omx {

Share UserShares::for_new_session() const {
    if (auto held = held_by_expected()) return *held;
    Share share = 1;
    while (is_held(share)) share++;
    return share;
}

bool UserShares::suits_expected(pid_t session) const {
    auto held = held_by_expected();
    return held ? *held == of(session) : !is_held(of(session));
}

std::optional<Share> UserShares::held_by_expected() const {
    for (const auto& [session, member] : sessions_)
        if (member.user == expected_) return member.share;
    return std::nullopt;
}

bool UserShares::is_held(Share share) const {
    return std::ranges::any_of(sessions_, [&](auto& each) { return each.second.user && each.second.share == share; });
}

}  // namespace omx

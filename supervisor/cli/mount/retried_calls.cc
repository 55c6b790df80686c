#include "supervisor/cli/mount/retried_calls.h"

namespace omx {

// Closing a file takes a round trip, so none is closed under the mutex.

// A call on a descriptor is not repeated, and its thread may never come back.
void RetriedCalls::begin(HomeTid caller) {
    constexpr std::chrono::minutes kForgottenAfter{10};
    auto now = std::chrono::steady_clock::now();
    std::vector<Held> forgotten;
    std::lock_guard guard(mutex_);
    retries_[caller].since = now;
    for (auto& [tid, retry] : retries_)
        if (retry.since + kForgottenAfter < now) forgotten.push_back(std::move(retry.held));
    std::erase_if(retries_, [&](auto& each) { return each.second.since + kForgottenAfter < now; });
}

bool RetriedCalls::is_retrying(HomeTid caller) {
    std::lock_guard guard(mutex_);
    return retries_.contains(caller);
}

void RetriedCalls::hold(HomeTid caller, Held held) {
    std::lock_guard guard(mutex_);
    if (auto found = retries_.find(caller); found != retries_.end()) std::swap(found->second.held, held);
}

RetriedCalls::Held RetriedCalls::take(HomeTid caller, bool ends_call) {
    std::lock_guard guard(mutex_);
    auto found = retries_.find(caller);
    if (found == retries_.end()) return {};
    auto held = std::exchange(found->second.held, {});
    if (ends_call) retries_.erase(found);
    return held;
}

}  // namespace omx

#include "supervisor/cli/cluster/wait_notices.h"

#include <fmt/ranges.h>

#include <condition_variable>
#include <ranges>

#include "protocol/base/stderr.h"
#include "protocol/base/text.h"

namespace omx {

WaitNotices::WaitNotices() {
    try {
        printer_ = std::jthread([this](const std::stop_token& stop) { print_until(stop); });
    } catch (const std::system_error&) {  // NOLINT(bugprone-empty-catch): the command works without notices.
    }
}

void WaitNotices::await(const std::string& machine, const std::function<void()>& work) {
    std::unique_lock lock(mutex_);
    auto entry = awaited_.insert(printable(machine));
    lock.unlock();
    work();
    lock.lock();
    awaited_.erase(entry);
}

void WaitNotices::print_until(const std::stop_token& stop) {
    constexpr size_t kMostNames = 8;
    constexpr std::chrono::seconds kFirstPause{3}, kLaterPause{15};
    std::condition_variable_any stopped;
    std::unique_lock lock(mutex_);
    auto pause = kFirstPause;
    while (!stopped.wait_for(lock, stop, pause, [&] { return stop.stop_requested(); })) {
        if (awaited_.empty()) continue;
        auto more = awaited_.size() > kMostNames ? fmt::format(" and {} more", awaited_.size() - kMostNames) : "";
        print_to_stderr("omxsup: waiting for {}{}\n", fmt::join(awaited_ | std::views::take(kMostNames), ", "), more);
        pause = kLaterPause;
    }
}

}  // namespace omx

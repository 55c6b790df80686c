// Tells the user which machines a command is still waiting for.
#pragma once
#include <functional>
#include <mutex>
#include <set>
#include <string>
#include <thread>

namespace omx {

// Its thread names the awaited machines on stderr soon after it starts, and then at longer intervals.
class WaitNotices {
public:
    WaitNotices();

    // Several threads may call this at once.
    void await(const std::string& machine, const std::function<void()>& work);

private:
    void print_until(const std::stop_token&);

    std::mutex mutex_;
    std::multiset<std::string> awaited_;
    std::jthread printer_;  // It comes last, because it uses the other members.
};

}  // namespace omx

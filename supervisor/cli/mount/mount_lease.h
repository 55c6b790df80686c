// Keeps a mount's files on one node through an outage, and afterwards tells the node which of them were closed or
// unlocked meanwhile. Any thread may use it.
#pragma once
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>

#include "protocol/files/requests.h"

namespace omx {

class MountLease {
public:
    struct Hooks {
        std::function<bool(const files::FileRequest&)> send;  // False if the node may not have got it.
        std::function<bool()> stay_connected;                 // False if it cannot.
    };
    explicit MountLease(Hooks hooks) : hooks_(std::move(hooks)) {}

    void on_opened();
    void release(uint64_t handle);
    // The request must hold no views, and repeating it must do no harm.
    void send_later(const files::FileRequest&);
    // Sends what is left, which must precede any new lock. False if the node does not answer.
    bool catch_up();

private:
    bool is_behind();
    void run(const std::stop_token&);

    Hooks hooks_;
    std::timed_mutex sending_;
    std::mutex mutex_;
    std::condition_variable_any has_work_;
    std::deque<files::FileRequest> unsent_;
    size_t open_files_ = 0;
    std::jthread thread_;
};

}  // namespace omx

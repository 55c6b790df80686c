// The virtual clock: it runs actions in the order of their times, which are seconds.
#pragma once
#include <algorithm>
#include <cstdint>
#include <functional>
#include <tuple>
#include <vector>

namespace omx::sim {

class Clock {
public:
    using Action = std::function<void()>;

    [[nodiscard]] double now() const { return now_; }

    void after(double delay_s, Action action) {
        events_.push_back({now_ + delay_s, ++count_, std::move(action)});
        std::ranges::push_heap(events_, is_later);
    }

    void run_for(double seconds) {
        double end = now_ + seconds;
        while (!events_.empty() && events_.front().time <= end) {
            std::ranges::pop_heap(events_, is_later);
            auto event = std::move(events_.back());
            events_.pop_back();
            now_ = event.time;
            event.action();
        }
        now_ = end;
    }

private:
    struct Event {
        double time;
        uint64_t number;  // Keeps events of the same time in order.
        Action action;
    };
    static constexpr auto is_later = [](const Event& a, const Event& b) {
        return std::tie(a.time, a.number) > std::tie(b.time, b.number);
    };

    std::vector<Event> events_;
    double now_ = 0;
    uint64_t count_ = 0;
};

}  // namespace omx::sim

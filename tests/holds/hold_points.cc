#include "tests/holds/hold_points.h"

#include <fmt/core.h>
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <sstream>

#include "protocol/recorder/flight_log.h"

namespace omx {

namespace {

// `patterns` has alternatives separated by '|'. One without a detail matches every detail.
bool matches(std::string_view patterns, std::string_view label) {
    const auto event = label.substr(0, label.find(':'));
    while (!patterns.empty()) {
        const auto pattern = patterns.substr(0, patterns.find('|'));
        if (pattern == label || pattern == event) return true;
        patterns.remove_prefix(std::min(patterns.size(), pattern.size() + 1));
    }
    return false;
}

bool is_post(const FlightEntry& entry) {
    return entry.event == FlightEvent::call_post || entry.event == FlightEvent::errand_post;
}

bool is_stop(const FlightEntry& entry) {
    return entry.event == FlightEvent::stop_signal ||
           (entry.event >= FlightEvent::stop_clone && entry.event <= FlightEvent::stop_gone);
}

bool is_signal(const WaitResult& result) {
    return entry_of_stop(result.tid, result.status).event == FlightEvent::stop_signal;
}

}  // namespace

HoldPoints& hold_points() {
    static auto* points = [] {
        pthread_atfork(nullptr, nullptr, [] { hold_points() = HoldPoints(); });
        return new HoldPoints();
    }();
    return *points;
}

void observe_event(const FlightEntry& entry) {
    const int saved = errno;
    hold_points().on_event(entry);
    errno = saved;
}

void HoldPoints::on_event(const FlightEntry& entry) {
    if (!std::exchange(has_greeted_, true))
        report(fmt::format("hello {} {}", getpid() == 1 ? "worker" : "supervisor", getpid()), entry);
    const FlightLabel label(entry);
    if (entry.event == FlightEvent::violation) report(fmt::format("violation {} {}", entry.id, label.text()), entry);
    follow_ordering(entry);
    if (thread_.tid() != 0) {
        if (matches(until_, label.text()) && release_reason_.empty()) release_reason_ = label.text();
        if (entry.event >= FlightEvent::outgoing) deadline_ = Clock::now() + patience_;
    }
    if (!is_stop(entry)) count(entry, label.text());  // A stop was counted before the tracer got it.
    if (is_post(entry) && entry.id == thread_.tid()) thread_.expect_wake_up();
}

// In two places the supervisor collects all stops to keep a signal ahead of a reply. A signal that a deputy has
// already taken cannot be late there, so its stop must not be withheld.
void HoldPoints::follow_ordering(const FlightEntry& entry) {
    switch (entry.event) {
        case FlightEvent::call_hold_reply:
            senders_.insert(entry.id);
            if (auto stop = thread_.stop_of(thread_.tid()); stop && is_signal(*stop)) release_reason_ = "ordering";
            return;
        case FlightEvent::call_answer:
        case FlightEvent::call_keep:
        case FlightEvent::thread_end:
            senders_.erase(entry.id);
            return;
        default:
            return;
    }
}

bool HoldPoints::withholds(const WaitResult& result) {
    if (!has_greeted_) return false;
    thread_.drop_stop(result.tid);
    const auto entry = entry_of_stop(result.tid, result.status);
    const FlightLabel label(entry);
    if (result.tid == thread_.tid() && matches(until_, label.text())) release_reason_ = label.text();
    count(entry, label.text());
    return (senders_.empty() || !is_signal(result)) && thread_.withhold_stop(result);
}

void HoldPoints::count(const FlightEntry& entry, std::string_view label) {
    std::vector<std::string> reached;
    for (auto& point : points_)
        if (matches(point.patterns, label) && --point.remaining == 0) reached.push_back(point.name);
    std::erase_if(points_, [](const auto& point) { return point.remaining == 0; });
    for (const auto& name : reached) report(fmt::format("reached {} {} {}", name, entry.id, label), entry);
}

void HoldPoints::report(const std::string& message, const FlightEntry& entry) {
    std::istringstream reply(channel_.ask(message));
    for (std::string command; reply >> command;) {
        if (command == "point") {
            auto& point = points_.emplace_back();
            reply >> point.name >> point.remaining >> point.patterns;
        } else if (command == "hold") {
            long milliseconds = 0;
            reply >> milliseconds >> until_;
            patience_ = std::chrono::milliseconds(milliseconds);
            deadline_ = Clock::now() + patience_;
            release_reason_.clear();
            thread_.hold(entry.id, entry.event == FlightEvent::thread_resume);
        }
    }
}

void HoldPoints::release_if_due() {
    if (thread_.tid() == 0 || (release_reason_.empty() && Clock::now() < deadline_)) return;
    report("released " + (release_reason_.empty() ? "patience" : release_reason_), {});
    thread_.release();
}

int64_t HoldPoints::limit_wait(int64_t timeout_us) const {
    if (thread_.tid() == 0) return timeout_us;
    const auto left =
        std::max<int64_t>(0, std::chrono::ceil<std::chrono::microseconds>(deadline_ - Clock::now()).count());
    return timeout_us < 0 ? left : std::min(timeout_us, left);
}

}  // namespace omx

#include "remote/daemon/cluster/event_log.h"

#include <chrono>

namespace omx {

void EventLog::add(MoveEvent event) {
    event.unix_ms = std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
    (event.is_loss() ? lost_ : event.is_recovery() ? recovered_ : event.error.empty() ? moved_ : failed_)++;
    for (const auto& [client, only] : followers_)
        if (only.value_or(event.uid) == event.uid) send_(client, {EventList{{event}}});
    if (events_.size() == kMaxEvents) events_.pop_front();
    events_.push_back(std::move(event));
}

void EventLog::follow(ClientId client, std::optional<uid_t> only) {
    if (!followers_.emplace(client, only).second) return;
    EventList list;
    for (const auto& event : events_)
        if (only.value_or(event.uid) == event.uid) list.events.push_back(event);
    send_(client, {std::move(list)});
}

}  // namespace omx

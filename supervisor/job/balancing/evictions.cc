#include "supervisor/job/balancing/evictions.h"

#include "loader/pages/family.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/migration/to_home/room_waits.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

using namespace std::chrono_literals;

// The balancer gets the first word on a bigger process, since it knows who else is on the way home.
constexpr uint64_t kSmallBytes = 32 << 20;
constexpr auto kBalancersTurn = 2s, kLapse = 3s, kTryAgain = 3s, kAnnounceAfter = 5s;

}  // namespace

void Evictions::on_evict(const EvictFrame& frame) {
    if (auto* p = table_.process(frame.pid); p && p->state.is_remote())
        add(*p, frame.memory_bytes, frame.reason, Clock::now() + kLapse);
}

void Evictions::add_for_good(const DeputyProcess& p, uint64_t bytes, const std::string& reason) {
    add(p, bytes, reason, Clock::time_point::max());
}

void Evictions::add(const DeputyProcess& p, uint64_t bytes, const std::string& reason, Clock::time_point lapses) {
    auto now = Clock::now();
    if (!has(p))
        requests_[p.pid] = {
            .moves = p.moves, .since = now, .next_try = p.balanced && bytes > kSmallBytes ? now + kBalancersTurn : now};
    auto& request = requests_.at(p.pid);
    request.bytes = bytes, request.reason = reason, request.lapses = std::max(request.lapses, lapses);
    next_look_.ring_in({});
}

bool Evictions::has(const DeputyProcess& p) const {
    auto found = requests_.find(p.pid);
    return found != requests_.end() && p.state.is_remote() && found->second.moves == p.moves;
}

void Evictions::look() {
    std::erase_if(requests_, [this](auto& each) {
        auto* p = table_.process(each.first);
        return !p || !has(*p) || Clock::now() > each.second.lapses;
    });
    for (auto& [pid, request] : requests_)
        if (auto* p = table_.process(pid); p && Clock::now() >= request.next_try) try_home(*p, request);
    if (!requests_.empty()) next_look_.ring_in(250ms);
}

void Evictions::try_home(DeputyProcess& p, Request& request) {
    if (p.is_moving()) return;
    // Its deputy may have kept the pages of its family.
    bool has_room = home_has_room(p.pid, request.bytes - std::min(request.bytes, estimate_shared_bytes(p.pid)));
    if (!has_room) p.why = fmt::format("it can't come home: {}", kNoMemoryLeft);
    if (Clock::now() - request.since > kAnnounceAfter && !p.why.text.empty() &&
        !std::exchange(request.is_announced, true))
        report_.say(fmt::format("{} has to leave its node ({}), but {}", p.program, request.reason, p.why.text));
    if (!has_room) return;
    request.next_try = Clock::now() + kTryAgain;
    p.state.call_off_return(false);
    p.state.want_home(request.reason);
}

}  // namespace omx

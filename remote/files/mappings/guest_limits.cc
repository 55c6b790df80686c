#include "remote/files/mappings/guest_limits.h"

#include <algorithm>

#include "loader/os/task_status.h"
#include "remote/base/node_log.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/lifecycle/restorer.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kAskAgain{1}, kAskAllAfter{10};

bool runs(const GuestProcess& p) { return p.stage == GuestProcess::Stage::running && !p.arrival && !p.killed; }

}  // namespace

uint64_t anonymous_bytes(const GuestProcess& p) {
    // A main thread that has ended shows no memory.
    TaskStatus status(HomeTid(p.threads.empty() ? p.pid.value : *p.threads.rbegin()));
    return (status.number("RssAnon").value_or(0) + status.number("VmSwap").value_or(0)) << 10;
}

void GuestLimits::on_verdict(MemoryVerdict verdict) {
    bool is_over = verdict.excess_bytes > 0;
    if (is_over && refuse_arrivals(verdict.reason())) return;
    is_over_ = is_over;
    suspend_guests();
    if (is_over) return evict(verdict);
    waits_since_.reset();
    next_request_ = {};
    asked_.clear();
}

// They are still whole where they come from.
bool GuestLimits::refuse_arrivals(std::string_view reason) {
    std::vector<GuestProcess*> arriving;
    for (const auto& [pid, p] : guests_.processes())
        if (!p->killed && (p->arrival ? !p->arrival->is_complete : p->rooms != nullptr)) arriving.push_back(p.get());
    for (auto* p : arriving) {
        p->awaited = false;  // Home is told.
        node_log(fmt::format("process {} of {} is refused: {}", p->pid.value, setup_.owner, reason));
        restorer_.image_failed(p->pid, fmt::format("there is no room for its memory: {}", reason));
    }
    return !arriving.empty();
}

// The child of a vfork and an exec must go on, because no process can leave in the middle of either.
void GuestLimits::suspend_guests() {
    bool suspends = is_over_ || waits_for_home_;
    std::vector<HomePid> pids;
    for (const auto& [pid, p] : guests_.processes()) pids.push_back(pid);
    for (auto pid : pids) {
        auto* p = guests_.process(pid);
        if (!p) continue;
        p->is_suspended = suspends && runs(*p) && !p->lender.value && !restorer_.restore_of(pid);
        signals_.update_freeze(*p);
    }
}

// The biggest go first. If they cannot, any other may have to.
void GuestLimits::evict(const MemoryVerdict& verdict) {
    auto now = Clock::now();
    if (now < next_request_) return;
    next_request_ = now + kAskAgain;
    std::vector<std::pair<uint64_t, GuestProcess*>> sized;
    for (const auto& [pid, p] : guests_.processes())
        if (runs(*p)) sized.emplace_back(anonymous_bytes(*p), p.get());
    std::ranges::sort(sized, std::greater(), [](auto& each) { return each.first; });
    bool one_has_gone = std::erase_if(asked_, [this](HomePid pid) { return !guests_.process(pid); }) > 0;
    if (!waits_since_ || one_has_gone) waits_since_ = now;
    auto waited = now - waits_since_.value_or(now);
    uint64_t asked_bytes = 0;
    for (auto [bytes, p] : sized) {
        if (asked_bytes >= verdict.excess_bytes && waited < kAskAllAfter) break;
        asked_bytes += bytes;
        link_.send(FrameType::evict, 0, EvictFrame{p->pid, bytes, std::string(verdict.reason())});
        if (asked_.insert(p->pid).second)
            node_log(fmt::format("process {} of {} has {} MiB and is asked to leave: {}", p->pid.value, setup_.owner,
                                 bytes >> 20, verdict.reason()));
    }
    bool one_leaves = std::ranges::any_of(sized, [](auto& each) {
        return each.second->homing || each.second->going_ahead;  // A pre-copy over a slow link takes any time.
    });
    if (sized.empty() || one_leaves || waited < std::chrono::seconds(setup_.patience_s)) return;
    auto [bytes, biggest] = sized.front();
    auto line = fmt::format("process {} ({} MiB) is ended: {}, and no other machine has taken it within {} s",
                            biggest->pid.value, bytes >> 20, verdict.reason(), setup_.patience_s);
    node_log(fmt::format("{} (it is of {})", line, setup_.owner));
    biggest->lost.emplace(line, "");
    kill_guest(*biggest);
}

}  // namespace omx

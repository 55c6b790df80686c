#include "remote/checkpoints/pages/snapshots.h"

#include <sched.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/os/memory_left.h"
#include "loader/tracing/next_stop.h"
#include "protocol/base/clocks.h"
#include "remote/process/records/guest_calls.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr double kShortageSeconds = 600;

// A fork's copy of locked memory is not locked, and its shared mappings would outlast the guest's. The daemon knows
// by the name that this is no guest.
bool park(HomeTid id, GuestProcess& p, std::span<const Region> regions) {
    auto child = injector_for(id, p);
    for (const auto& region : regions)
        if (region.kind >= RegionKind::shared_anonymous || (region.traits & trait::locked))
            if (child.call(SYS_munmap, region.start, region.end - region.start) != 0) return false;
    return child.call(SYS_prctl, PR_SET_NAME, p.scratch, 0, kWorkersOwnCall) == 0;
}

}  // namespace

bool is_in_snapshot(const Region& region) {
    return (region.kind == RegionKind::anonymous || region.kind == RegionKind::stack) &&
           !(region.traits & (trait::dont_fork | trait::wipe_on_fork | trait::locked));
}

bool Snapshots::has_room_for(HomePid guest, uint64_t bytes) const {
    auto others = std::ranges::count_if(guests_, [](const auto& each) { return each.second.value != 0; });
    return setup_.snapshots && monotonic_seconds() >= shortage_ends_ &&
           std::min(memory_status(guest).available, setup_.tasks.spare_bytes()) / static_cast<uint64_t>(2 + others) >
               bytes;
}

std::optional<pid_t> Snapshots::free_id() const {
    for (pid_t id = kFirstId; id <= kLastId; id++)
        if ((!guests_.contains(id) || !guests_.at(id).value) && kill(id, 0) < 0 && errno == ESRCH) return id;
    return std::nullopt;
}

std::optional<HomeTid> Snapshots::take(GuestThread& t, std::span<const Region> regions) {
    auto& p = *t.process;
    // An init cannot fork a sibling.
    auto id = is_kernel_cloning_() || p.container.is_init() ? std::nullopt : free_id();
    p.memory.through(t.tid);
    if (!id || !p.memory.write_forced(GuestAddr(p.scratch), std::as_bytes(std::span("stub"))) ||
        !NewIds::of_helper(*id, p.container.here.get()).choose(setup_.ns_last_pid.get()))
        return std::nullopt;
    pid_t made = inject_clone(t, {CLONE_PARENT | CLONE_FILES | SIGCHLD}).value;
    if (made != *id || !take_stop(HomeTid(made)) || !park(HomeTid(made), p, regions)) {
        kill_and_reap(made ? made : *id);  // A parent that is killed in its fork reports no child.
        return std::nullopt;
    }
    be_first_to_die(HomePid(made), true);
    guests_[made] = p.pid;
    return HomeTid(made);
}

bool Snapshots::is_alive(HomePid guest) const {
    uint64_t mask = 0;
    return std::ranges::any_of(guests_, [&](const auto& each) {
        return each.second == guest && tracee::signal_mask(HomeTid(each.first), mask);
    });
}

bool Snapshots::has_any() const {
    return std::ranges::any_of(guests_, [](const auto& each) { return each.second.value != 0; });
}

// Freeing its memory takes long, so the event loop reaps it.
void Snapshots::end(HomePid guest) {
    for (auto& [id, owner] : guests_) {
        if (owner != guest) continue;
        if (!is_alive(guest)) shortage_ends_ = monotonic_seconds() + kShortageSeconds;
        kill(id, SIGKILL);
        owner = HomePid();
    }
}

void Snapshots::vacate(pid_t id) {
    if (guests_.erase(id)) kill_and_reap(id);
}

bool Snapshots::drop_all() {
    bool had_any = has_any();
    shortage_ends_ = monotonic_seconds() + kShortageSeconds;
    while (!guests_.empty()) vacate(guests_.begin()->first);
    return had_any;
}

}  // namespace omx

#include "remote/checkpoints/pages/changed_pages.h"

#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "loader/procfs/maps.h"
#include "protocol/base/present.h"
#include "remote/process/records/guest_calls.h"
#include "remote/process/traps/filter.h"

namespace omx {
namespace {

uint64_t own_bytes_of(HomeTid tid) {
    TaskStatus status(tid);
    return (status.number("RssAnon").value_or(0) + status.number("VmSwap").value_or(0)) << 10;
}

// How much of `ranges` still has the content that `digests` describe.
uint64_t sample_unchanged_bytes(GuestProcess& p, const PageDigests& digests, const Ranges& ranges) {
    constexpr uint64_t kPagesPerSample = 32, kMostSamples = 200;
    uint64_t count = bytes_of(ranges) / kPage, skipped = 0, sampled = 0, same = 0;
    // An odd step does not keep hitting the same part of arrays whose rows are powers of two.
    const uint64_t step = (count / std::min(count / kPagesPerSample + 1, kMostSamples) | 1) * kPage;
    std::array<std::byte, kPage> page{};
    p.memory.through(HomeTid(*p.threads.rbegin()));
    for (auto [start, end] : ranges) {
        auto address = start + skipped;
        for (; address < end; address += step) {
            sampled++;
            if (p.memory.read(GuestAddr(address), page) == page.size() && digests.matches(address, page)) same++;
        }
        skipped = address - end;
    }
    p.memory.take_missing();
    p.memory.take_met_remote();
    return sampled ? count * kPage * same / sampled : 0;
}

UniqueFd new_userfault_of(GuestThread& t) {
    auto calls = injector_for(t.tid, *t.process);
    auto number = calls.call(SYS_userfaultfd, kUserfaultFlags, 0, 0, kWorkersOwnCall);
    if (number < 0) return {};
    auto ours = take_descriptor(t.tid, static_cast<int>(number));
    calls.call(SYS_close, number, 0, 0, kWorkersOwnCall);
    return std::move(ours).value_or(UniqueFd());
}

// New memory does not merge with tracked memory, so the worker has to see each mremap from now on.
bool stop_at_mremap(GuestThread& t) {
    auto& p = *t.process;
    struct {
        sock_fprog program;
        std::array<sock_filter, 4> code;
    } filter{{4, std::bit_cast<sock_filter*>(p.scratch + sizeof(sock_fprog))},
             {{BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
               BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mremap, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
               BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)}}};
    p.memory.through(t.tid);
    return p.memory.write_forced(GuestAddr(p.scratch), std::as_bytes(std::span(&filter, 1))) &&
           injector_for(t.tid, p).call(SYS_seccomp, SECCOMP_SET_MODE_FILTER, kAddedFilterFlags, p.scratch,
                                       kWorkersOwnCall) == 0;
}

}  // namespace

checkpoint::Number ChangedPages::compare_with(checkpoint::Number base) {
    if (number_ != base || base == 0) number_ = 0, digests_.reset(), is_tracked_ = false;
    return number_;
}

void ChangedPages::add(const checkpoint::Digests& told) {
    if (std::exchange(number_, told.number) != told.number || !digests_)
        digests_.emplace(told.seed, PageDigests::Gaps::hold_nothing);
    is_tracked_ &= told.number == checkpoint::kFirstNumber;
    digests_->put(told.address, told.digests);
}

void ChangedPages::try_to_track(GuestThread& t) {
    if (std::exchange(has_tried_tracking_, true)) return;
    tracker_ = WriteTracker::of(t.tid, new_userfault_of(t));
    if (tracker_ && !stop_at_mremap(t)) tracker_.reset();
}

void ChangedPages::track_from_arrival(GuestThread& t) {
    constexpr uint64_t kLargeBytes = 8 << 20;
    if (own_bytes_of(t.tid) > kLargeBytes) try_to_track(t);
    if (!tracker_) return;
    std::vector<Region> regions;
    for (const auto& mapping : maps_of(t.tid))
        if (mapping.is_anonymous() && !mapping.shared)
            regions.push_back({.start = mapping.start, .end = mapping.end, .kind = RegionKind::anonymous});
    track_again(*tracker_, regions);
    is_tracked_ = true;
}

ChangedPages::Estimate ChangedPages::estimate(GuestProcess& p) const {
    constexpr uint64_t kWorthSampling = 256 << 10;
    HomeTid tid(*p.threads.rbegin());
    uint64_t bytes = own_bytes_of(tid);
    const auto clean = is_tracked_ ? present(tracker_).clean(tracked_).value_or(Ranges()) : Ranges();
    uint64_t to_hash = bytes - std::min(bytes, bytes_of(clean));
    uint64_t same = 0;
    if (digests_ && to_hash > kWorthSampling)
        same = sample_unchanged_bytes(p, *digests_, without(digests_->index().ranges(), clean));
    return {bytes, to_hash, to_hash - std::min(to_hash, same)};
}

ChangedPages::Estimate ChangedPages::begin_pass(GuestThread& t, bool may_track) {
    auto& homing = *t.process->homing;
    number_ = 0;
    if (!digests_) digests_.emplace(new_digest_seed(), PageDigests::Gaps::hold_nothing);
    constexpr uint64_t kWorthTracking = 2 << 20;
    uint64_t bytes = own_bytes_of(t.tid);
    if (may_track && bytes > kWorthTracking) try_to_track(t);
    auto unchanged = tracker_ ? track_again(*tracker_, homing.regions) : Ranges();
    if (!std::exchange(is_tracked_, tracker_.has_value())) unchanged.clear();
    take_parts(homing.own, unchanged);
    uint64_t left = bytes - std::min(bytes, bytes_of(unchanged));
    visited_ = std::move(unchanged);
    return {bytes, left, left};
}

// Returns the pages that are certainly as they were at the previous call. Any failure merely costs hashing.
Ranges ChangedPages::track_again(WriteTracker& tracker, std::span<const Region> regions) {
    // New memory does not merge with tracked memory, so a growing heap gains a mapping whenever more of it is tracked.
    constexpr uint64_t kLeastBytes = 512 << 10, kMostRegions = 8192;
    // Neighbours are joined, because guard pages cut a mapping into regions.
    Ranges old, fresh;
    for (const auto& region : regions)
        if (region.kind == RegionKind::anonymous && !(region.traits & trait::grows_down))
            append(tracker.is_tracked(region.start) ? old : fresh, {region.start, region.end});
    auto unchanged = tracker.clean(old).value_or(Ranges());
    for (auto range : fresh)
        if (range.end - range.start >= kLeastBytes && regions.size() <= kMostRegions && tracker.track(range))
            old.push_back(range);
    tracked_ = united({}, std::move(old));
    for (auto range : without(tracked_, unchanged)) std::ignore = tracker.protect_all({range});
    return unchanged;
}

PageSource::Run ChangedPages::take_changed(PageSource::Run& rest) {
    auto from = rest.address;
    auto changed = present(digests_).take_changed(rest);
    append(visited_, {from, rest.address});
    return changed;
}

Ranges ChangedPages::finish_pass(checkpoint::Number number) {
    number_ = number;
    auto gone = without(present(digests_).index().ranges(), united({}, std::exchange(visited_, {})));
    for (auto range : gone) present(digests_).erase(range);
    return gone;
}

void ChangedPages::stop_tracking() {
    tracker_.reset();
    has_tried_tracking_ = is_tracked_ = false;
}

}  // namespace omx

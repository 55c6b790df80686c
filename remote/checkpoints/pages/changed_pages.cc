#include "remote/checkpoints/pages/changed_pages.h"

#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "protocol/base/present.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/traps/filter.h"

namespace omx {
namespace {

uint64_t own_bytes_of(HomeTid tid) {
    TaskStatus status(tid);
    return (status.number("RssAnon").value_or(0) + status.number("VmSwap").value_or(0)) << 10;
}

uint64_t sample_unchanged_bytes(GuestProcess& p, const CheckpointDigests& digests) {
    constexpr size_t kPagesPerSample = 32, kMostSamples = 200;
    auto addresses = digests.sample(std::min<size_t>(digests.page_count() / kPagesPerSample + 1, kMostSamples));
    std::array<std::byte, kPage> page{};
    p.memory.through(HomeTid(*p.threads.rbegin()));
    auto same = std::ranges::count_if(addresses, [&](uint64_t address) {
        return p.memory.read(GuestAddr(address), page) == page.size() && digests.has(address, page);
    });
    p.memory.take_missing();
    p.memory.take_met_remote();
    return addresses.empty() ? 0 : digests.page_count() * kPage * static_cast<uint64_t>(same) / addresses.size();
}

UniqueFd new_userfault_of(GuestThread& t) {
    auto instruction = t.process->system_call;
    auto number = make_call(t, instruction, SYS_userfaultfd, {kUserfaultFlags, 0, 0, kWorkersOwnCall}).value_or(-1);
    if (number < 0) return {};
    auto ours = take_descriptor(t.tid, static_cast<int>(number));
    make_call(t, instruction, SYS_close, {static_cast<uint64_t>(number), 0, 0, kWorkersOwnCall});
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
           make_call(t, p.system_call, SYS_seccomp,
                     {SECCOMP_SET_MODE_FILTER, kAddedFilterFlags, p.scratch, kWorkersOwnCall}) == 0;
}

}  // namespace

checkpoint::Number ChangedPages::compare_with(checkpoint::Number base) {
    if (number_ != base || base == 0) number_ = 0, digests_.reset(), is_tracked_ = false;
    return number_;
}

void ChangedPages::add(const checkpoint::Digests& told) {
    if (std::exchange(number_, told.number) != told.number || !digests_) digests_.emplace(told.seed);
    is_tracked_ = false;
    digests_->add(told.address, told.digests);
}

ChangedPages::Estimate ChangedPages::estimate(GuestProcess& p) const {
    constexpr uint64_t kWorthSampling = 256 << 10;
    HomeTid tid(*p.threads.rbegin());
    uint64_t bytes = own_bytes_of(tid);
    uint64_t to_hash = bytes - std::min(bytes, is_tracked_ ? present(tracker_).unchanged_bytes(tid) : 0);
    bool samples = digests_ && to_hash > std::max(kWorthSampling, bytes / 32);
    uint64_t same = samples ? sample_unchanged_bytes(p, present(digests_)) : 0;
    return {bytes, to_hash, std::min(to_hash, bytes - std::min(bytes, same))};
}

ChangedPages::Estimate ChangedPages::begin_pass(GuestThread& t, bool may_track) {
    auto& homing = *t.process->homing;
    number_ = 0;
    if (!digests_) digests_.emplace(new_digest_seed());
    constexpr uint64_t kWorthTracking = 2 << 20;
    uint64_t bytes = own_bytes_of(t.tid);
    if (may_track && bytes > kWorthTracking && !std::exchange(has_tried_tracking_, true)) {
        tracker_ = WriteTracker::of(new_userfault_of(t));
        if (tracker_ && !stop_at_mremap(t)) tracker_.reset();
    }
    auto unchanged = tracker_ ? tracker_->take_unchanged(t.tid, homing.regions) : Ranges();
    if (!std::exchange(is_tracked_, tracker_.has_value())) unchanged.clear();
    auto others = without({{0, kUserEnd}}, unchanged);
    for (auto range : std::exchange(homing.own, {})) {
        for (auto [start, end] : without(others, {}, {range.start, range.end}))
            range.start = start, range.end = end, homing.own.push_back(range);
    }
    for (auto range : unchanged) digests_->keep(range);
    uint64_t left = bytes - std::min(bytes, bytes_of(unchanged));
    return {bytes, left, left};
}

bool ChangedPages::visit(uint64_t address, View page) { return present(digests_).visit(address, page); }

Ranges ChangedPages::finish_pass(checkpoint::Number number) {
    number_ = number;
    return present(digests_).finish_pass();
}

void ChangedPages::stop_tracking() {
    tracker_.reset();
    has_tried_tracking_ = is_tracked_ = false;
}

}  // namespace omx

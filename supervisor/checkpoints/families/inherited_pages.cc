#include "supervisor/checkpoints/families/inherited_pages.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "loader/pages/family.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kLookEvery{1};

// Other traits would stick to the mapping, even if the guest has dropped them.
bool is_plain(const Region& region) {
    constexpr uint32_t kHarmless = trait::no_reserve | trait::huge_pages | trait::no_huge_pages;
    return region.kind == RegionKind::anonymous && !(region.traits & ~kHarmless) && (region.prot & PROT_READ);
}

bool is_unreserved(const Region& region) { return (region.traits & trait::no_reserve) != 0; }

// The pages would count against the limit, beside the deputy's buffers.
bool has_address_limit(HomePid pid) {
    return std::ranges::any_of(std::array{RLIMIT_AS, RLIMIT_DATA}, [pid](auto resource) {
        rlimit limit{};
        return prlimit(pid.value, resource, nullptr, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY;
    });
}

SlotOp unmap_staging_area() { return op(SYS_munmap, {kStagingArea.start, kStagingArea.end - kStagingArea.start}); }

// A deputy that has most of them alone wastes memory. Deputies among themselves keep one copy while home can spare it.
bool is_worth_keeping(HomePid pid, const Staging& staging, bool is_home_short) {
    Ranges places;
    for (const auto& staged : staging) places.push_back(staged.place());
    auto [present, shared] = sample_sharing(pid, places);
    if (present == 0) return true;  // They have not been moved yet.
    if (2 * shared <= present || has_address_limit(pid)) return false;
    if (!is_home_short) return true;
    auto parent = parent_of(pid);
    return 2 * sample_sharing(parent, ranges_of(staging)).shared > present;
}

}  // namespace

std::vector<SlotOp> slot_ops(const std::vector<MemoryCall>& calls) {
    std::vector<SlotOp> ops;
    ops.reserve(calls.size());
    for (const auto& call : calls) ops.push_back(op(static_cast<uint32_t>(call.number), call.args));
    return ops;
}

void InheritedPages::add(HomePid pid, Record record) {
    if (record.staging.empty()) return;
    records_[pid] = std::move(record);
    if (!next_look_.is_set()) next_look_.ring_in(kLookEvery);
}

std::vector<SlotOp> InheritedPages::keep(HomePid pid, const Image& image, const Family& family) {
    constexpr size_t kMostHoles = 1024;
    if (!family || has_address_limit(pid)) return {};
    // Only a write makes such a page safe again, and a return would leave that out if the contents were equal.
    auto shared = without(shared_pages(pid, family.rooms), lazily_freed(pid));
    std::vector<SlotOp> ops;
    Record record;
    AddressGaps taken;
    Ranges holes;
    for (const auto& region : image.regions) {
        AddressRange whole{region.start, region.end};
        auto common = is_plain(region) ? without(shared, {}, whole) : Ranges();
        auto staged = common.empty() ? std::nullopt : stage(whole, is_unreserved(region), taken);
        if (!staged) continue;
        uint64_t bytes = region.end - region.start;
        ops.push_back(op(SYS_mremap, {region.start, bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, staged->at}));
        ops.push_back(op(SYS_mprotect, {staged->at, bytes, PROT_READ | PROT_WRITE}));
        for (auto own : without({whole}, common)) holes.push_back(staged->part(own).place());
        record.staging.push_back(*staged);
        record.bytes += omx::bytes_of(common);
    }
    std::ranges::sort(holes, std::greater(), [](auto hole) { return hole.end - hole.start; });
    holes.resize(std::min(holes.size(), kMostHoles));
    for (auto [start, end] : holes) ops.push_back(op(SYS_madvise, {start, end - start, MADV_DONTNEED}));
    for (auto& each : ops) each.flags = OMX_OP_MAY_FAIL;
    add(pid, std::move(record));
    return ops;
}

uint64_t InheritedPages::bytes_of(HomePid pid) const {
    auto found = records_.find(pid);
    return found == records_.end() ? 0 : found->second.bytes;
}

bool InheritedPages::are_under_limit(HomePid pid) const { return records_.contains(pid) && has_address_limit(pid); }

// The pages may still be on their way to the staging area. The empty record stays until that is over.
std::vector<SlotOp> InheritedPages::give_up(Process& p) {
    auto found = records_.find(p.pid);
    if (found == records_.end()) return {};
    if (!std::exchange(found->second, {}).staging.empty()) {
        p.emptying.push_back(unmap_staging_area());
        p.state.ask(Next::watch_errands);
    }
    if (p.emptying.empty()) records_.erase(found);
    return {unmap_staging_area()};
}

// A step may have failed, and an aborted migration may have used a mapping up.
Staging InheritedPages::mapped(HomePid pid) const {
    auto found = records_.find(pid);
    if (found == records_.end()) return {};
    auto maps = maps_of(pid);
    Staging staging;
    std::ranges::copy_if(found->second.staging, std::back_inserter(staging), [&](const StagedRange& staged) {
        auto entry = std::ranges::lower_bound(maps, staged.at, {}, &MapsEntry::start);
        return entry != maps.end() && entry->start == staged.at && entry->end == staged.place().end &&
               entry->prot == (PROT_READ | PROT_WRITE);
    });
    return staging;
}

Staging InheritedPages::staging_for(HomePid pid, std::span<const Room> rooms) const {
    Staging all = mapped(pid), used;
    for (auto [range, no_reserve] : rooms)
        if (const auto* staged = find_staged(all, range);
            staged && staged->covers(range) && staged->no_reserve == no_reserve)
            used.push_back(staged->part(range));
    return used;
}

Result<Unstaging> InheritedPages::restore(HomePid pid, std::span<const Region> regions, const Ranges& wanted) {
    Staging all = mapped(pid), used;
    Ranges valid;
    for (const auto& region : regions) {
        const auto* staged = is_plain(region) ? find_staged(all, {region.start, region.start + kPage}) : nullptr;
        if (!staged || staged->no_reserve != is_unreserved(region)) continue;
        AddressRange common{region.start, std::min(region.end, staged->end)};
        used.push_back(staged->part(common));
        std::ranges::copy(without(wanted, {}, common), std::back_inserter(valid));
    }
    if (auto found = records_.find(pid); found != records_.end()) found->second.restored = valid;
    return unstage(used, regions, valid);
}

Staging InheritedPages::restored(HomePid pid) const {
    Staging in_place;
    if (auto found = records_.find(pid); found != records_.end())
        for (auto [start, end] : found->second.restored) in_place.push_back({start, end, start});
    return in_place;
}

bool InheritedPages::fill(Process& p, uint64_t address, View data) const {
    auto& homecoming = *p.homecoming;
    auto found = records_.find(p.pid);
    if (found == records_.end() || !overlaps(found->second.restored, {address, address + data.size()}))
        return homecoming.fill(address, data);
    // The run may go on into the mapping of a file, which must not be read.
    Ranges equal;
    Bytes there;
    for (auto [start, end] : without(found->second.restored, {}, {address, address + data.size()})) {
        there.resize(end - start);
        if (pread(homecoming.memory.get(), there.data(), there.size(), static_cast<off_t>(start)) != std::ssize(there))
            continue;
        for (auto at = start; at + kPage <= end; at += kPage)
            if (std::memcmp(&there[at - start], &data[at - address], kPage) == 0) append(equal, {at, at + kPage});
    }
    return std::ranges::all_of(without({{address, address + data.size()}}, equal), [&](auto changed) {
        return homecoming.fill(changed.start, data.subspan(changed.start - address, changed.end - changed.start));
    });
}

void InheritedPages::look() {
    constexpr uint64_t kShortBelowOneIn = 10;
    if (records_.empty()) return;
    auto home = memory_status(records_.begin()->first);
    std::erase_if(records_, [&](const auto& each) {
        auto* p = table_.process(each.first);
        if (!p || !p->state.is_remote() || p->state.is_recovering() || p->homecoming || p->coming_ahead ||
            !p->emptying.empty() ||
            is_worth_keeping(p->pid, each.second.staging, home.available < home.total / kShortBelowOneIn))
            return false;
        p->emptying.push_back(unmap_staging_area());
        p->state.ask(Next::watch_errands);
        return true;
    });
    next_look_.ring_in(kLookEvery);
}

void InheritedPages::join(MigrationRegistry& registry) {
    auto record_of = [this](const Process& p) {
        auto found = records_.find(p.pid);
        return found == records_.end() ? Record() : Record{found->second.staging, found->second.bytes};
    };
    auto resume = [this](Process& p, Resumption how) {
        if (how == Resumption::came_home) records_.erase(p.pid);
    };
    registry.add({.resume = resume,
                  .save = [=](Process& p, Parcel& parcel) { parcel.put(record_of(p)); },
                  .load = [this](Process& p, Parcel& parcel) { add(p.pid, parcel.take<Record>()); },
                  .inherit = [=, this](Process& parent, Process& child) { add(child.pid, record_of(parent)); },
                  .forget = [this](Process& p, ProgramEnd) { records_.erase(p.pid); }});
}

}  // namespace omx

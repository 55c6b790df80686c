#include "supervisor/process/parasite/slots.h"
#include "loader/pages/staging.h"
#include "supervisor/base/slow_io/parcel.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <algorithm>
#include <bit>

namespace omx {

namespace {
constexpr size_t kSlotDataBytes = OMX_SLOT_BYTES - OMX_PAGE;
constexpr uint64_t kKeptBigBytes = 4 << 20;
uint64_t round_to_pages(uint64_t n) { return (n + OMX_PAGE - 1) & ~uint64_t{OMX_PAGE - 1}; }
}  // namespace

SlotOp op(uint32_t nr, std::array<uint64_t, 6> args, uint32_t flags) { return SlotOp{nr, flags, args, 0}; }

void append_ops(std::vector<SlotOp>& ops, const SystemCalls& calls, uint32_t flags) {
    for (const auto& call : calls) ops.push_back(op(call.nr, call.args, flags | (call.may_fail ? OMX_OP_MAY_FAIL : 0)));
}

std::vector<SlotOp> ops_for(const SystemCalls& calls, uint32_t flags) {
    std::vector<SlotOp> ops;
    append_ops(ops, calls, flags);
    return ops;
}

std::vector<int64_t> results_in(Slot& slot) {
    std::vector<int64_t> results;
    for (const auto& done : std::span(ops_of(slot), slot.op_count)) results.push_back(done.result);
    return results;
}

bool is_in_deputy_area(AddressRange range) {
    constexpr std::pair<uint64_t, uint64_t> places[] = {
        {OMX_BLOB_BASE, OMX_BLOB_BYTES}, {OMX_SLOTS_BASE, OMX_SLOTS_SPAN + OMX_WINDOW_SPAN},
        {kStagingArea.start, kStagingArea.end - kStagingArea.start}, {OMX_BIG_BASE, OMX_BIG_SPAN}};
    for (auto [start, bytes] : places)
        if (range.start < start + bytes && start < range.end) return true;
    return false;
}

Status leave_room_for_deputy(const std::vector<Region>& regions) {
    for (auto& g : regions)
        if (is_in_deputy_area({g.start, g.end}))
            return fail(fmt::format("memory at {:x} is where its deputy's is", g.start));
    return {};
}

Status may_make_slots() {
    static_assert(uint64_t{SlotMemory::kMaxSlots} * OMX_SLOT_BYTES <= OMX_BIG_OFFSET);
    rlimit file_size{};
    if (getrlimit(RLIMIT_FSIZE, &file_size) == 0 && file_size.rlim_cur >= uint64_t{2} * OMX_BIG_OFFSET) return {};
    return fail("omxsup may not make files of 2 GiB (ulimit -f), and its deputy's memory counts as one");
}

Status leaves_room(const Image& image) {
    constexpr uint64_t kLeast = 16 << 20;
    uint64_t mapped = 0;
    for (auto& r : image.regions) mapped += r.end - r.start;
    if (image.limits.as_soft >= mapped + kLeast) return {};
    return fail("it may hardly have more memory than it has (ulimit -v)");
}

Result<std::unique_ptr<SlotMemory>> SlotMemory::make(UniqueFd memfd) {
    if (ftruncate(memfd.get(), OMX_BIG_OFFSET + OMX_PAGE) != 0)
        return fail_errno("can't size a deputy's slots (does a file size limit, ulimit -f, forbid it?)");
    std::unique_ptr<SlotMemory> slots(new SlotMemory(std::move(memfd)));
    if (!slots->map_more()) return fail_errno("can't map a deputy's slots");
    return slots;
}

void SlotMemory::save(Parcel& parcel) const { parcel.put(memfd_, used_, slots_there_, big_there_, big_size_); }

std::unique_ptr<SlotMemory> SlotMemory::load(Parcel& parcel) {
    std::unique_ptr<SlotMemory> slots(new SlotMemory(parcel.take<UniqueFd>()));
    parcel.get(slots->used_, slots->slots_there_, slots->big_there_, slots->big_size_);
    while (slots->ours_.size() < slots->used_.size())
        if (!slots->map_more()) return nullptr;
    return slots;
}

// As many again. Those that we have stay where they are, and room for all that there could be is more than `ulimit -v` may allow.
bool SlotMemory::map_more() {
    size_t have = ours_.size(), more = std::max<size_t>(have, 1);
    UniqueMapping slots(more * OMX_SLOT_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, memfd_.get(), have * OMX_SLOT_BYTES);
    if (!slots) return false;
    for (size_t i = 0; i < more; i++) ours_.push_back(slots.data() + i * OMX_SLOT_BYTES);
    slot_mappings_.push_back(std::move(slots));
    return true;
}

std::optional<unsigned> SlotMemory::take_slot() {
    auto free = std::find(used_.begin(), used_.end(), false);
    auto index = static_cast<unsigned>(free - used_.begin());
    if (index >= kMaxSlots || (index == ours_.size() && !map_more())) return std::nullopt;
    if (free == used_.end())
        used_.push_back(true);
    else
        *free = true;
    std::memset(static_cast<void*>(&slot(index)), 0, OMX_OPS);
    return index;
}

void SlotMemory::give_back(unsigned index) { used_.at(index) = false; }

std::vector<SlotOp> SlotMemory::growth_for(unsigned index) {
    return slots_there_.growth_to(uint64_t{std::min(kMaxSlots, std::bit_ceil(index + 1))} * OMX_SLOT_BYTES);
}

SlotMemory::Big SlotMemory::take_big(uint64_t bytes) {
    bytes = round_to_pages(bytes);
    uint64_t offset = big_used_.empty() ? 0 : big_used_.rbegin()->first + big_used_.rbegin()->second;
    if (offset + bytes > big_size_) {
        big_size_ = offset + bytes;
        if (ftruncate(memfd_.get(), static_cast<off_t>(OMX_BIG_OFFSET + big_size_)) != 0) return {};
    }
    if (!kept_ && offset == 0 && bytes <= kKeptBigBytes) kept_ = UniqueMapping::shared(memfd_.get(), kKeptBigBytes, OMX_BIG_OFFSET);
    bool is_kept = kept_ && offset + bytes <= kept_.size();
    if (!is_kept) {
        auto own = UniqueMapping::shared(memfd_.get(), bytes, OMX_BIG_OFFSET + offset);
        if (!own) return {};
        big_mappings_[offset] = std::move(own);
    }
    big_used_[offset] = bytes;
    return {offset, bytes, is_kept ? kept_.data() + offset : big_mappings_[offset].data()};
}

void SlotMemory::give_back(const Big& big) {
    big_used_.erase(big.offset);
    if (!big_mappings_.erase(big.offset)) return;
    // What one huge call needed must not stay with an idle guest.
    fallocate(memfd_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(OMX_BIG_OFFSET + big.offset),
              static_cast<off_t>(big.bytes));
}

std::vector<SlotOp> SlotMemory::growth_for(const Big& big) {
    return big_there_.growth_to(big.offset + big.bytes + OMX_PAGE);      // the last page is never a guard, as it is what grows
}

void SlotMemory::note_growth(unsigned index) {
    std::span done(ops_of(slot(index)), std::min<size_t>(slot(index).op_count, OMX_MAX_OPS));
    slots_there_.note_results(done), big_there_.note_results(done);
}

SlotArena::SlotArena(std::shared_ptr<SlotMemory> memory, unsigned slot) : memory_(std::move(memory)), slot_(slot) {}
SlotArena::~SlotArena() {
    for (auto& b : bigs_) memory_->give_back(b);
}

SlotMemory::Big SlotArena::take(size_t bytes) {
    auto big = memory_->take_big(bytes);
    if (!big.ours) return big;
    // One growth covers all of them, whatever their order: only the last matters.
    auto growth = memory_->growth_for(big);
    before.erase(before.begin(), before.begin() + static_cast<ptrdiff_t>(std::exchange(growth_ops_, growth.size())));
    before.insert(before.begin(), growth.begin(), growth.end());
    bigs_.push_back(big);
    chunk_open_ = false;
    return big;
}

Arena::Piece SlotArena::allocate(size_t bytes, size_t alignment) {
    auto round_up = [&](size_t n) { return (n + alignment - 1) / alignment * alignment; };
    if (size_t at = round_up(used_); at + bytes <= kSlotDataBytes) {
        used_ = at + bytes;
        return {memory_->slot_data(slot_) + at, SlotMemory::slot_address(slot_) + OMX_PAGE + at};
    }
    // Many small pieces (a huge argument list) share chunks; each chunk costs an operation, so they double.
    if (!chunk_open_ || round_up(chunk_used_) + bytes > bigs_.back().bytes) {
        size_t chunk = std::max(bytes, chunk_open_ ? 2 * bigs_.back().bytes : 0);
        if (bytes < kSlotDataBytes) chunk = std::max<size_t>(chunk, 4 * kSlotDataBytes);
        if (!take(chunk).ours) return {};
        chunk_used_ = 0;
        chunk_open_ = true;
    }
    size_t at = round_up(chunk_used_);
    chunk_used_ = at + bytes;
    return {bigs_.back().ours + at, DeputyAddr(OMX_BIG_BASE + bigs_.back().offset + at)};
}

Arena::Piece SlotArena::allocate_before_guard(size_t bytes) {
    uint64_t pages = round_to_pages(bytes);
    auto big = take(pages + OMX_PAGE);
    if (!big.ours) return {};
    uint64_t guard = OMX_BIG_BASE + big.offset + pages;
    before.push_back(op(SYS_mprotect, {guard, OMX_PAGE, PROT_NONE, 0, 0, 0}, OMX_OP_STOP_ON_ERROR));
    after.push_back(op(SYS_mprotect, {guard, OMX_PAGE, PROT_READ | PROT_WRITE, 0, 0, 0}, OMX_OP_ALWAYS));
    return {big.ours + (pages - bytes), DeputyAddr(guard - bytes)};
}

}  // namespace omx

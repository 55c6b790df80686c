// A deputy process's slots as the supervisor sees them, and the arena that lays a call's buffers out in them.
// One memfd per process (S4), mapped shared by both: slots at offset 0, the big area at OMX_BIG_OFFSET.
#pragma once
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "loader/image/image.h"
#include "loader/image/system_call.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/base/unique_fd.h"
#include "protocol/base/unique_mapping.h"
#include "supervisor/process/parasite/deputy_area.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {

class Parcel;

class SlotMemory {
public:
    static constexpr unsigned kMaxSlots = 16000;     // fewer than a job may have threads: JobLimits
    // Sizes the memfd and maps it. Slot 0 and one page of the big area are mapped by the blob itself.
    static Result<std::unique_ptr<SlotMemory>> make(UniqueFd memfd);
    // For a deputy without calls. Null if its memory cannot be mapped.
    void save(Parcel&) const;
    static std::unique_ptr<SlotMemory> load(Parcel&);

    Slot& slot(unsigned index) { return *reinterpret_cast<Slot*>(ours_.at(index)); }
    std::byte* slot_data(unsigned index) { return ours_.at(index) + OMX_PAGE; }
    static DeputyAddr slot_address(unsigned index) {
        return DeputyAddr(OMX_SLOTS_BASE + uint64_t{index} * OMX_SLOT_BYTES);
    }

    // A free slot for a new thread; nullopt when there are none left.
    std::optional<unsigned> take_slot();
    void give_back(unsigned index);
    // Operations that make the deputy map all slots up to `index`, before a thread may use it. May be empty.
    std::vector<SlotOp> growth_for(unsigned index);

    // Room in the big area: whole pages at a time, given back when the call is over.
    struct Big {
        uint64_t offset = 0, bytes = 0;
        std::byte* ours = nullptr;
    };
    Big take_big(uint64_t bytes);
    void give_back(const Big&);
    std::vector<SlotOp> growth_for(const Big&);
    // The deputy has finished what was posted to this slot.
    void note_growth(unsigned index);

private:
    explicit SlotMemory(UniqueFd memfd) : memfd_(std::move(memfd)) {}
    bool map_more();
    UniqueFd memfd_;
    std::vector<UniqueMapping> slot_mappings_;
    std::vector<std::byte*> ours_;           // where we have each slot
    std::vector<bool> used_{true};
    DeputyArea slots_there_{OMX_SLOTS_BASE, OMX_SLOT_BYTES}, big_there_{OMX_BIG_BASE, OMX_PAGE};
    uint64_t big_size_ = OMX_PAGE;           // in the memfd
    std::map<uint64_t, uint64_t> big_used_;  // offset -> bytes
    std::map<uint64_t, UniqueMapping> big_mappings_;  // By offset, for those that lie beyond `kept_`.
    UniqueMapping kept_;  // of the first pages, kept between calls: no page faults in a loop of big reads
};

// Lays out one call's buffers: in the slot's data area while they fit, else in the big area.
class SlotArena : public Arena {
public:
    SlotArena(std::shared_ptr<SlotMemory>, unsigned slot);
    ~SlotArena() override;
    SlotArena(const SlotArena&) = delete;
    Piece allocate(size_t bytes, size_t alignment) override;
    Piece allocate_before_guard(size_t bytes) override;
    DeputyAddr bad_address() const override { return DeputyAddr(OMX_BIG_BASE - 0x100000); }

    // To be run before and after the guest's call.
    std::vector<SlotOp> before, after;

private:
    std::shared_ptr<SlotMemory> memory_;  // A removed thread's call outlives its process's use of the memory.
    unsigned slot_;
    size_t used_ = 0;        // of the slot's data area
    size_t chunk_used_ = 0;  // of the last of `bigs_`, if that is a chunk for many pieces
    bool chunk_open_ = false;
    std::vector<SlotMemory::Big> bigs_;
    size_t growth_ops_ = 0;  // at the front of `before`

    SlotMemory::Big take(size_t bytes);
};

// What a thread of a deputy still has to do: each gives operations, all of which must succeed. What the ones before
// have brought stands in its slot.
using Errands = std::deque<std::function<Result<std::vector<SlotOp>>()>>;

SlotOp op(uint32_t nr, std::array<uint64_t, 6> args, uint32_t flags = 0);
void append_ops(std::vector<SlotOp>&, const SystemCalls&, uint32_t flags = 0);
std::vector<SlotOp> ops_for(const SystemCalls&, uint32_t flags = 0);
// Of the operations that were posted last.
std::vector<int64_t> results_in(Slot&);

bool is_in_deputy_area(AddressRange);
// Whether a program with these could be in one address space with its deputy, which it is for a moment on each journey.
Status leave_room_for_deputy(const std::vector<Region>&);
// Both halves of a guest map something besides its own memory, and its limit counts that: who has little left could tell.
Status leaves_room(const Image&);
// Asked before a process becomes a deputy, which dies without them.
Status may_make_slots();

}  // namespace omx

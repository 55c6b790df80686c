// The pages that the checkpoints of a family have in common, each stored once and found by its digest. All supervisors
// of a job may use it at the same time. It only grows, up to a capacity, and ends with its last user.
#pragma once
#include <functional>
#include <memory>

#include "loader/pages/page_digests.h"
#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"

namespace omx {

class FamilyStore {
public:
    using Slot = uint32_t;  // The number of a page in the file, from 1. 0 stands for none.
    static constexpr Slot kMostPages = 1 << 30;
    // Asked before the file grows by so many bytes.
    using MayGrow = std::function<Status(int file, uint64_t bytes)>;

    // One that is loaded from a parcel, or made of another's files, can only be read until `map_index` has succeeded.
    FamilyStore() = default;
    FamilyStore(UniqueFd pages, UniqueFd index) : pages_(std::move(pages)), index_file_(std::move(index)) {}
    // For a family whose members share about so many bytes.
    static Result<FamilyStore> create(UniqueFd empty_file, uint64_t lineage, uint64_t shared_bytes);
    bool map_index();

    // Returns a slot for each page. It is 0 if the page could not be stored here.
    std::vector<Slot> add(View pages, const MayGrow&);
    [[nodiscard]] bool has_room_for(uint64_t shared_bytes) const;
    [[nodiscard]] uint64_t lineage() const;  // 0 without an index. The next two need one.
    [[nodiscard]] DigestSeed seed() const;
    [[nodiscard]] PageDigest digest_at(Slot) const;
    // By this supervisor.
    [[nodiscard]] uint64_t added_bytes() const { return added_bytes_; }
    [[nodiscard]] int pages_fd() const { return pages_.get(); }
    [[nodiscard]] int index_fd() const { return index_file_.get(); }

    OMX_FIELDS(pages_, index_file_)

private:
    struct Index;
    [[nodiscard]] Slot& entry_for(const PageDigest&) const;
    bool lock();
    void append(View pages, std::span<const PageDigest>, std::span<Slot>, const MayGrow&);

    // The index is closed first. So whoever could open it through /proc after the pages has the right pages.
    UniqueFd pages_, index_file_;
    std::shared_ptr<Index> index_;
    uint64_t added_bytes_ = 0;
    bool is_lock_stuck_ = false;
};

}  // namespace omx

// The memory of one process's checkpoint, in a file without a name. An increment goes to unused parts of the file, so
// the checkpoint stays whole until commit(), which cannot fail. Pages that the process shares are in a FamilyStore,
// and those that it has locked in LockedPages.
#pragma once
#include <functional>
#include <optional>

#include "loader/pages/page_index.h"
#include "loader/pages/page_source.h"
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"
#include "supervisor/checkpoints/families/family_store.h"
#include "supervisor/checkpoints/pages/locked_pages.h"

namespace omx {

class PageStore {
public:
    using MayGrow = FamilyStore::MayGrow;
    using Run = PageSource::Run;

    // It has no file until one is loaded from a parcel, which is never in the middle of an increment.
    PageStore() = default;
    explicit PageStore(UniqueFd empty_file) : file_(std::move(empty_file)) {}

    // Makes sure that so many bytes can be written before the next commit.
    Status reserve(uint64_t bytes, const MayGrow&);
    // Until the next commit or abort, these pages go to the family's store. A store that is in use already stays.
    void share(std::shared_ptr<FamilyStore>, Ranges pages);
    // Replaces all pages by the shared ones of a relative. They are no checkpoint, but an increment can build on them.
    void start_from(const PageStore& relative);
    // Until the next commit or abort, these pages are kept off the disk. What the file has of them is erased.
    Status keep_in_memory(Ranges locked);
    Status lock_again() { return locked_.lock(); }
    // Whole pages.
    Status write(uint64_t address, View pages, const MayGrow&);
    // False if more ranges are dropped than there are pages.
    bool drop(AddressRange);
    // Without `keeps_others`, only the pages that have just been written remain.
    void commit(bool keeps_others);
    void abort();

    // The first committed pages at `from` or above. The view holds until the next call.
    Result<std::optional<Run>> read(uint64_t from);

    [[nodiscard]] uint64_t committed_bytes() const;
    // The part of them that is in the family's store.
    [[nodiscard]] uint64_t shared_bytes() const;
    [[nodiscard]] const std::shared_ptr<FamilyStore>& family() const { return family_; }
    [[nodiscard]] Ranges ranges() const { return committed_.ranges(); }
    // For committed pages, by the seed of the family's store. Those that are not in it get a digest that matches
    // nothing.
    [[nodiscard]] std::vector<PageDigest> digests(AddressRange) const;
    [[nodiscard]] uint64_t file_bytes() const;
    [[nodiscard]] int fd() const { return file_.get(); }
    OMX_FIELDS(file_, committed_, free_, slots_, family_, shared_pages_, locked_)

private:
    using Slot = uint32_t;  // The number of a page in the file, from 1. 0 stands for none.
    using Index = PageIndex<Slot>;

    static constexpr Slot kOfFamily = Slot{1} << 31;  // A flag: the rest is a slot of the family's store.
    static constexpr Slot kLocked = Slot{1} << 30;    // Without that one: the rest is a slot of `locked_`.

    Status read_slots(Slot first, std::span<std::byte> into) const;
    Status write_locked(uint64_t address, View pages);
    void set_written(uint64_t address, Slot);
    Status write_own(uint64_t address, View pages, const MayGrow&);
    Status write_shared(uint64_t address, View pages, const MayGrow&);
    void shrink_file();
    void release(Slot);
    void release_all(Index&);

    UniqueFd file_;
    Index committed_, written_;
    std::vector<AddressRange> dropped_;
    std::vector<Slot> free_;  // The lowest is last, so that consecutive pages mostly get consecutive slots.
    Slot slots_ = 0;
    uint64_t shared_pages_ = 0;
    std::shared_ptr<FamilyStore> family_;
    LockedPages locked_;
    Ranges to_share_, to_lock_;
    Bytes buffer_;
};

Result<UniqueFd> create_checkpoint_file(const std::string& directory);

}  // namespace omx

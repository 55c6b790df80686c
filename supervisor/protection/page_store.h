// The memory of one process's checkpoint, in a file without a name. An increment goes to unused parts of the file, so
// the checkpoint stays whole until commit(), which cannot fail.
#pragma once
#include <functional>
#include <map>
#include <optional>

#include "loader/os/address_gaps.h"
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/cluster/codec.h"

namespace omx {

class PageStore {
public:
    // Asked before the file grows by so many bytes.
    using MayGrow = std::function<Status(int file, uint64_t bytes)>;
    struct Run {
        uint64_t address = 0;
        View bytes;
    };

    // It has no file until one is loaded from a parcel, which is never in the middle of an increment.
    PageStore() = default;
    static Result<PageStore> create(const std::string& directory);

    // Makes sure that so many bytes can be written before the next commit.
    Status reserve(uint64_t bytes, const MayGrow&);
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
    [[nodiscard]] uint64_t file_bytes() const;
    [[nodiscard]] int fd() const { return file_.get(); }
    OMX_FIELDS(file_, committed_, free_, slots_, committed_pages_)

private:
    using Slot = uint32_t;  // The number of a page in the file, from 1. 0 stands for none.
    static constexpr uint64_t kChunkPages = 64;
    using Index = std::map<uint64_t, std::array<Slot, kChunkPages>>;

    explicit PageStore(UniqueFd file) : file_(std::move(file)) {}
    void release(Slot&);
    void release_all(Index&);

    UniqueFd file_;
    Index committed_, written_;
    std::vector<AddressRange> dropped_;
    std::vector<Slot> free_;  // The lowest is last, so that consecutive pages mostly get consecutive slots.
    Slot slots_ = 0;
    uint64_t committed_pages_ = 0;
    Bytes buffer_;
};

}  // namespace omx

// The pages of a checkpoint that its process has locked. They are in a memfd that is locked too, and so never reach a
// disk, by swapping or in a core file.
#pragma once
#include <memory>
#include <vector>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"

namespace omx {

class LockedPages {
public:
    static constexpr uint64_t kMostBytes = 1 << 20;  // Of one process.

    // Returns the page's number in the file, from 1.
    Result<uint32_t> add(View page);
    void release(uint32_t slot) { free_.push_back(slot); }
    // Needed once after it has come out of a parcel.
    Status lock() { return lock(slots_); }

    [[nodiscard]] int fd() const { return file_.get(); }
    OMX_FIELDS(file_, slots_, free_)

private:
    struct Unmap {
        void operator()(std::byte*) const;
    };
    Status lock(uint32_t slots);

    UniqueFd file_;
    std::unique_ptr<std::byte, Unmap> memory_;
    uint32_t slots_ = 0;
    std::vector<uint32_t> free_;
};

}  // namespace omx

// Lays a call's buffers out in our own memory, for a call that is examined or answered without its deputy.
#pragma once
#include <list>

#include "protocol/syscalls/marshal.h"

namespace omx {

class HeapArena : public Arena {
public:
    Piece allocate(size_t bytes, size_t /*alignment*/) override {
        auto* start = pieces_.emplace_back(bytes).data();
        return {start, DeputyAddr(std::bit_cast<uint64_t>(start))};
    }
    // The kernel gets none of these buffers, so an end is as good as a guard page.
    Piece allocate_before_guard(size_t bytes) override {
        has_partial_buffer_ = true;
        return allocate(bytes, 1);
    }
    [[nodiscard]] DeputyAddr bad_address() const override { return DeputyAddr(0x1000); }

    // Whether the guest could reach only the beginning of a buffer. A string may then lack its NUL.
    [[nodiscard]] bool has_partial_buffer() const { return has_partial_buffer_; }
    // The bytes from a pointer to the end of its buffer. Empty if it points to none.
    [[nodiscard]] View from(uint64_t pointer) const {
        for (const auto& piece : pieces_)
            if (auto offset = pointer - std::bit_cast<uint64_t>(piece.data()); offset < piece.size())
                return View(piece).subspan(offset);
        return {};
    }

private:
    std::list<Bytes> pieces_;
    bool has_partial_buffer_ = false;
};

}  // namespace omx

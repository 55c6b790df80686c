// The worker's file that islands map and read: an arena for the contents of pinned files, and a slot for each journal.
#pragma once
#include <optional>
#include <unordered_map>
#include <vector>

#include "loader/island/journal.h"
#include "protocol/base/bytes.h"
#include "protocol/base/unique_fd.h"
#include "protocol/metadata/names.h"

namespace omx {

class JournalFile {
public:
    static constexpr uint64_t kArenaBytes = 8 << 20;
    // A slot has a journal, and behind it windows on files and pipes that are being read.
    static constexpr uint32_t kWindows = 4, kWindowBytes = 256 << 10;
    static constexpr uint64_t kSlotBytes = OMX_JOURNAL_BYTES + uint64_t{kWindows} * kWindowBytes;

    [[nodiscard]] int fd() const { return file_.get(); }
    // The slot's offset, unless the file cannot grow.
    std::optional<uint64_t> take_slot();
    void release_slot(uint64_t at) { free_slots_.push_back(at); }
    [[nodiscard]] bool write(uint64_t at, View data) const;
    // Fills all of it with zeroes.
    void erase() const;

    // Where the content lies in the arena, unless there is no room for it.
    std::optional<uint64_t> place(PinId, View content);
    [[nodiscard]] bool is_full() const { return is_full_; }
    void clear_arena() { placed_.clear(), used_ = 0, is_full_ = false; }

private:
    UniqueFd file_;
    uint64_t end_ = kArenaBytes, used_ = 0;
    bool is_full_ = false;
    std::vector<uint64_t> free_slots_;
    std::unordered_map<PinId, uint64_t> placed_;
};

}  // namespace omx

// The worker's end of one guest's journal. The guest can write all of it at any time, so nothing in it is trusted.
#pragma once
#include <array>
#include <functional>
#include <memory>

#include "remote/forwarding/island/journal_file.h"

namespace omx {

class Journal {
public:
    using Peek = std::function<std::vector<View>(uint32_t bytes)>;
    // Gets each record with the data of its write. False if the record makes no sense.
    using Replay = std::function<bool(const omx_record&, View written)>;

    // Null if there is no room for one.
    static std::unique_ptr<Journal> make(JournalFile&, int pid);
    Journal(JournalFile& file, uint64_t at, omx_journal* shared) : file_(file), at_(at), shared_(shared) {}
    ~Journal();
    Journal(const Journal&) = delete;
    Journal& operator=(const Journal&) = delete;

    [[nodiscard]] uint64_t offset() const { return at_; }
    // It must be closed, and its records taken. `flags` are those of the state word.
    void open(const omx_loans&, uint32_t flags);
    // No call that needs one of these flags commits from now on.
    void revoke(uint32_t flags);
    [[nodiscard]] bool allows(uint32_t flags) const { return flags_ & flags; }
    // After OMX_STATE_RECORDS has been revoked. False if the journal is damaged.
    bool take_records(const Replay&);
    // The calls of each kind since the last time.
    std::array<uint32_t, OMX_QUERIES> take_queries();

    // Lets the loan use the window on that source. A reader that has reached its end with reads of `read_bytes` gets a
    // larger one. Zero means that it has not just read.
    void add_window(omx_loan&, uint64_t source, uint64_t read_bytes, const Peek&);

private:
    struct Window {
        uint64_t source = 0, age = 0;
        int64_t from = 0, to = 0;
        uint32_t ahead_bytes = 0;
    };
    void fill(Window&, int64_t from, const Peek&);
    [[nodiscard]] uint64_t place_of(const Window&) const;

    JournalFile& file_;
    uint64_t at_;
    omx_journal* shared_;
    uint32_t flags_ = 0;
    uint64_t untaken_ = 0;  // The state word when records were revoked.
    std::array<uint32_t, OMX_QUERIES> counted_{};
    std::array<Window, JournalFile::kWindows> windows_;
    uint64_t last_age_ = 0;
};

}  // namespace omx

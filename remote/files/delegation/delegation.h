// What the node knows of one delegated descriptor, and what the components that serve calls on it have in common.
#pragma once
#include "loader/island/journal.h"
#include "protocol/pieces/piece.h"
#include "remote/files/contents/contents.h"
#include "remote/files/delegation/descriptor_use.h"
#include "remote/files/delegation/outbox.h"
#include "remote/files/delegation/read_buffer.h"
#include "remote/process/state/snapshot.h"

namespace omx {

// How far a read has come that is longer than the node's buffer.
struct ReadProgress {
    int64_t from = -1;
    uint32_t bytes = 0;
};

// A call that waits on the node, for data from home or for the other end of a pipe.
struct ParkedCall {
    HomeTid tid;
    GuestCall call;
    ReadProgress progress{};
};

struct CallOutcome {
    enum class Kind : uint8_t { forward, wait, done };
    Kind kind = Kind::forward;
    int64_t result = 0;

    static CallOutcome done(int64_t result) { return {Kind::done, result}; }
    static CallOutcome wait() { return {Kind::wait}; }
};

// What a guest's island may do with a delegated descriptor (docs/internals/island.md#the-journal).
struct Loan {
    uint32_t may = 0;
    int64_t offset = 0, size = 0;
    uint64_t credit = 0;
    uint64_t source = 0;  // While this stays the same, so does the data at each offset.
};

struct DirectFile;

struct Delegation {
    delegation::Id id = 0;
    HomePid pid;
    int fd = -1;
    delegation::Terms terms;  // The node keeps `offset` current, and may withdraw `reads`.
    ReadBuffer buffer;
    std::optional<pieces::ContentId> content;  // Of a file whose pieces the node may cache.
    bool was_read_at_home = false;
    // Content that is not guarded holds until home's next news, and for a short time.
    uint64_t valid_at_news = 0;
    std::chrono::steady_clock::time_point granted;
    uint64_t sent = 0, written = 0, limit = 0;  // Of a stream.
    std::shared_ptr<const DirectFile> direct;   // Of a file that this node exports.
    int64_t direct_bytes = 0;                   // Not yet reported.
    std::optional<int64_t> write_end;           // Of the last write to a file. Negative: at home's offset.
    std::vector<ParkedCall> parked;

    [[nodiscard]] FileId file() const { return {terms.device, terms.inode}; }
    [[nodiscard]] bool has_offset() const { return terms.offset >= 0; }
    void stop_reading() { terms.reads = false, buffer = ReadBuffer(); }
};

// Home sends due recalls ahead of every frame, so the time since the last frame bounds how stale a delegation is.
class Freshness {
public:
    using Clock = std::chrono::steady_clock;
    explicit Freshness(DelegationOutbox& outbox) : outbox_(outbox) {}

    // News is whatever could tell a guest that something has happened at home.
    void on_frame(bool is_news) { heard_ = Clock::now(), news_ += is_news; }
    void on_renewal() { answered_ = std::min(answered_ + 1, asked_); }
    // When the renewal with the returned number is answered, home has carried out all messages before it.
    uint64_t renew() {
        outbox_.add(delegation::Renewal());
        outbox_.send_now();
        return ++asked_;
    }
    [[nodiscard]] bool is_answered(uint64_t renewal) const { return renewal <= answered_; }
    [[nodiscard]] uint64_t news() const { return news_; }
    // Asks for a renewal early enough that a busy guest does not wait for it.
    bool is_within(Clock::duration limit) {
        auto age = Clock::now() - heard_;
        if (age > limit / 5 && is_answered(asked_)) renew();
        return age <= limit;
    }

private:
    DelegationOutbox& outbox_;
    Clock::time_point heard_;
    uint64_t news_ = 0;
    uint64_t asked_ = 0, answered_ = 0;  // Renewals.
};

}  // namespace omx

#include "remote/files/delegation/write_behind.h"

namespace omx {

using namespace delegation;

namespace {

// A run of adjacent writes takes its bytes, and the rest of a block at either end.
uint64_t space_for(const Delegation& file, int64_t offset, uint64_t bytes) {
    return file.write_end == offset ? bytes : bytes + 2 * kBlockBytes;
}
static_assert(OMX_SCATTER_COST == 2 * kBlockBytes);

}  // namespace

bool WriteBehind::fits_window(uint64_t space) {
    for (; !batches_.empty() && freshness_.is_answered(batches_.front().renewal); batches_.pop_front())
        unconfirmed_ -= batches_.front().space;
    return unconfirmed_ + lent_ + space <= kWindowBytes;
}

// Its message must be in the outbox already.
void WriteBehind::take_from_window(uint64_t space) {
    unconfirmed_ += space;
    unbatched_ += space;
    if (unbatched_ >= kWindowBytes / 8) batches_.push_back({freshness_.renew(), std::exchange(unbatched_, 0)});
}

bool WriteBehind::may_write(const Delegation& target) {
    return target.terms.writes && freshness_.is_within(std::chrono::seconds(1));
}

CallOutcome WriteBehind::write(Delegation& file, GuestThread& thread, const GuestTransfer& transfer) {
    if (!may_write(file)) return {};
    bool is_stream = file.terms.kind == Kind::stream;
    int64_t offset = transfer.offset.value_or(file.terms.offset);
    bool fits = is_stream ? !transfer.offset && file.sent + transfer.bytes <= file.limit
                          : offset <= kMaxWriteOffset && fits_window(space_for(file, offset, transfer.bytes));
    if (!fits || !transfer.gather(thread, data_)) return {};
    // A reader may be waiting for this very write, so it is held back only until the previous one has been confirmed.
    bool is_urgent = is_stream && file.sent == file.written;
    enqueue(file, thread.tid, transfer.offset, data_);
    is_urgent ? outbox_.send_now() : outbox_.send_soon();
    return CallOutcome::done(transfer.bytes);
}

void WriteBehind::enqueue(Delegation& file, HomeTid tid, std::optional<int64_t> position, View data) {
    if (file.terms.kind == Kind::stream) {
        outbox_.add(StreamWrite{file.id, tid, data});
        file.sent += data.size();
        return;
    }
    int64_t offset = position.value_or(file.terms.offset);
    outbox_.add_write({file.id, position.value_or(kAtFileOffset), data});
    take_from_window(space_for(file, offset, data.size()));
    file.write_end = offset < 0 ? offset : offset + std::ssize(data);
    if (file.terms.appends) offset = file.terms.offset = -1;
    if (file.has_offset() && !position) file.terms.offset += std::ssize(data);
    // Home cannot tell this write from another process's by the file's times, so its guard ends here.
    if (file.terms.reads && (file.terms.is_guarded || offset < 0 || !file.buffer.patch(offset, data)))
        file.stop_reading();
}

Loan WriteBehind::lend(const Delegation& file, uint64_t bytes) {
    if (!may_write(file)) return {};
    if (file.terms.kind == Kind::stream)
        return {.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = file.limit - std::min(file.limit, file.sent)};
    // Half of the window is left for the writes that the worker answers.
    if (file.terms.offset > kMaxWriteOffset / 2 || lent_ + bytes > kWindowBytes / 2 || !fits_window(bytes)) return {};
    loans_[file.pid] += bytes;
    lent_ += bytes;
    return {.may = OMX_MAY_WRITE, .credit = bytes};
}

void WriteBehind::end_loans(HomePid pid) {
    if (auto loan = loans_.extract(pid)) lent_ -= loan.mapped();
}

void WriteBehind::on_credit(Delegation& stream, const Credit& credit) {
    stream.written = credit.written;
    stream.limit = credit.written + credit.room;
    if (stream.sent != stream.written) outbox_.send_now();
}

}  // namespace omx

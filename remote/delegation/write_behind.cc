#include "remote/delegation/write_behind.h"

#include <sys/stat.h>
#include <sys/syscall.h>

namespace omx {

using namespace delegation;

namespace {

bool is_valid_nanoseconds(int64_t value) {
    return (value >= 0 && value < std::nano::den) || value == UTIME_NOW || value == UTIME_OMIT;
}

bool keeps_id(uint64_t argument, uint32_t id) {
    return static_cast<uint32_t>(argument) == id || static_cast<uint32_t>(argument) == UINT32_MAX;
}

// A run of adjacent writes takes its bytes, and the rest of a block at either end.
uint64_t space_for(const Delegation& file, int64_t offset, uint64_t bytes) {
    return file.write_end == offset ? bytes : bytes + 2 * kBlockBytes;
}

}  // namespace

bool WriteBehind::fits_window(uint64_t space) {
    for (; !batches_.empty() && freshness_.is_answered(batches_.front().renewal); batches_.pop_front())
        unconfirmed_ -= batches_.front().space;
    return unconfirmed_ + space <= kWindowBytes;
}

// Its message must be in the outbox already.
void WriteBehind::take_from_window(uint64_t space) {
    unconfirmed_ += space;
    unbatched_ += space;
    if (unbatched_ < kWindowBytes / 8) return outbox_.send_soon();
    batches_.push_back({freshness_.renew(), std::exchange(unbatched_, 0)});
}

bool WriteBehind::may_write(const Delegation& target) {
    return target.terms.writes && freshness_.is_within(std::chrono::seconds(1));
}

CallOutcome WriteBehind::write(Delegation& file, GuestThread& thread, const GuestTransfer& transfer) {
    if (!may_write(file)) return {};
    if (file.terms.kind == Kind::stream) return write_to_stream(file, thread, transfer);
    int64_t offset = transfer.offset.value_or(file.terms.offset);
    auto space = space_for(file, offset, transfer.bytes);
    if (!fits_window(space) || offset > kMaxWriteOffset || !transfer.gather(thread, data_)) return {};
    outbox_.add_write({file.id, transfer.offset.value_or(kAtFileOffset), data_});
    take_from_window(space);
    file.write_end = offset < 0 ? offset : offset + std::ssize(data_);
    if (file.terms.appends) offset = file.terms.offset = -1;
    if (file.has_offset() && !transfer.offset) file.terms.offset += transfer.bytes;
    // Home cannot tell this write from another process's by the file's times, so its guard ends here.
    if (file.terms.reads && (file.terms.is_guarded || offset < 0 || !file.buffer.patch(offset, data_)))
        file.stop_reading();
    return CallOutcome::done(transfer.bytes);
}

// A reader may be waiting for this very write, so it is held back only until the previous one has been confirmed.
CallOutcome WriteBehind::write_to_stream(Delegation& stream, GuestThread& thread, const GuestTransfer& transfer) {
    if (transfer.offset || stream.sent + transfer.bytes > stream.limit || !transfer.gather(thread, data_)) return {};
    outbox_.add(StreamWrite{stream.id, thread.tid, data_});
    stream.sent == stream.written ? outbox_.send_now() : outbox_.send_soon();
    stream.sent += transfer.bytes;
    return CallOutcome::done(transfer.bytes);
}

void WriteBehind::on_credit(Delegation& stream, const Credit& credit) {
    stream.written = credit.written;
    stream.limit = credit.written + credit.room;
    if (stream.sent != stream.written) outbox_.send_now();
}

CallOutcome WriteBehind::set_attributes(Delegation& file, GuestThread& thread, const GuestCall& call) {
    const auto& args = call.args;
    if (!file.terms.is_owner || !may_write(file) || !fits_window(sizeof(SetAttributes))) return {};
    SetAttributes change{file.id, call.nr, {static_cast<int64_t>(args[1]), static_cast<int64_t>(args[2])}};
    if (call.nr == SYS_fchown && (!keeps_id(args[1], file.terms.uid) || !keeps_id(args[2], file.terms.gid))) return {};
    if (call.nr == SYS_utimensat) {
        auto& memory = thread.process->memory;
        memory.through(thread.tid);
        change.values = {0, UTIME_NOW, 0, UTIME_NOW};
        if (args[1] || args[3] || (args[2] && !read_object(memory, args[2], change.values)) ||
            !is_valid_nanoseconds(change.values[1]) || !is_valid_nanoseconds(change.values[3]))
            return {};
    }
    outbox_.add(change);
    take_from_window(sizeof change);
    return CallOutcome::done(0);
}

}  // namespace omx

#include "remote/delegation/file_reader.h"

namespace omx {

bool FileReader::is_current(const Delegation& file) {
    if (!file.terms.reads) return false;
    if (file.terms.is_guarded) return freshness_.is_within(kCacheExpiry);
    return file.valid_at_news == freshness_.news() && Freshness::Clock::now() - file.granted < kCacheExpiry;
}

void FileReader::move_offset(Delegation& file, int64_t distance) {
    file.terms.offset += distance;
    outbox_.add_seek(file.id, distance);
}

void FileReader::fetch(Delegation& file, ReadBuffer::Range range) {
    auto wanted = file.buffer.request(range);
    for (auto piece : wanted) outbox_.add(delegation::Fetch{file.id, piece.offset, piece.bytes});
    if (!wanted.empty()) outbox_.send_now();
}

Loan FileReader::lend(const Delegation& file) {
    if (!file.terms.is_guarded || !file.has_offset() || !is_current(file)) return {};
    return {.may = OMX_MAY_READ | OMX_MAY_SEEK,
            .offset = file.terms.offset,
            .size = file.buffer.file_bytes(),
            .source = file.id};
}

std::vector<View> FileReader::peek(Delegation& file, uint32_t bytes) {
    fetch(file, {file.terms.offset, bytes});
    return file.buffer.find_front({file.terms.offset, bytes});
}

CallOutcome FileReader::read(Delegation& file, GuestThread& thread, const GuestTransfer& transfer) {
    ReadBuffer::Range range{transfer.offset.value_or(file.terms.offset), transfer.bytes};
    if (!file.terms.reads || range.offset < 0) return {};
    if (file.terms.is_guarded) fetch(file, range);
    auto pieces = is_current(file) ? file.buffer.find(range) : std::nullopt;
    if (!pieces) return file.terms.is_guarded ? CallOutcome::wait() : CallOutcome();
    if (!transfer.scatter(thread, *pieces)) return {};
    int64_t bytes = 0;
    for (auto piece : *pieces) bytes += std::ssize(piece);
    if (!transfer.offset) move_offset(file, bytes);
    return CallOutcome::done(bytes);
}

CallOutcome FileReader::seek(Delegation& file, int64_t distance, uint64_t whence) {
    // Every file system allows this much. Beyond it and the file's size, only home knows the limit.
    constexpr int64_t kAlwaysAllowed = int64_t{16} << 30;
    if (!file.has_offset() || whence > SEEK_END || (whence == SEEK_END && !is_current(file))) return {};
    int64_t target = whence == SEEK_SET ? 0 : whence == SEEK_CUR ? file.terms.offset : file.buffer.file_bytes();
    if (__builtin_add_overflow(target, distance, &target) || target < 0 ||
        target > std::max({kAlwaysAllowed, file.terms.bytes, file.terms.offset}))
        return {};
    move_offset(file, target - file.terms.offset);
    return CallOutcome::done(target);
}

}  // namespace omx

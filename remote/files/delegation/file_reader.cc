#include "remote/files/delegation/file_reader.h"

#include <sys/syscall.h>

#include "protocol/syscalls/marshal_sizes.h"
#include "remote/files/pieces/piece_reader.h"

namespace omx {

bool is_long_read(const GuestCall& call) {
    return (call.nr == SYS_read || call.nr == SYS_pread64) && call.args[2] > delegation::kMaxTransferBytes;
}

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
    bool asks_home = false;
    for (auto wanted : file.buffer.request(range)) {
        // One read at home changes the access time, as the guest's own would.
        if (std::exchange(file.was_read_at_home, true) && wanted.is_for_cache && file.content) {
            fetch_from_cache(file.id, *file.content, wanted);
            continue;
        }
        outbox_.add(delegation::Fetch{file.id, wanted.offset, wanted.bytes});
        asks_home = true;
    }
    if (asks_home) outbox_.send_now();
}

void FileReader::fetch_from_cache(delegation::Id id, const pieces::ContentId& content, ReadBuffer::Range range) {
    auto from = static_cast<uint64_t>(range.offset);
    auto collect = [this, id, range, data = Bytes()](const FilePart& part) mutable {
        data.reserve(range.bytes);
        data.insert(data.end(), part.data.begin(), part.data.end());
        if (part.is_last) on_data_({id, range.offset, part.error ? View() : View(data)});
    };
    pieces_.read({{.is_delegated = true, .id = id}, content, from, from + range.bytes}, collect);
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

CallOutcome FileReader::read_long(Delegation& file, GuestThread& thread, ParkedCall& parked) {
    constexpr uint64_t kMaxBytesOfCall = 0x7ffff000;  // The kernel's MAX_RW_COUNT.
    auto call = parked.call;
    if (!marshal::user_range(call.args[1], call.args[2])) return {};
    call.args[2] = std::min(call.args[2], kMaxBytesOfCall);
    auto rest = GuestTransfer::of(thread, call, kMaxBytesOfCall);
    if (!rest || !file.content || !file.terms.reads) return {};
    auto& [from, bytes] = parked.progress;
    int64_t start = rest->offset.value_or(file.terms.offset);
    if (from < 0) from = start;
    // Threads that compete for the offset are left to home's kernel.
    if (start < 0 || from != start || (!rest->offset && !file.parked.empty())) return {};
    if (!is_current(file)) return CallOutcome::wait();
    rest->take_front(bytes);
    while (rest->bytes > 0 && from + bytes < file.buffer.file_bytes()) {
        ReadBuffer::Range next{from + bytes, std::min(rest->bytes, delegation::kMaxTransferBytes)};
        fetch(file, next);
        auto parts = file.buffer.find_front(next);
        if (parts.empty()) return CallOutcome::wait();
        if (!rest->scatter(thread, parts)) return {};
        for (auto part : parts) bytes += rest->take_front(static_cast<uint32_t>(part.size())).bytes;
    }
    if (!rest->offset) move_offset(file, bytes);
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

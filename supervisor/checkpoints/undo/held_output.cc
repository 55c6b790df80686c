#include "supervisor/checkpoints/undo/held_output.h"

#include "protocol/base/present.h"

#include <sys/syscall.h>
#include <sys/uio.h>

#include <algorithm>
#include <set>

namespace omx {
namespace {

// Nothing if a buffer is bad, which is for the kernel to report.
std::optional<Bytes> data_of(const HomeCall& call) {
    auto at = [](uint64_t address) { return std::bit_cast<const std::byte*>(address); };
    if (!call.deputy[1] || !call.deputy[2] || call.in_bytes == 0) return std::nullopt;
    if (call.nr != SYS_writev)
        return call.in_bytes == call.guest[2]
                   ? std::optional(Bytes(at(call.deputy[1]), at(call.deputy[1]) + call.in_bytes))
                   : std::nullopt;
    constexpr uint64_t kMostPieces = 1024, kFirstAddress = 1 << 16;
    if (call.deputy[1] < kFirstAddress || call.deputy[2] > kMostPieces) return std::nullopt;
    Bytes data;
    for (const auto& piece : std::span(std::bit_cast<const iovec*>(call.deputy[1]), call.deputy[2])) {
        auto address = std::bit_cast<uint64_t>(piece.iov_base);
        if (piece.iov_len == 0) continue;
        if (address < kFirstAddress || piece.iov_len > call.in_bytes - std::min(call.in_bytes, data.size()))
            return std::nullopt;
        data.insert(data.end(), at(address), at(address) + piece.iov_len);
    }
    return data;
}

}  // namespace

HeldOutput::Target* HeldOutput::target_of(HomePid pid, int number, const Borrow& borrow) {
    if (auto known = targets_.find(number); known != targets_.end()) return &known->second;
    auto copy = borrow(number);
    struct stat facts{};
    if (!copy || fstat(copy.get(), &facts) < 0) return nullptr;
    Target target{.id = {facts.st_dev, facts.st_ino}};
    if (S_ISREG(facts.st_mode))
        target.file = std::make_unique<DelegatedFile>(std::move(copy), facts, DelegatedFile::Wishes{.writes = true});
    else
        target.stream = OutputStream::open(std::move(copy), facts, pid);
    if (target.file ? !target.file->terms().writes : !target.stream) return nullptr;
    return &(targets_[number] = std::move(target));
}

std::optional<int64_t> HeldOutput::hold(HomePid pid, const HomeCall& call, const Borrow& borrow) {
    bool is_positional = call.nr == SYS_pwrite64;
    auto offset = is_positional ? static_cast<int64_t>(call.guest[3]) : delegation::kAtFileOffset;
    if (call.nr == SYS_pwritev || (is_positional && (offset < 0 || offset > delegation::kMaxWriteOffset)))
        return std::nullopt;
    auto number = static_cast<int>(call.guest[0]);
    auto data = data_of(call);
    auto* target = data && !data->empty() ? target_of(pid, number, borrow) : nullptr;
    if (!target) return std::nullopt;
    auto& held = target->file ? file_bytes_ : stream_bytes_[target->id];
    uint64_t bytes = present(data).size() + (is_positional ? 2 * delegation::kBlockBytes : 0);
    if (target->file ? held + bytes > delegation::kWindowBytes
                     : is_positional || held + bytes > target->stream->room()) {
        if (writes_.empty()) targets_.clear();
        return std::nullopt;
    }
    held += bytes;
    auto result = std::ssize(present(data));
    writes_.push_back({number, call.tid, offset, std::move(present(data))});
    return result;
}

// Nothing follows a failure, so that the file has a prefix of what was written.
void HeldOutput::release(HomePid pid, StreamOutput& output, const OnFailure& on_failure) {
    std::set<FileId> failed;
    for (const auto& write : writes_) {
        auto& target = targets_.at(write.number);
        if (target.stream) output.write(target.stream, {pid, write.tid}, write.data);
        if (!target.file || failed.contains(target.id)) continue;
        if (int error = target.file->apply(delegation::Write{.offset = write.offset, .data = write.data})) {
            failed.insert(target.id);
            on_failure(target.id, target.file->fd(), error);
        }
    }
    *this = {};
}

bool HeldOutput::has(FileId id) const {
    return std::ranges::any_of(targets_, [&](const auto& each) { return each.second.id == id; });
}

}  // namespace omx

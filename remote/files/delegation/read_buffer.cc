#include "remote/files/delegation/read_buffer.h"

#include <algorithm>
#include "protocol/delegation/messages.h"
#include "protocol/pieces/piece.h"

namespace omx {
namespace {

constexpr int64_t kPageBytes = 4096, kMaxAheadBytes = 1 << 20;
// In a small file, such as a library that a linker searches, the neighbourhood of a read is soon wanted too.
constexpr int64_t kSmallFileBytes = 8 << 20, kNeighbourhoodBytes = 32 << 10;

}  // namespace

ReadBuffer::ReadBuffer(int64_t file_bytes, int64_t offset, View data)
    : file_bytes_(file_bytes), held_bytes_(std::ssize(data)) {
    if (!data.empty())
        pieces_[offset] = {.bytes = static_cast<uint32_t>(data.size()), .data = {data.begin(), data.end()}};
}

ReadBuffer::Pieces::const_iterator ReadBuffer::piece_at(int64_t offset) const {
    auto piece = pieces_.upper_bound(offset);
    if (piece == pieces_.begin()) return pieces_.end();
    --piece;
    return offset < piece->first + piece->second.bytes ? piece : pieces_.end();
}

bool ReadBuffer::awaits_only_cache() const {
    bool awaits = false;
    for (const auto& [offset, piece] : pieces_) {
        if (piece.data.empty() && !piece.is_for_cache) return false;
        awaits |= piece.data.empty();
    }
    return awaits;
}

std::vector<View> ReadBuffer::find_front(Range range) const {
    std::vector<View> parts;
    for (int64_t at = range.offset, end = std::min(at + range.bytes, file_bytes_); at < end;
         at += std::ssize(parts.back())) {
        auto piece = piece_at(at);
        if (piece == pieces_.end() || piece->second.data.empty()) break;
        auto rest = View(piece->second.data).subspan(static_cast<size_t>(at - piece->first));
        parts.push_back(rest.first(std::min(rest.size(), static_cast<size_t>(end - at))));
    }
    return parts;
}

std::optional<std::vector<View>> ReadBuffer::find(Range range) const {
    auto parts = find_front(range);
    int64_t end = range.offset;
    for (auto part : parts) end += std::ssize(part);
    if (end < std::min(range.offset + range.bytes, file_bytes_)) return std::nullopt;
    return parts;
}

std::vector<ReadBuffer::Range> ReadBuffer::request(Range range) {
    std::vector<Range> wanted;
    auto first = piece_at(range.offset);
    int64_t needed_end = range.offset + range.bytes;
    int64_t end = std::min(file_bytes_, needed_end + (first == pieces_.end() ? 0 : first->second.run_bytes));
    for (int64_t at = range.offset; at < end;) {
        auto piece = piece_at(at);
        auto covered = piece != pieces_.end() ? Range{piece->first, piece->second.bytes}
                                              : wanted.emplace_back(add_piece(at, needed_end));
        at = covered.offset + covered.bytes;
    }
    if (!wanted.empty()) evict(range.offset, end);
    return wanted;
}

// A piece that continues another is as long as their run so far, so each of several readers gets a growing window.
ReadBuffer::Range ReadBuffer::add_piece(int64_t offset, int64_t needed_end) {
    auto next = pieces_.upper_bound(offset);
    auto before = next == pieces_.begin() ? pieces_.end() : std::prev(next);
    int64_t free_from = before == pieces_.end() ? 0 : before->first + before->second.bytes;
    bool continues = before != pieces_.end() && free_from == offset;
    int64_t run = continues ? std::min<int64_t>(before->second.run_bytes + before->second.bytes, kMaxAheadBytes) : 0;
    int64_t unit = file_bytes_ <= kSmallFileBytes ? kNeighbourhoodBytes : kPageBytes;
    bool is_for_cache = prefers_whole_pieces_ && std::max({unit, run, needed_end - offset}) >= kNeighbourhoodBytes;
    if (is_for_cache) unit = pieces::kPieceBytes;
    int64_t from = std::max(free_from, offset / unit * unit);
    int64_t end = (std::max(needed_end, offset + run) + unit - 1) / unit * unit;
    int64_t farthest = (is_for_cache ? from / unit * unit : from) + delegation::kMaxPieceBytes;
    end = std::min({end, farthest, next == pieces_.end() ? file_bytes_ : next->first});
    auto bytes = static_cast<uint32_t>(end - from);
    pieces_[from] = {
        .bytes = bytes, .run_bytes = static_cast<uint32_t>(run), .is_for_cache = is_for_cache, .age = ++last_age_};
    held_bytes_ += bytes;
    return {from, bytes, is_for_cache};
}

void ReadBuffer::evict(int64_t kept_from, int64_t kept_end) {
    auto rank = [&](const Pieces::value_type& each) {
        bool is_needed =
            each.second.data.empty() || (each.first < kept_end && kept_from < each.first + each.second.bytes);
        return is_needed ? UINT64_MAX : each.second.age;
    };
    while (held_bytes_ > kMaxBytes) {
        auto oldest = std::ranges::min_element(pieces_, {}, rank);
        if (rank(*oldest) == UINT64_MAX) return;
        held_bytes_ -= oldest->second.bytes;
        pieces_.erase(oldest);
    }
}

bool ReadBuffer::store(int64_t offset, View data) {
    auto piece = pieces_.find(offset);
    if (piece == pieces_.end() || piece->second.bytes != data.size()) return false;
    piece->second.data.assign(data.begin(), data.end());
    return true;
}

bool ReadBuffer::patch(int64_t offset, View data) {
    int64_t end = std::max(file_bytes_, offset + std::ssize(data));
    bool is_whole = file_bytes_ == 0 || (pieces_.contains(0) && std::ssize(pieces_[0].data) == file_bytes_);
    if (!is_whole || end > delegation::kMaxPieceBytes) return false;
    auto& whole = pieces_[0];
    file_bytes_ = held_bytes_ = whole.bytes = static_cast<uint32_t>(end);
    whole.data.resize(whole.bytes);
    std::ranges::copy(data, whole.data.begin() + offset);
    return true;
}

}  // namespace omx

#include "protocol/transport/unseen_frames.h"
#include <algorithm>

namespace omx {

// What lies elsewhere isn't there.
size_t UnseenFrames::Block::end_of_first() const {
    FrameHeader header;
    std::memcpy(&header, bytes.data() + begin, sizeof header);
    return std::min(begin + sizeof header + header.length, bytes.size());
}

Bytes UnseenFrames::memory_for(size_t size) {
    Bytes memory;
    auto fits = std::ranges::find_if(spare_, [&](auto& spare) { return spare.capacity() >= size; });
    if (fits != spare_.end()) {
        spare_bytes_ -= fits->capacity();
        memory = std::exchange(*fits, std::move(spare_.back()));
        spare_.pop_back();
    }
    memory.clear();
    memory.reserve(std::max(size, kBlockBytes));
    return memory;
}

void UnseenFrames::keep(Bytes memory) {
    auto most = blocks_.size() > 1 ? kSpareWhileSending : kSpareBytes;
    while (!spare_.empty() && spare_bytes_ + memory.capacity() > most) {
        spare_bytes_ -= spare_.back().capacity();
        spare_.pop_back();
    }
    if (memory.capacity() > most) return;
    spare_bytes_ += memory.capacity();
    spare_.push_back(std::move(memory));
}

void UnseenFrames::add(std::span<const iovec> pieces) {
    size_t total = 0;
    for (auto& piece : pieces) total += piece.iov_len;
    if (blocks_.empty() || blocks_.back().is_full(total)) blocks_.push_back({.bytes = memory_for(total)});
    auto& bytes = blocks_.back().bytes;
    for (auto& piece : pieces) {
        auto p = static_cast<const std::byte*>(piece.iov_base);
        bytes.insert(bytes.end(), p, p + piece.iov_len);
    }
    ++count_;
    bytes_ += total;
}

void UnseenFrames::add(Bytes frame) {
    bytes_ += frame.size();
    blocks_.push_back({.bytes = std::move(frame)});
    ++count_;
}

void UnseenFrames::take_over(const FrameHeader& header, Bytes& body) {
    auto bytes = std::as_bytes(std::span(&header, 1));
    bytes_ += bytes.size() + body.size();
    blocks_.push_back({.bytes = Bytes(bytes.begin(), bytes.end()), .body = std::move(body)});
    body = std::exchange(spare_body_, {});
    body.clear();
    ++count_;
}

bool UnseenFrames::seen(uint16_t frames) {
    return seen_exactly(seen_ + static_cast<uint16_t>(frames - static_cast<uint16_t>(seen_)));
}

bool UnseenFrames::seen_exactly(uint64_t frames) {
    if (frames < seen_ || frames - seen_ > count_) return false;
    for (; seen_ < frames; ++seen_, --count_) drop_first();
    return true;
}

void UnseenFrames::drop_first() {
    auto& block = blocks_.front();
    auto end = block.end_of_first();
    bytes_ -= end - std::exchange(block.begin, end);
    if (block.begin < block.bytes.size()) return;
    bytes_ -= block.body.size();
    if (block.body.capacity() <= kSpareBytes && !block.body.empty()) spare_body_ = std::move(block.body);
    if (block.bytes.capacity() >= kBlockBytes) keep(std::move(block.bytes));
    blocks_.pop_front();
}

std::deque<Bytes> UnseenFrames::take() {
    std::deque<Bytes> frames;
    for (auto& block : blocks_)
        while (block.begin < block.bytes.size()) {
            auto end = block.end_of_first();
            auto& frame = frames.emplace_back(block.bytes.begin() + static_cast<ptrdiff_t>(block.begin),
                                              block.bytes.begin() + static_cast<ptrdiff_t>(end));
            block.begin = end;
            if (end == block.bytes.size()) frame.insert(frame.end(), block.body.begin(), block.body.end());
        }
    blocks_.clear();
    count_ = bytes_ = 0;
    return frames;
}

}  // namespace omx

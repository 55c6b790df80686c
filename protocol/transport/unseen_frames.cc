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
    let_go_of_pages();
}

void UnseenFrames::add(Bytes frame, std::unique_ptr<PagePipe> pages) {
    bytes_ += frame.size();
    blocks_.push_back({.bytes = std::move(frame), .pages = std::move(pages)});
    ++count_;
    let_go_of_pages();
}

// That takes a while: when another frame has left nobody waits for it.
void UnseenFrames::let_go_of_pages() {
    if (!used_pages_) return;
    used_pages_->clear();
    spare_pages_ = std::move(used_pages_);
}

void UnseenFrames::take_over(const FrameHeader& header, Bytes& body) {
    auto bytes = std::as_bytes(std::span(&header, 1));
    bytes_ += bytes.size() + body.size();
    blocks_.push_back({.bytes = Bytes(bytes.begin(), bytes.end()), .body = std::move(body)});
    body = std::exchange(spare_body_, {});
    body.clear();
    ++count_;
}

void UnseenFrames::borrow(Bytes head, View tail, PageBuffer& buffer) {
    bytes_ += head.size() + tail.size();
    blocks_.push_back({.bytes = std::move(head), .borrowed = std::move(buffer), .tail = tail});
    ++count_, ++borrowed_;
    if (spare_buffers_.empty()) return;
    buffer = std::move(spare_buffers_.back());
    spare_buffers_.pop_back();
}

PagePipe& UnseenFrames::pipe_for_borrowed() {
    if (!borrowed_pipe_) borrowed_pipe_ = std::make_unique<PagePipe>();
    return *borrowed_pipe_;
}

void UnseenFrames::end_borrowing() {
    borrowed_ = 0;
    spare_buffers_.clear();
    borrowed_pipe_.reset();
}

std::unique_ptr<PagePipe> UnseenFrames::share(const PagePipe& pages) {
    auto shared = spare_pages_ ? std::move(spare_pages_) : std::make_unique<PagePipe>();
    return shared->share(pages) ? std::move(shared) : nullptr;
}

void UnseenFrames::close_shared_pipes() {
    for (auto& block : blocks_) {
        auto pages = std::move(block.pages);
        if (!pages) continue;
        auto head = block.bytes.size();
        bytes_ += pages->bytes();
        block.bytes.resize(head + pages->bytes());
        pages->take(block.bytes.data() + head);
    }
    spare_pages_.reset(), used_pages_.reset();
}

void UnseenFrames::copy_pages() {
    for (auto& block : blocks_) {
        Writer(block.bytes).raw(block.tail.data(), block.tail.size());
        block.tail = {}, block.borrowed = {};
    }
    close_shared_pipes();
    end_borrowing();
}

bool UnseenFrames::seen(uint16_t frames) {
    return seen_exactly(seen_ + static_cast<uint16_t>(frames - static_cast<uint16_t>(seen_)));
}

bool UnseenFrames::seen_exactly(uint64_t frames) {
    if (frames < seen_ || frames - seen_ > count_) return false;
    for (; seen_ < frames; ++seen_, --count_) drop_first();
    if (borrowed_ == 0 && borrowed_pipe_) end_borrowing();
    return true;
}

void UnseenFrames::drop_first() {
    auto& block = blocks_.front();
    auto end = block.end_of_first();
    bytes_ -= end - std::exchange(block.begin, end);
    if (block.begin < block.bytes.size()) return;
    if (block.pages) used_pages_ = std::move(block.pages);
    if (!block.tail.empty()) spare_buffers_.push_back(std::move(block.borrowed)), --borrowed_;
    bytes_ -= block.body.size() + block.tail.size();
    if (block.body.capacity() <= kSpareBytes && !block.body.empty()) spare_body_ = std::move(block.body);
    if (block.bytes.capacity() >= kBlockBytes) keep(std::move(block.bytes));
    blocks_.pop_front();
}

std::deque<Bytes> UnseenFrames::take() {
    copy_pages();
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

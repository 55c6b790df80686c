#include "loader/pages/room_filler.h"
#include "loader/image/image_check.h"
#include <algorithm>
#include <sys/uio.h>

namespace omx {

void RoomFiller::offer(HomeTid tid, Staging staging, std::shared_ptr<PageDigests> known) {
    staging_ = std::move(staging);
    std::erase_if(rooms_, [this](const Room& room) { return find_staged(staging_, room.range); });
    if (!staging_.empty()) offered_.emplace(tid, staging_, known ? std::move(known) : std::make_shared<PageDigests>(digests_));
}

void RoomFiller::make(const Ranges& pages) {
    auto unstaged = without(pages, ranges_of(staging_));
    to_make_.assign(unstaged.begin(), unstaged.end());
}

bool RoomFiller::step(HomeTid tid) {
    constexpr int kPiecesAtOnce = 16;
    if (kept_.empty() && !offered_ && to_make_.empty()) return put_back({}), false;
    Link::Together together(link_);
    for (int i = 0; i < kPiecesAtOnce && !kept_.empty(); i++) put(tid, kept_.take());
    for (int i = 0; i < kPiecesAtOnce && offered_; i++) {
        HeldFrame held{.pid = pid_, .seed = seed_};
        if (offered_->next(held)) link_.send(FrameType::held, 0, held);
        else offered_.reset();
    }
    make_some(tid);
    say_so();
    return true;
}

void RoomFiller::put(HomeTid tid, PageSource::Run run) {
    for (auto& [room, no_reserve] : rooms_) {
        uint64_t start = std::max(run.address, room.start), end = std::min(run.address + run.bytes.size(), room.end);
        if (start >= end) continue;
        if (!budget_.allows(pid_, end - start)) return put_back({});
        auto pages = run.bytes.subspan(start - run.address, end - start);
        iovec from{const_cast<std::byte*>(pages.data()), pages.size()}, to{reinterpret_cast<void*>(start), pages.size()};
        auto written = process_vm_writev(tid.value, &from, 1, &to, 1, 0);      // if not all, then whole pages
        HeldFrame held{.pid = pid_, .seed = seed_, .address = start};
        for (ssize_t at = 0; at < written; at += kPage) held.digests.push_back(digests_.digest_of(pages.subspan(static_cast<size_t>(at), kPage)));
        link_.send(FrameType::held, 0, held);
    }
}

// By a zero in each: MADV_POPULATE_WRITE only the process itself could ask for.
void RoomFiller::make_some(HomeTid tid) {
    static constexpr std::array<char, IOV_MAX> kZeroes{};
    std::vector<iovec> pages;
    while (!to_make_.empty() && pages.size() < kZeroes.size()) {
        auto& next = to_make_.front();
        pages.push_back({reinterpret_cast<void*>(std::exchange(next.start, next.start + kPage)), 1});
        if (next.start >= next.end) to_make_.pop_front();
    }
    iovec from{const_cast<char*>(kZeroes.data()), pages.size()};
    bool made = !pages.empty() && budget_.allows(pid_, pages.size() * kPage) &&
                process_vm_writev(tid.value, &from, 1, pages.data(), pages.size(), 0) == std::ssize(pages);
    if (!made) to_make_.clear();
}

}  // namespace omx

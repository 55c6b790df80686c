#include "loader/pages/page_offer.h"

#include <fcntl.h>
#include <unistd.h>

#include "loader/image/image_check.h"

namespace omx {

// process_vm_readv would give the process a copy of each shared page, and /proc/PID/mem does not.
PageOffer::PageOffer(const ExpectFrame& expect, HomeTid tid, const Staging& staging, std::shared_ptr<PageDigests> known)
    : pid_(expect.pid),
      seed_(expect.seed),
      memory_(open(fmt::format("/proc/{}/mem", tid.value).c_str(), O_RDONLY | O_CLOEXEC)),
      known_(known ? std::move(known) : std::make_shared<PageDigests>(seed_of_digests(expect))) {
    PageMap pages(tid);
    for (const auto& staged : staging) {
        auto existing = pages.existing({staged.place()}).value_or(Ranges{staged.place()});
        // The source must hear of each staged range: see Precopy::can_be_unstaged.
        if (existing.empty()) existing.push_back({staged.at, staged.at + kPage});
        for (auto [start, end] : existing)
            left_.push_back(staged.part({start - staged.at + staged.start, end - staged.at + staged.start}));
    }
}

std::vector<PageDigest> PageOffer::digests_at(AddressRange place) {
    std::vector<PageDigest> digests;
    for (auto at = place.start; at < place.end; at += kPage)
        if (const auto* digest = known_->index().find(at)) digests.push_back(*digest);
    buffer_.resize(place.end - place.start);
    if (digests.size() * kPage == buffer_.size()) return digests;
    auto bytes = pread(memory_.get(), buffer_.data(), buffer_.size(), static_cast<off_t>(place.start));
    // A page that cannot be read matches nothing, and so is sent.
    if (bytes != std::ssize(buffer_)) return std::vector<PageDigest>(buffer_.size() / kPage);
    digests = known_->digests_of(buffer_);
    known_->put(place.start, digests);
    return digests;
}

bool PageOffer::send_some(Link& link) {
    constexpr uint64_t kPieceBytes = 256 << 10, kPiecesAtOnce = 16;
    Link::Together together(link);
    for (uint64_t count = 0; count < kPiecesAtOnce && !left_.empty(); count++) {
        auto& run = left_.front();
        auto piece = run.part({run.start, std::min(run.end, run.start + kPieceBytes)});
        run = run.part({piece.end, run.end});
        if (run.start == run.end) left_.pop_front();
        link.send(FrameType::held, 0, HeldFrame{pid_, seed_, piece.start, digests_at(piece.place())});
    }
    return !left_.empty();
}

}  // namespace omx

#include "loader/pages/staged_digests.h"

#include <fcntl.h>
#include <unistd.h>

#include "loader/image/image_check.h"
#include "loader/pages/page_source.h"

namespace omx {

// process_vm_readv would give the process a copy of each shared page, and /proc/PID/mem does not.
StagedDigests::StagedDigests(HomeTid tid, const Staging& staging, std::shared_ptr<PageDigests> known)
    : memory_(open(fmt::format("/proc/{}/mem", tid.value).c_str(), O_RDONLY | O_CLOEXEC)),
      known_(std::move(known)),
      unknown_(known_->digest_of(View(Bytes(kPage)))) {
    UniqueFd pagemap(open(fmt::format("/proc/{}/pagemap", tid.value).c_str(), O_RDONLY | O_CLOEXEC));
    for (const auto& staged : staging) {
        auto present = pages_in(pagemap.get(), staged.place()).value_or(Ranges{staged.place()});
        // The source must hear of each staged range: see Precopy::can_be_unstaged.
        if (present.empty()) present.push_back({staged.at, staged.at + kPage});
        for (auto [start, end] : present)
            left_.push_back(staged.part({start - staged.at + staged.start, end - staged.at + staged.start}));
    }
}

bool StagedDigests::next(HeldFrame& frame) {
    constexpr uint64_t kPieceBytes = 256 << 10;
    if (left_.empty()) return false;
    auto run = left_.front();
    uint64_t bytes = std::min(kPieceBytes, run.end - run.start);
    left_.front() = run.part({run.start + bytes, run.end});
    if (run.start + bytes == run.end) left_.pop_front();
    frame.address = run.start;
    frame.digests.clear();
    std::optional<bool> is_read;
    for (uint64_t offset = 0; offset < bytes; offset += kPage) {
        auto& digest = known_->there(run.at + offset);
        if (digest == unknown_) {
            buffer_.resize(bytes);
            if (!is_read)
                is_read =
                    std::cmp_equal(pread(memory_.get(), buffer_.data(), bytes, static_cast<off_t>(run.at)), bytes);
            // A page that cannot be read matches nothing, and so is sent.
            digest = *is_read ? known_->digest_of(View(buffer_).subspan(offset, kPage)) : PageDigest();
        }
        frame.digests.push_back(digest);
    }
    return true;
}

}  // namespace omx

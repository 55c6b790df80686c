#include "remote/peers/family_pages.h"

#include <fcntl.h>
#include <sys/uio.h>

#include <algorithm>

#include "loader/os/address_ranges.h"
#include "loader/pages/page_source.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kFamilyLifetime{30};
constexpr size_t kMaxFamilies = 4;

KeptPages copy_rooms(HomePid pid, std::span<const Room> rooms) {
    constexpr uint64_t kPieceBytes = 128 << 10;
    UniqueFd pagemap(open(fmt::format("/proc/{}/pagemap", pid.value).c_str(), O_RDONLY | O_CLOEXEC));
    Ranges present;
    for (const auto& room : rooms)
        for (auto range : pages_in(pagemap.get(), room.range).value_or(Ranges())) append(present, range);
    KeptPages pages(bytes_of(present));
    Bytes piece(kPieceBytes);
    for (auto [start, end] : present) {
        for (auto at = start; at < end; at += kPieceBytes) {
            iovec to{piece.data(), std::min(kPieceBytes, end - at)}, from{std::bit_cast<void*>(at), to.iov_len};
            if (auto got = process_vm_readv(pid.value, &to, 1, &from, 1, 0); got > 0)
                pages.add(at, View(piece).first(static_cast<size_t>(got)));
        }
    }
    return pages;
}

}  // namespace

void FamilyPages::expect(uint64_t family, const ExpectFrame& frame) {
    forget(frame.pid);
    if (family && !frame.rooms.empty()) expected_[frame.pid] = {family, frame.rooms};
}

std::shared_ptr<const KeptPages> FamilyPages::of(HomePid pid) {
    auto expected = expected_.find(pid);
    auto found = expected == expected_.end() ? families_.end() : families_.find(expected->second.family);
    if (found == families_.end()) return nullptr;
    found->second.used = Clock::now();
    return found->second.pages;
}

// The parent's memory changes, so the copy is renewed, with a hundredth of the time at most.
void FamilyPages::keep(HomePid pid) {
    constexpr int kRestPerCopy = 100;
    auto expected = expected_.extract(pid);
    if (!expected) return;
    const auto& [family, rooms] = expected.mapped();
    auto began = Clock::now();
    if (auto found = families_.find(family); found != families_.end() && began < found->second.stale_at) return;
    families_.erase(family);
    if (families_.size() == kMaxFamilies)
        families_.erase(std::ranges::min_element(families_, {}, [](auto& each) { return each.second.used; }));
    auto pages = std::make_shared<KeptPages>(copy_rooms(pid, rooms));
    auto now = Clock::now();
    families_[family] = {std::move(pages), now, now + kRestPerCopy * (now - began)};
    if (!expiry_.is_set()) expiry_.ring_in(kFamilyLifetime);
}

void FamilyPages::drop_unused() {
    std::erase_if(families_, [](auto& each) { return Clock::now() - each.second.used >= kFamilyLifetime; });
    if (!families_.empty()) expiry_.ring_in(kFamilyLifetime);
}

}  // namespace omx

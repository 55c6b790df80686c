#include "supervisor/checkpoints/pages/locked_pages.h"

#include <sys/mman.h>
#include <sys/resource.h>

#include "loader/image/image_check.h"
#include "supervisor/checkpoints/pages/secrecy.h"

namespace omx {
namespace {

// Room for two checkpoints, and for pages that the process has unlocked but not changed since.
constexpr uint64_t kLockedSpan = 4 * LockedPages::kMostBytes;

}  // namespace

void LockedPages::Unmap::operator()(std::byte* memory) const { munmap(memory, kLockedSpan); }

Status LockedPages::lock(uint32_t slots) {
    if (slots == 0) return {};
    if (!file_) file_.reset(memfd_create("omxsup-locked", MFD_CLOEXEC));
    if (void* at = memory_ ? MAP_FAILED : mmap(nullptr, kLockedSpan, PROT_READ | PROT_WRITE, MAP_SHARED, fd(), 0);
        at != MAP_FAILED) {
        memory_.reset(static_cast<std::byte*>(at));
        madvise(at, kLockedSpan, MADV_DONTDUMP), madvise(at, kLockedSpan, MADV_DONTFORK);
    }
    uint64_t bytes = slots * kPage;
    rlimit file_size{};
    if (memory_ && getrlimit(RLIMIT_FSIZE, &file_size) == 0 && bytes <= std::min(kLockedSpan, file_size.rlim_cur) &&
        ftruncate(fd(), static_cast<off_t>(bytes)) == 0 && mlock(memory_.get(), bytes) == 0)
        return {};
    return std::unexpected(Error{"it has locked memory, and home cannot lock a copy (ulimit -l)", kKeepsSecrets});
}

Result<uint32_t> LockedPages::add(View page) {
    if (free_.empty()) {
        OMX_TRY(lock(slots_ + 1));
        free_.push_back(++slots_);
    }
    auto slot = free_.back();
    free_.pop_back();
    std::ranges::copy(page, memory_.get() + (slot - 1) * kPage);
    return slot;
}

}  // namespace omx

#include "remote/forwarding/island/journal_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

namespace omx {

std::optional<uint64_t> JournalFile::take_slot() {
    if (!free_slots_.empty()) {
        auto at = free_slots_.back();
        free_slots_.pop_back();
        return at;
    }
    if (!file_) file_.reset(memfd_create("omxsup-journals", MFD_CLOEXEC));
    rlimit limit{};
    if (!file_ || getrlimit(RLIMIT_FSIZE, &limit) < 0 || end_ + kSlotBytes > limit.rlim_cur ||
        ftruncate(fd(), static_cast<off_t>(end_ + kSlotBytes)) < 0)
        return std::nullopt;
    return std::exchange(end_, end_ + kSlotBytes);
}

bool JournalFile::write(uint64_t at, View data) const {
    return pwrite(fd(), data.data(), data.size(), static_cast<off_t>(at)) == std::ssize(data);
}

void JournalFile::erase() const {
    (void)fallocate(fd(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, static_cast<off_t>(end_));
}

std::optional<uint64_t> JournalFile::place(PinId pin, View content) {
    constexpr uint64_t kEntryBytes = 64;  // So that empty files fill the arena too.
    if (auto found = placed_.find(pin); found != placed_.end()) return found->second;
    is_full_ |= used_ + content.size() > kArenaBytes;
    if (is_full_ || !write(used_, content)) return std::nullopt;
    placed_[pin] = used_;
    return std::exchange(used_, used_ + content.size() + kEntryBytes);
}

}  // namespace omx

#include "supervisor/files/cache/pinned_files.h"

#include <sys/prctl.h>
#include <sys/resource.h>

namespace omx {

// The /proc/PID/fd of a process that is not dumpable is root's (proc(5)).
size_t PinnedFiles::default_capacity() {
    constexpr rlim_t kMost = 16384;
    rlimit limit{};
    if (prctl(PR_GET_DUMPABLE) != 1 || getrlimit(RLIMIT_NOFILE, &limit) < 0) return 0;
    return std::min(limit.rlim_cur / 4, kMost);
}

PinId PinnedFiles::add(UniqueFd file) {
    pins_[++last_] = std::make_shared<UniqueFd>(std::move(file));
    return last_;
}

PinnedFiles::Pin PinnedFiles::find(PinId id) const {
    auto found = pins_.find(id);
    return found == pins_.end() ? nullptr : found->second;
}

void PinnedFiles::retire(PinId id) {
    if (!id) return;
    retired_.push_back(id);
    retiring_.push_back(id);
}

void PinnedFiles::report(NamesFrame& frame) {
    frame.retiring = std::exchange(retiring_, {});
    frame.retired = released_ + retired_.size();
}

bool PinnedFiles::release(uint64_t count) {
    if (count > released_ + retired_.size() - retiring_.size()) return false;
    for (; released_ < count; released_++, retired_.pop_front()) pins_.erase(retired_.front());
    return true;
}

}  // namespace omx

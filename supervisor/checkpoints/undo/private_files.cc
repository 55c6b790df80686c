#include "supervisor/checkpoints/undo/private_files.h"

#include <sys/inotify.h>

#include "protocol/base/file_systems.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/process/open_files/file_holders.h"

namespace omx {
namespace {

// No other open file existed when the watch began, so a close means something only behind an open.
void add_event(PrivateFiles::Uses& uses, uint32_t mask) {
    if (mask == IN_MODIFY) {
        uses.is_written = true;
    } else if (mask & (IN_OPEN | IN_CLOSE)) {
        uses.is_met |= uses.is_opened;
        uses.is_opened |= mask == IN_OPEN;
    } else {
        uses.is_met = true;
    }
}

}  // namespace

PrivateFiles::Watch::~Watch() {
    owner_.inotify_.remove_watch(number_);
    owner_.uses_.erase(number_);
}

PrivateFiles::Uses& PrivateFiles::Watch::current() {
    owner_.read_events();
    return owner_.uses_[number_];
}

// The watch comes before the lease, so that no open can fall between the two.
std::unique_ptr<PrivateFiles::Watch> PrivateFiles::watch(int file) {
    const auto system = file_system_of(file);
    if (!system.has_one_page_cache) return nullptr;
    int number = inotify_.add_watch(fmt::format("/proc/self/fd/{}", file),
                                    IN_OPEN | IN_ACCESS | IN_MODIFY | IN_CLOSE | IN_MOVE_SELF | IN_MASK_CREATE);
    if (number < 0) return nullptr;
    uses_[number] = {};
    auto watch = std::make_unique<Watch>(*this, number);
    if (!FileLease::take(file, F_WRLCK)) return nullptr;
    bool has_missed_mapping = system.leases != FileSystem::Leases::all_writers && is_mapped_by_others(file);
    return has_missed_mapping ? nullptr : std::move(watch);
}

void PrivateFiles::read_events() {
    inotify_.read_events([this](int watch, uint32_t mask, std::string_view) {
        if (auto known = uses_.find(watch); known != uses_.end()) add_event(known->second, mask);
        if (!(mask & IN_Q_OVERFLOW)) return;
        for (auto& [number, uses] : uses_) uses.is_opened = uses.is_met = true;
    });
}

}  // namespace omx

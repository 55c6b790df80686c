#include "supervisor/checkpoints/undo/private_files.h"

#include <sys/inotify.h>

#include <algorithm>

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
        uses.is_closed |= mask != IN_OPEN;
    } else {
        uses.is_read |= mask == IN_ACCESS;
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

// The watch comes before the lease, so that no open can fall between the two. Only an open file from before the
// checkpoint can have a hidden reader. The names of a created file are checked by OwnNames.
std::unique_ptr<PrivateFiles::Watch> PrivateFiles::watch(int file, Origin origin) {
    const auto system = file_system_of(file);
    if (!system.has_one_page_cache) return nullptr;
    uint32_t events = IN_OPEN | IN_MODIFY | IN_CLOSE | IN_MASK_CREATE;
    if (origin == Origin::before_checkpoint) events |= IN_ACCESS;
    if (origin != Origin::created) events |= IN_MOVE_SELF;
    int number = inotify_.add_watch(fmt::format("/proc/self/fd/{}", file), events);
    if (number < 0) return nullptr;
    uses_[number] = {.file = cached_id_of(file).value_or(FileId())};
    auto watch = std::make_unique<Watch>(*this, number);
    if (!FileLease::take(file, F_WRLCK)) return nullptr;
    const bool may_miss_mapping = system.leases != FileSystem::Leases::all_writers && origin != Origin::created;
    return may_miss_mapping && is_mapped_by_others(file) ? nullptr : std::move(watch);
}

bool PrivateFiles::is_watched(FileId id) const {
    return std::ranges::contains(uses_, id, [](const auto& each) { return each.second.file; });
}

void PrivateFiles::read_events() {
    inotify_.read_events([this](int watch, uint32_t mask, std::string_view) {
        if (auto known = uses_.find(watch); known != uses_.end()) add_event(known->second, mask);
        if (!(mask & IN_Q_OVERFLOW)) return;
        for (auto& [number, uses] : uses_) uses.is_opened = uses.is_met = true;
    });
}

}  // namespace omx

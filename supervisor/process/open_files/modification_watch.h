// Tells which of some local files have been written to or unlinked. It owns an inotify instance, and keeps no file
// alive.
#pragma once
#include <fmt/core.h>
#include <sys/inotify.h>

#include <map>
#include <vector>

#include "loader/procfs/maps.h"
#include "supervisor/base/os/inotify.h"

namespace omx {

class ModificationWatch {
public:
    // A writer that closes the file may have stored through a mapping. The count of links is an attribute.
    static constexpr uint32_t kWrites = IN_MODIFY | IN_CLOSE_WRITE, kAttributes = IN_ATTRIB;
    struct Event {
        FileId file;
        uint32_t mask = 0;
    };

    // `on_events` is called from the event loop, and has to take them.
    void run_in(Loop& loop, Loop::Handler on_events) { inotify_.run_in(loop, std::move(on_events)); }
    // Adds these events to the file's watch. False if it cannot be watched. `fd` may have O_PATH.
    bool add(FileId, int fd, uint32_t mask);
    void remove(FileId);
    [[nodiscard]] bool has(FileId, uint32_t mask) const;
    std::vector<Event> take_events();

private:
    struct Watch {
        int number = -1;
        uint32_t mask = 0;
    };
    Inotify inotify_{Inotify::Purpose::cache};
    std::map<FileId, Watch> watches_;
    std::map<int, FileId> files_;
};

inline bool ModificationWatch::add(FileId file, int fd, uint32_t mask) {
    if (auto known = watches_.find(file); known != watches_.end()) mask |= known->second.mask;
    const int number = inotify_.add_watch(fmt::format("/proc/self/fd/{}", fd), mask);
    if (number < 0) return false;
    watches_[file] = {number, mask};
    files_[number] = file;
    return true;
}

inline bool ModificationWatch::has(FileId file, uint32_t mask) const {
    auto known = watches_.find(file);
    return known != watches_.end() && (known->second.mask & mask) == mask;
}

inline void ModificationWatch::remove(FileId file) {
    auto known = watches_.extract(file);
    if (!known) return;
    inotify_.remove_watch(known.mapped().number);
    files_.erase(known.mapped().number);
}

inline std::vector<ModificationWatch::Event> ModificationWatch::take_events() {
    std::vector<Event> events;
    inotify_.read_events([&](int watch, uint32_t mask, std::string_view) {
        if (auto known = files_.find(watch); known != files_.end()) events.push_back({known->second, mask});
        if (!(mask & IN_Q_OVERFLOW)) return;
        for (const auto& [file, its] : watches_) events.push_back({file, its.mask});
    });
    return events;
}

}  // namespace omx

// Tells which of some local files have been written to. It owns an inotify instance, and keeps no file alive.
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
    struct Event {
        FileId file;
        bool is_modified = false;  // Otherwise a writer has closed it, and may have stored through a mapping.
    };

    // `on_events` is called from the event loop, and has to take them.
    void run_in(Loop& loop, Loop::Handler on_events) { inotify_.run_in(loop, std::move(on_events)); }
    // False if the file cannot be watched. `fd` may have O_PATH.
    bool add(FileId, int fd);
    void remove(FileId);
    [[nodiscard]] bool has(FileId file) const { return watches_.contains(file); }
    std::vector<Event> take_events();

private:
    Inotify inotify_{Inotify::Purpose::cache};
    std::map<FileId, int> watches_;
    std::map<int, FileId> files_;
};

inline bool ModificationWatch::add(FileId file, int fd) {
    const int watch = inotify_.add_watch(fmt::format("/proc/self/fd/{}", fd), IN_MODIFY | IN_CLOSE_WRITE);
    if (watch < 0) return false;
    watches_[file] = watch;
    files_[watch] = file;
    return true;
}

inline void ModificationWatch::remove(FileId file) {
    auto known = watches_.extract(file);
    if (!known) return;
    inotify_.remove_watch(known.mapped());
    files_.erase(known.mapped());
}

inline std::vector<ModificationWatch::Event> ModificationWatch::take_events() {
    std::vector<Event> events;
    inotify_.read_events([&](int watch, uint32_t mask, std::string_view) {
        if (auto known = files_.find(watch); known != files_.end())
            events.push_back({known->second, (mask & IN_MODIFY) != 0});
        if (!(mask & IN_Q_OVERFLOW)) return;
        for (const auto& [file, number] : watches_) events.push_back({file, true});
    });
    return events;
}

}  // namespace omx

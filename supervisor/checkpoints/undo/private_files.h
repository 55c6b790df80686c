// Finds out whether other processes have opened, read or written a regular file. It owns the supervisor's inotify
// instance for that.
#pragma once
#include <functional>
#include <map>
#include <memory>

#include "loader/procfs/maps.h"
#include "supervisor/base/os/inotify.h"

namespace omx {

class PrivateFiles {
public:
    // Where the guest's open file comes from.
    enum class Origin : uint8_t { before_checkpoint, opened, created };
    // The events that the guest's own calls do not explain. The kernel queues one within the call that causes it.
    struct Uses {
        bool is_opened = false;  // Once, and nothing has been closed since.
        bool is_written = false;
        bool is_closed = false;  // An open file of it has ended.
        bool is_met = false;     // In a way that nothing can explain any more.
        bool is_read = false;    // The event does not tell by whom.
        FileId file{};
    };
    // It ends when this is destroyed.
    class Watch {
    public:
        Watch(PrivateFiles& owner, int number) : owner_(owner), number_(number) {}
        ~Watch();
        Watch(const Watch&) = delete;
        Watch& operator=(const Watch&) = delete;

        Uses uses() { return current(); }
        // The caller holds a write lease on the open file that it has just made. Equal events merge, but another open
        // would have refused the lease, or shows by its close.
        void explain_open() { current().is_opened = false; }
        void explain_write() { current().is_written = false; }

    private:
        Uses& current();

        PrivateFiles& owner_;
        int number_;
    };

    // `on_event` is called from the event loop.
    PrivateFiles(Loop& loop, std::function<void()> on_event) {
        inotify_.run_in(loop, [this, on_event = std::move(on_event)] { read_events(), on_event(); });
    }
    PrivateFiles(const PrivateFiles&) = delete;
    PrivateFiles& operator=(const PrivateFiles&) = delete;

    // Null unless the file is on a local file system, and `file` is the only way in which it is open.
    std::unique_ptr<Watch> watch(int file, Origin);
    [[nodiscard]] bool is_watched(FileId) const;

private:
    void read_events();

    Inotify inotify_{Inotify::Purpose::guard};
    std::map<int, Uses> uses_;  // By watch.
};

}  // namespace omx

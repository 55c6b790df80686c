// Finds out whether other processes have opened, read or written a regular file. It owns the supervisor's inotify
// instance for that.
#pragma once
#include <functional>
#include <map>
#include <memory>

#include "supervisor/base/os/inotify.h"

namespace omx {

class PrivateFiles {
public:
    // The events that the guest's own calls do not explain. The kernel queues one within the call that causes it.
    struct Uses {
        bool is_opened = false;  // Once, and nothing has been closed since.
        bool is_written = false;
        bool is_met = false;  // In a way that nothing can explain any more.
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
    std::unique_ptr<Watch> watch(int file);

private:
    void read_events();

    Inotify inotify_{Inotify::Purpose::guard};
    std::map<int, Uses> uses_;  // By watch.
};

}  // namespace omx

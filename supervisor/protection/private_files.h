// Finds out whether other processes can see what a guest does with a regular file. It owns the supervisor's inotify
// instance for that.
#pragma once
#include <functional>
#include <map>
#include <memory>

#include "protocol/base/unique_fd.h"
#include "protocol/event/loop.h"
#include "supervisor/delegation/holder_scan.h"

namespace omx {

class PrivateFiles {
public:
    // It ends when this is destroyed.
    class Watch {
    public:
        Watch(PrivateFiles& owner, int number) : owner_(owner), number_(number) {}
        ~Watch();
        Watch(const Watch&) = delete;
        Watch& operator=(const Watch&) = delete;
        // The inotify events so far. The kernel queues one within the call that causes it.
        uint32_t events();

    private:
        PrivateFiles& owner_;
        int number_;
    };

    // `on_event` is called from the event loop.
    PrivateFiles(Loop& loop, std::function<void()> on_event) : loop_(loop), on_event_(std::move(on_event)) {}
    ~PrivateFiles();
    PrivateFiles(const PrivateFiles&) = delete;
    PrivateFiles& operator=(const PrivateFiles&) = delete;

    // Null unless the file is on a local file system, and `file` is the only way in which it is open.
    std::unique_ptr<Watch> watch(int file);
    // Whether no process shares that open file with `owner`, apart from omxsup and from ancestors such as a shell.
    bool is_unshared(int file, HomePid owner);

private:
    void read_events();

    Loop& loop_;
    std::function<void()> on_event_;
    UniqueFd inotify_;
    std::map<int, uint32_t> events_;  // By watch.
    HolderScan scan_;
};

// Whether two descriptors refer to one open file, and so share its offset.
bool is_same_open_file(HomePid, int fd, HomePid other, int others_fd);

}  // namespace omx

// Gets a shared file back from the node before a process at home can use it (docs/internals/shared-memory.md). It owns
// the list of processes that wait for that.
#pragma once
#include <functional>
#include <map>

#include "protocol/event/alarm.h"
#include "supervisor/process/open_files/shared_files.h"

namespace omx {

class FileRecalls {
public:
    FileRecalls(Loop&, Link&, SharedFiles&);

    // For a process that is about to run outside the node; `through` is one of its threads. True if the node has a file
    // that the process has mapped or open. That is recalled, and `retry` runs whenever a file has come back.
    bool hold(HomePid, HomeTid through, std::function<void()> retry);
    // Recalls the files for which an open waits.
    void on_lease_break();

private:
    void retry_waiting();
    void repeat();

    Link& link_;
    SharedFiles& shared_;
    std::map<HomePid, std::function<void()>> waiting_;
    Alarm returned_, repeat_;
};

}  // namespace omx

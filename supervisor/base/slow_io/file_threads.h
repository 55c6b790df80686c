// The threads that make a supervisor's calls on served files (docs/internals/file-servers.md). They share a descriptor
// table of their own, so neither a fork nor the exit of the thread that traces has a served file to close.
#pragma once
#include <sys/types.h>

#include <functional>
#include <memory>

#include "protocol/base/unique_fd.h"

namespace omx {

// Queues of work that belongs to no single server. No device has these numbers.
enum : uint64_t {
    kOutputWriter = 1ULL << 63,
    kOutputWaiter,
    kMessageWriter,
    kSettingsReader,
    kLandlockWalker,
    kNameChecker
};

class FileThreads {
public:
    using Work = std::function<void()>;

    // The threads start at their first work. A forked process gets new ones.
    static FileThreads& of_this_process();

    // Runs `work` on a thread, and then `done` in the loop. `work` sees none of the caller's descriptors, and must own
    // what it uses. Work for one `server`, which is a device, takes only a few threads, and never delays another's.
    // False if there are no threads; then neither is run.
    bool run(uint64_t server, Work work, Work done = {});
    // Runs work that cannot wait with the threads' descriptors, and returns after it.
    bool run_now(const Work&);
    // For work: a copy of a local descriptor of the thread that traces.
    [[nodiscard]] UniqueFd copy_of(int fd) const;
    // An O_PATH descriptor for a descriptor of the threads.
    [[nodiscard]] UniqueFd path_of(int their_fd) const;

    // Closes a descriptor of the threads. Work may call this too. `first` runs on the thread before the close.
    void close_later(uint64_t server, int their_fd, Work first = {}, Work done = {});
    // Runs `done` in the loop when the closes that were asked for lately are over. False if there is none.
    bool after_recent_closes(Work done);

    // It is readable when there is something for finish_work.
    [[nodiscard]] int events() const { return events_.get(); }
    void finish_work();

private:
    class Pool;
    FileThreads();
    bool start();

    UniqueFd events_;
    std::shared_ptr<Pool> pool_;
    pid_t process_;
};

}  // namespace omx

// Writes messages to a local standard error that may be full, as in `omxsup run ... 2>&1 | less`. What does not fit
// at once waits here for a thread, so that the job's other processes go on.
#pragma once
#include <sys/types.h>

#include <condition_variable>
#include <mutex>
#include <string>
#include <string_view>

namespace omx {

class LateMessages {
public:
    // A forked process gets a new one. None is ever destroyed, because its thread may still wait at the exit.
    static LateMessages& of_this_process();

    // Beyond a MiB that waits, messages are dropped.
    void write(int fd, std::string_view text);
    void await_end();

private:
    void write_all(int fd);

    pid_t process_ = 0;
    std::mutex mutex_;
    std::condition_variable is_idle_;
    std::string waiting_;
    bool is_writing_ = false;
};

}  // namespace omx

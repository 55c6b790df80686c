// `omxsup restore` stands for the restored job towards its shell. It passes on signals and the terminal, stops when the
// job is stopped from the terminal, and learns its status.
#pragma once
#include <optional>

#include "protocol/base/unique_fd.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

class JobProxy {
public:
    // From now on signals wait for `await_end`. `root` and `foreground` are processes, by their ids here.
    JobProxy(const SavedJob&, HomePid root, HomePid foreground);
    ~JobProxy() { take_terminal(); }
    JobProxy(const JobProxy&) = delete;
    JobProxy& operator=(const JobProxy&) = delete;

    // The root's wait status. Empty if the job has ended without one.
    std::optional<int> await_end(int statuses);

private:
    bool give_terminal();
    void take_terminal();
    void pass_on(int signal, bool is_from_terminal);
    void on_stop(int signal);

    UniqueFd root_, signals_, terminal_;
    pid_t group_ = 0, foreground_ = 0;
    bool wants_terminal_ = false;
    std::optional<termios> jobs_modes_, own_modes_;  // The latter while the job has the terminal.
};

}  // namespace omx

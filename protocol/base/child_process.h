// Starts child processes: other programs, helpers that live as long as their parent, and forks that give one answer.
#pragma once
#include <functional>
#include <span>
#include <vector>

#include "protocol/base/descriptor_io.h"

namespace omx {

struct SpawnRequest {
    static constexpr int kInherited = -1, kNull = -2;

    std::vector<std::string> words;
    // What becomes the child's descriptor 0, 1 and so on.
    std::vector<int> descriptors;
    bool closes_other_descriptors = false;
    // POSIX_SPAWN_SETSID, POSIX_SPAWN_SETSIGDEF for all signals, and POSIX_SPAWN_SETSIGMASK to block none.
    short flags = 0;
    const char* program = nullptr;  // By default the first word, which is looked up in $PATH.
    const char* directory = nullptr;
    char* const* environment = environ;
};
Result<pid_t> spawn(SpawnRequest);

// Forks a process that dies with this thread, and exits with the result of `run`. Of our descriptors it has only
// `kept` and the standard error. Without a `name` it has ours.
Result<pid_t> start_helper(const char* name, const std::vector<int>& kept, const std::function<int()>& run);

struct ChildAnswer {
    std::string text;  // It is empty or incomplete if the child has died.
    int status = 0;
};
// Runs `work` in a fork, and waits for that to exit.
Result<ChildAnswer> ask_child(const std::function<std::string()>& work);

// Returns the wait status, or -1 if there is no such child.
int reap_child(pid_t);

Status close_descriptors_except(std::vector<int> kept);
// The same, but the standard error stays, and the other two standard descriptors become /dev/null.
Status keep_descriptors_only(std::span<const int> wanted);
// `parent` is what getppid has to say, so that an earlier death is noticed. It is 0 outside our pid namespace.
Status die_with_parent(pid_t parent);

}  // namespace omx

#include "supervisor/cli/service/spawn.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "protocol/base/text.h"
#include "protocol/base/unique_fd.h"

namespace omx {

Result<pid_t> spawn(Words words, const char* output, char* const* environment) {
    std::vector<char*> pointers(words.size() + 1);
    for (size_t i = 0; i < words.size(); i++) pointers[i] = words[i].data();
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, output, O_WRONLY | O_APPEND, 0);
    posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO);
    posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
    posix_spawn_file_actions_addchdir_np(&actions, "/");
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t all;
    sigfillset(&all);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGDEF);
    pid_t pid = 0;
    int error = posix_spawnp(&pid, words.at(0).c_str(), &actions, &attributes, pointers.data(), environment);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    if (error) return fail_errno("can't start " + printable(words.at(0)), error);
    return pid;
}

CommandOutcome outcome_of(Words words) {
    UniqueFd output(memfd_create("output", MFD_CLOEXEC));
    auto path = fmt::format("/proc/self/fd/{}", output.get());
    auto pid = spawn(std::move(words), path.c_str(), environ);
    if (!pid) return {false, pid.error().what};
    int status = 1;
    return {waitpid(*pid, &status, 0) == *pid && status == 0, read_proc_file(path)};
}

}  // namespace omx

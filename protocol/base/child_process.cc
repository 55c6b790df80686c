#include "protocol/base/child_process.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>

#include "protocol/base/text.h"

namespace omx {

Result<pid_t> spawn(SpawnRequest request) {
    const auto failure = "can't start " + printable(request.words.at(0));
    const auto count = static_cast<int>(request.descriptors.size());
    // Each source must lie above the targets, so that filling one target overwrites no other's source.
    std::vector<UniqueFd> copies;
    for (int& source : request.descriptors) {
        if (source < 0 || source >= count) continue;
        source = copies.emplace_back(fcntl(source, F_DUPFD_CLOEXEC, count)).get();
        if (source < 0) return fail_errno(failure);
    }
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    for (int target = 0; int source : request.descriptors) {
        if (source == SpawnRequest::kNull) posix_spawn_file_actions_addopen(&actions, target, "/dev/null", O_RDWR, 0);
        if (source >= 0) posix_spawn_file_actions_adddup2(&actions, source, target);
        target++;
    }
    if (request.closes_other_descriptors) posix_spawn_file_actions_addclosefrom_np(&actions, count);
    if (request.directory) posix_spawn_file_actions_addchdir_np(&actions, request.directory);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t all;
    sigfillset(&all);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes, request.flags);
    std::vector<char*> words(request.words.size() + 1);
    std::ranges::transform(request.words, words.begin(), [](auto& word) { return word.data(); });
    const char* program = request.program ? request.program : words[0];
    pid_t pid = 0;
    const int error = posix_spawnp(&pid, program, &actions, &attributes, words.data(), request.environment);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    if (error) return fail_errno(failure, error);
    return pid;
}

Result<pid_t> start_helper(const char* name, const std::vector<int>& kept, const std::function<int()>& run) {
    const pid_t parent = getpid(), pid = fork();
    if (pid < 0) return fail_errno("can't make another process");
    if (pid > 0) return pid;
    if (name) prctl(PR_SET_NAME, name);
    _exit(die_with_parent(parent) && keep_descriptors_only(kept) ? run() : 1);
}

Result<ChildAnswer> ask_child(const std::function<std::string()>& work) {
    auto pipe = OMX_VALUE(make_pipe());
    const pid_t pid = fork();
    if (pid < 0) return fail_errno("can't make another process");
    // An exception must not unwind into the child's copy of the caller.
    if (pid == 0) [&]() noexcept { _exit(write_text(pipe.writer.get(), work(), "") ? 0 : 1); }();
    pipe.writer.reset();
    auto text = read_to_end(pipe.reader.get()).value_or("");
    return ChildAnswer{std::move(text), reap_child(pid)};
}

int reap_child(pid_t pid) {
    int status = -1;
    TEMP_FAILURE_RETRY(waitpid(pid, &status, __WALL));
    return status;
}

Status close_descriptors_except(std::vector<int> kept) {
    std::ranges::sort(kept);
    int next = 0;
    for (int fd : kept) {
        if (fd > next && close_range(static_cast<unsigned>(next), static_cast<unsigned>(fd - 1), 0) < 0)
            return fail_errno("close_range");
        next = std::max(next, fd + 1);
    }
    return close_range(static_cast<unsigned>(next), ~0U, 0) < 0 ? fail_errno("close_range") : Status();
}

Status keep_descriptors_only(std::span<const int> wanted) {
    std::vector<int> kept(wanted.begin(), wanted.end());
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int fd : {STDIN_FILENO, STDOUT_FILENO})
        if (null >= 0 && std::ranges::count(kept, fd) == 0 && dup2(null, fd) == fd) kept.push_back(fd);
    kept.push_back(STDERR_FILENO);
    return close_descriptors_except(std::move(kept));
}

Status die_with_parent(pid_t parent) {
    if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) < 0) return fail_errno("can't ask for a parent-death signal");
    return getppid() == parent ? Status() : fail("the session's parent is gone already");
}

}  // namespace omx

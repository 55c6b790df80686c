// What a loss cancels: the whole job, or one command of an interactive shell in it (docs/internals/losses.md).
#pragma once
#include <functional>
#include <vector>

#include "supervisor/links/group/group_messages.h"

namespace omx {

// The parent and the process group are 0 if the process is gone.
Kinship kinship_of(HomePid);

struct LossScope {
    HomePid shell;  // 0: it is the whole job.
    HomePid root;   // The shell's child from which the lost process descends.
    HomePid group;  // The root's process group. It is 0 if that is the shell's own, as in `$(...)`.

    [[nodiscard]] bool is_whole_job() const { return !shell.value; }
    [[nodiscard]] bool is_same_as(const LossScope& other) const {
        return shell == other.shell && group == other.group && (group.value || root == other.root);
    }
};

// A command of a shell may have several process groups, as with `timeout` in a pipeline or with `<(...)`.
struct ShellCommand {
    std::vector<HomePid> children;  // Of the shell. Pipes or a process group connect them with the root.
    bool feeds_shell = false;       // The shell itself reads their output, as from `$(...)`.
};
ShellCommand shell_command_of(const LossScope&);

LossScope scope_of_loss(const Kinship& lost, HomePid job_command, const std::function<bool(HomePid)>& is_in_job);

}  // namespace omx

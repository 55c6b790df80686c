// The command line, parsed. Apart from main.cc because CLI11 is heavy: only cli.cc includes it.
#pragma once
#include "supervisor/cli/cluster/cluster_command.h"
#include "remote/daemon/main/node.h"
#include "supervisor/cli/run/attach.h"
#include "supervisor/cli/run/migrate.h"
#include "supervisor/cli/run/run.h"
#include "supervisor/cli/mount/mount_command.h"
#include "supervisor/cli/saving/restore_command.h"
#include "supervisor/cli/run/commands.h"
#include <expected>
#include <variant>

namespace omx {

struct SyscallsOptions {
    bool json = false, markdown = false;
};

using Invocation =
    std::variant<RunOptions, NodeOptions, DoctorOptions, SyscallsOptions, PsOptions, MoveOptions, AttachOptions,
                 NodesOptions, WhyOptions, ClusterOptions, PolicyOptions, TopOptions, CtlOptions, LockOptions, EventsOptions,
                 MountOptions, CheckpointOptions, JobsOptions, CancelOptions,  SaveOptions, RestoreOptions,
                 GiveUpOptions>;

struct CommandLine {
    Invocation invocation;
    bool insecure = false;      // other users' nodes on this machine may be used (node_trust.h)
};

// Nothing to do any more: help was asked for and given (0), or the arguments are wrong and one line said so (125).
struct Finished { int status; };

std::expected<CommandLine, Finished> parse_command_line(int argc, char** argv);

// For shells: `omxsup --complete WORD...` prints what may follow those words.
constexpr std::string_view kCompleteArgument = "--complete";
// Subcommands and options, and at most one of :command, :pid, :place, :member, :used-node, :job, :running-job and :file.
std::vector<std::string> words_that_may_follow(std::span<char*> typed);

}  // namespace omx

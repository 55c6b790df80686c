#include "supervisor/lifecycle/losses.h"

#include <sys/stat.h>

#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "policy/rules/program_rules.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/host/job_outputs.h"
#include "supervisor/host/packed_output.h"
#include "supervisor/session/job_report.h"

namespace omx {
namespace {

bool is_stderr_of(const DeputyProcess& p, int fd) {
    struct stat file{};
    if (!cached_stat(fd, file)) return false;
    auto ours = packed_file(fd).value_or(FileId{file.st_dev, file.st_ino});
    // A main thread that has exited has no descriptors.
    return std::ranges::any_of(p.threads, [&](const auto& thread) {
        struct stat its{};
        return cached_stat(fmt::format("/proc/{}/fd/2", thread.first.value), its) &&
               FileId{its.st_dev, its.st_ino} == ours;
    });
}

}  // namespace

bool dies_when_lost(const Policy& policy, const DeputyProcess& p) {
    if (!policy.has_program_rules()) return false;
    const auto& executed_as = p.steering.name;
    std::string name(executed_as.data(), strnlen(executed_as.data(), executed_as.size()));
    if (name.empty()) name = TaskStatus(p.pid).name();
    return rules_for(policy, {p.program, name}, geteuid()).dies_when_lost;
}

std::string report_loss(const JobSetup& setup, const DeputyProcess& p, const std::string& why) {
    auto command = command_line_of(p);
    MoveEvent event{.pid = p.pid.value,
                    .program = p.program,
                    .from = setup.node_name,
                    .to = MoveEvent::kLost,
                    .reason = command,
                    .error = why};
    std::ignore = tell_daemon({event}, setup.daemon.empty() ? daemon_socket_name() : setup.daemon);
    auto line = fmt::format("omxsup: {}; process {} ({}) is lost, and its output files may be incomplete\n",
                            printable(why), p.pid.value, command);
    // A script often sends the errors of its commands to a file that nobody reads.
    if (p.slots && !is_stderr_of(p, setup.messages.get()))
        std::ignore = write_output(setup.messages.get(), line, "", -1);
    return line;
}

}  // namespace omx

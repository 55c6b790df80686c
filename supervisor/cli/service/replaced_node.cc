#include "supervisor/cli/service/replaced_node.h"

#include <fcntl.h>

#include <fstream>

#include "loader/os/cpu_usage.h"
#include "protocol/base/text.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/service/installed_program.h"
#include "supervisor/cli/service/systemd_unit.h"

namespace omx {

ReplacedNode::ReplacedNode(ServiceKind kind)
    : kind_(kind), command_(present_node_command(kind)), unit_(read_proc_file(unit_path(kind))) {
    auto pid = daemon_pid(own_daemon_socket_name());
    if (!pid) return;
    auto link = fmt::format("/proc/{}/exe", *pid);
    program_.reset(open(link.c_str(), O_RDONLY | O_CLOEXEC));
    std::error_code unknown;
    auto path = std::filesystem::read_symlink(link, unknown);
    if (std::filesystem::equivalent(path, link, unknown)) path_ = path;
}

Status ReplacedNode::restore_unit() const {
    if (unit_.empty()) return {};
    auto path = unit_path(kind_);
    if (!(std::ofstream(path) << unit_ << std::flush)) return fail_errno("can't write " + printable(path.native()));
    systemctl(kind_, {"daemon-reload"});
    systemctl(kind_, {"enable", path.filename()});
    return {};
}

Status ReplacedNode::restore() const {
    if (!program_ || command_.empty() || node_is_running()) return restore_unit();
    auto program =
        OMX_VALUE(reinstall(fmt::format("/proc/self/fd/{}", program_.get()), path_, kind_ == ServiceKind::system));
    auto command = command_;
    command.front() = program;
    auto runs = start_node_command(kind_, command, with_program(unit_, program));
    // The fault may be systemd's, and a node that runs until the next boot is better than none.
    if (!runs && !unit_.empty()) {
        runs = start_node_command(kind_, command, "");
        OMX_TRY(restore_unit());
    }
    OMX_TRY(runs);
    return {};
}

}  // namespace omx

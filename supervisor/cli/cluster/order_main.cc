// The node's end of an order that is not one of `ctl`.
#include <sys/ioctl.h>
#include <sys/prctl.h>

#include <csignal>
#include <thread>

#include "protocol/base/descriptor_io.h"
#include "protocol/cluster/system_service.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/members/member_change.h"

namespace omx {
namespace {

// systemd kills the relay of the output with the node. The relay has sent a line when it has taken the next one.
void await_relay() {
    constexpr int kMostLooks = 5000;
    for (const char* next : {"\n", ""}) {
        int unread = 0;
        for (int looks = 0; looks < kMostLooks && ioctl(STDOUT_FILENO, FIONREAD, &unread) == 0 && unread > 0; looks++)
            std::this_thread::sleep_for(std::chrono::milliseconds(1));
        std::ignore = write_text(STDOUT_FILENO, next, "");
    }
}

void relay_progress(const std::string& line) {
    if (write_text(STDOUT_FILENO, line + '\n', "") && line == kKeysAreDeleted) await_relay();
}

}  // namespace

Status carry_out_order(const std::string& verb) {
    if (verb == AdminOrder::kGuests) return print_guest_records();
    if (verb == AdminOrder::kLogs || verb == AdminOrder::kFollowLog)
        return show_log(KeyStore::of_user(), {.follow = verb == AdminOrder::kFollowLog});
    auto change = change_ordered_by(verb);
    if (!change) return fail("the order makes no sense");
    // If the caller hangs up, the node has to be opened again.
    prctl(PR_SET_PDEATHSIG, SIGHUP);
    auto kind = is_system_service() ? ServiceKind::system : ServiceKind::personal;
    OMX_TRY(change_node(KeyStore::of_user(), kind, *change, relay_progress));
    return {};
}

}  // namespace omx

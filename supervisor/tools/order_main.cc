// The node's end of an order that is not one of `ctl`.
#include <sys/prctl.h>

#include <csignal>

#include "protocol/cluster/system_service.h"
#include "supervisor/admin/member_change.h"
#include "supervisor/base/output.h"
#include "supervisor/tools/member_commands.h"

namespace omx {
namespace {

Status carry_out_order(const std::string& verb) {
    if (verb == AdminOrder::kGuests) return print_guest_records();
    if (verb == AdminOrder::kLogs || verb == AdminOrder::kFollowLog)
        return show_log(KeyStore::of_user(), {.follow = verb == AdminOrder::kFollowLog});
    auto change = change_ordered_by(verb);
    if (!change) return fail("the order makes no sense");
    // If the caller hangs up, the node has to be opened again.
    prctl(PR_SET_PDEATHSIG, SIGHUP);
    auto kind = is_system_service() ? ServiceKind::system : ServiceKind::personal;
    OMX_TRY(change_node(KeyStore::of_user(), kind, *change,
                        [](const std::string& line) { std::ignore = write_text(STDOUT_FILENO, line + '\n', ""); }));
    return {};
}

}  // namespace

int order_main(const std::string& verb) { return exit_status_of(carry_out_order(verb)); }

}  // namespace omx

#include "supervisor/cli/run/commands.h"
#include "supervisor/links/control/asking.h"

namespace omx {

Status run_command(const LockOptions& options) {
    const auto done = OMX_VALUE(ask_to_move(HomePid(options.pid), Wish::steer, options.verb));
    say_it_moved(HomePid(options.pid), options.verb + "ed", done);
    return {};
}

}  // namespace omx

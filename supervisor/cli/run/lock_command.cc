#include "supervisor/base/os/output.h"
#include "supervisor/cli/run/tools.h"
#include "supervisor/links/control/asking.h"

namespace omx {

int lock_main(const LockOptions& options) {
    auto done = ask_to_move(HomePid(options.pid), Wish::steer, options.verb);
    if (!done) return exit_status_after(done.error());
    say_it_moved(HomePid(options.pid), options.verb + "ed", *done);
    return 0;
}

}  // namespace omx

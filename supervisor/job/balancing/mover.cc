#include "supervisor/job/balancing/mover.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include "protocol/base/descriptor_io.h"
#include "supervisor/base/os/self_spawn.h"
#include "supervisor/links/node/node_trust.h"

namespace omx {
namespace {

struct MoverOrder {
    LibraryRequest request;
    JobOptions options;
    bool trusts_other_users = false;
};

}  // namespace

void answer_library(int socket, const Result<std::string>& answer) {
    auto text =
        answer ? "0 " + *answer
               : fmt::format("{} {}", answer.error().code ? answer.error().code : EIO, printable(answer.error().what));
    std::ignore = write_text(socket, text, "");
    shutdown(socket, SHUT_WR);
}

Status start_mover(const LibraryRequest& request, const JobOptions& options, int socket) {
    return spawn_self(kMoverArgument, to_bytes(MoverOrder{request, options, trusts_other_users()}), std::array{socket});
}

int mover_main(ServeLibrary serve) {
    prctl(PR_SET_NAME, "omxsup-mover");
    auto order = from_bytes<MoverOrder>(take_spawn_order());
    auto caller = take_spawn_descriptor(0);
    if (!order) return kExitOurFailure;
    trust_other_users(order->trusts_other_users);
    fcntl(caller.get(), F_SETFL, 0);  // A list of nodes may be more than the socket holds.
    RunOptions job;
    job.options() = order->options;
    answer_library(caller.get(), serve(order->request, std::move(job)));
    return 0;
}

}  // namespace omx

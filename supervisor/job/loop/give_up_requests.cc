#include "supervisor/job/loop/give_up_requests.h"

#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/control/job_status.h"
#include "supervisor/links/node/node_session.h"

namespace omx {

bool GiveUpRequests::answers(uint64_t client, const AskFrame& ask) {
    const auto request = job_request_in(ask);
    if (!gives_up_node(request)) return false;
    const bool is_named = ask.place == setup_.node_name || ask.place == place_of_address(setup_.node_address) ||
                          session_.leads_to(ask.place);
    if (!control_.is_owner(client)) {
        control_.refuse(client, "only its owner can give up its node");
    } else if (!is_named || !session_.is_up()) {
        const std::string node = session_.is_up() ? setup_.node_name : "";
        control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::other_node, .text = node});
    } else if (request == JobRequest::give_up_by_force || session_.silence().is_silent()) {
        give_up(client);
    } else {
        waiting_.push_back({client, link_.counters().bytes_in});
        session_.silence().probe();
        deadline_.ring_in(kNodePatience);
    }
    return true;
}

void GiveUpRequests::decide() {
    for (auto [client, bytes_heard] : std::exchange(waiting_, {})) {
        if (!control_.has(client)) continue;  // The command was interrupted.
        if (link_.counters().bytes_in == bytes_heard && !session_.silence().has_unread_answer())
            give_up(client);
        else
            control_.refuse(client, std::string(kNodeStillAnswers));
    }
}

void GiveUpRequests::give_up(uint64_t client) {
    control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .text = setup_.node_name});
    session_.give_up({"`omxsup give-up` has given it up"});
}

}  // namespace omx

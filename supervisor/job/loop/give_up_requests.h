// The part of the ControlServer that answers `omxsup give-up`. It owns the requests that wait to see whether the node
// still answers, and may call the services.
#pragma once
#include <vector>

#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"
#include "supervisor/base/options/components.h"

namespace omx {

struct GiveUpRequestsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Control& control_;
    NodeSession& session_;
};

class GiveUpRequests : GiveUpRequestsDeps {
public:
    explicit GiveUpRequests(const GiveUpRequestsDeps& deps)
        : GiveUpRequestsDeps(deps), deadline_(loop_, [this] { decide(); }) {}

    // Returns false if it is another request.
    bool answers(uint64_t client, const AskFrame&);

private:
    struct Request {
        uint64_t client = 0;
        uint64_t bytes_heard = 0;  // From the node, when the request came.
    };
    void decide();
    void give_up(uint64_t client);

    std::vector<Request> waiting_;
    Alarm deadline_;
};

}  // namespace omx

// Notices when the node of an encrypted link has been removed from the cluster, because it could otherwise go on making
// calls in the user's name. It owns the timer that polls the key files or the system service.
#pragma once
#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"

namespace omx {

class RevocationWatch {
public:
    RevocationWatch(Loop& loop, const Link& link, Loop::Handler on_revoked)
        : link_(link), on_revoked_(std::move(on_revoked)), next_{loop, [this] { look(); }} {}

    // It stops by itself when the link is not encrypted any more.
    void start();

private:
    void look();
    bool service_has_revoked(const LinkKey&, uid_t service);

    const Link& link_;
    Loop::Handler on_revoked_;
    UniqueFd question_;  // To the system service.
    std::array<uint8_t, 32> asked_about_{};
    Alarm next_;
};

}  // namespace omx

// The part of a system service's gate that answers this machine's users. It owns their connections.
#pragma once
#include <list>

#include "protocol/event/loop.h"
#include "protocol/security/voucher.h"
#include "remote/daemon/cluster/key_reading.h"
#include "remote/daemon/gate/crowding.h"

namespace omx {

class VoucherDesk {
public:
    static constexpr size_t kMaxWaiting = 256;

    VoucherDesk(Loop&, UniqueFd listener, const KeyView&, const MemberIdentity&);

private:
    struct Asker {
        UniqueFd socket;
        uid_t uid;
        Origin origin;
    };
    using Place = std::list<Asker>::iterator;

    void on_connection();
    void on_request(Place);
    void drop(Place);
    [[nodiscard]] VoucherAnswer answer(const VoucherRequest&, uid_t) const;

    Loop& loop_;
    UniqueFd listener_;
    const KeyView& keys_;
    const MemberIdentity& own_;
    std::list<Asker> waiting_;  // Oldest first.
};

}  // namespace omx

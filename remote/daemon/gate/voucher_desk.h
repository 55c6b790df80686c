// The part of a system service's gate that answers this machine's users. It owns their connections.
#pragma once

#include "protocol/security/voucher.h"
#include "remote/daemon/cluster/key_reading.h"
#include "remote/daemon/gate/waiting_connections.h"

namespace omx {

class VoucherDesk {
public:
    static constexpr size_t kMaxWaiting = 256;

    VoucherDesk(Loop&, UniqueFd listener, const KeyView&, const MemberIdentity&);

private:
    void on_connection();
    void on_request(int socket);
    [[nodiscard]] VoucherAnswer answer(const VoucherRequest&, uid_t) const;

    WatchedFd listener_;
    const KeyView& keys_;
    const MemberIdentity& own_;
    WaitingConnections<UniqueFd> waiting_;
};

}  // namespace omx

#include "remote/daemon/gate/voucher_desk.h"

#include <sys/socket.h>

#include "protocol/security/hex.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/link.h"

namespace omx {

VoucherDesk::VoucherDesk(Loop& loop, UniqueFd listener, const KeyView& keys, const MemberIdentity& own)
    : loop_(loop), listener_(std::move(listener)), keys_(keys), own_(own) {
    loop_.watch_readable(listener_.get(), [this] { on_connection(); });
}

void VoucherDesk::on_connection() {
    UniqueFd socket(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    auto uid = socket ? peer_uid(socket.get()) : fail("");
    if (!uid) return;
    if (waiting_.size() >= kMaxWaiting) drop(first_to_drop(waiting_));
    Origin origin{};
    std::memcpy(origin.data(), &*uid, sizeof(uid_t));
    auto asker = waiting_.insert(waiting_.end(), {std::move(socket), *uid, origin});
    loop_.watch_readable(asker->socket.get(), [this, asker] { on_request(asker); });
}

void VoucherDesk::on_request(Place asker) {
    std::array<std::byte, DescriptorMessage::kMaxBytes> bytes{};
    auto got = recv(asker->socket.get(), bytes.data(), bytes.size(), MSG_DONTWAIT);
    if (got < 0 && errno == EAGAIN) return;
    auto request = got > 0 ? from_bytes<VoucherRequest>(View(bytes).first(static_cast<size_t>(got))) : std::nullopt;
    if (request) std::ignore = send_message(asker->socket.get(), to_bytes(answer(*request, asker->uid)));
    drop(asker);
}

void VoucherDesk::drop(Place asker) {
    auto socket = std::move(asker->socket);
    waiting_.erase(asker);
    loop_.unwatch_readable(socket.get());
}

VoucherAnswer VoucherDesk::answer(const VoucherRequest& request, uid_t uid) const {
    auto revocations = keys_.revocations();
    if (!revocations) return {.error = revocations.error().what};
    VoucherAnswer made{.cluster = own_.cluster, .node_is_revoked = is_revoked(*revocations, request.node)};
    if (!request.address.empty()) {
        auto known = keys_.addresses();
        if (!known) return {.error = known.error().what};
        made.address_is_known =
            std::ranges::count(*known, request.address) || std::ranges::count(*known, request.numbers);
    }
    made.voucher = Voucher::make(own_, uid, request.binding);
    return made;
}

}  // namespace omx

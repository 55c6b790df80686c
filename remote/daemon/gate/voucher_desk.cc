#include "remote/daemon/gate/voucher_desk.h"

#include <sys/socket.h>

#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/link.h"

namespace omx {

VoucherDesk::VoucherDesk(Loop& loop, UniqueFd listener, const KeyView& keys, const MemberIdentity& own)
    : listener_(loop),
      keys_(keys),
      own_(own),
      waiting_(loop, kMaxWaiting, WaitingConnections<UniqueFd>::kForEver,
               [this](int socket, auto&) { on_request(socket); }) {
    listener_.watch(std::move(listener), [this] { on_connection(); });
}

void VoucherDesk::on_connection() {
    UniqueFd socket(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    auto uid = socket ? peer_uid(socket.get()) : fail("");
    if (!uid) return;
    Origin origin{};
    std::memcpy(origin.data(), &*uid, sizeof(uid_t));
    const int fd = socket.get();
    waiting_.add(fd, std::move(socket), origin);
}

void VoucherDesk::on_request(int socket) {
    std::array<std::byte, DescriptorMessage::kMaxBytes> bytes{};
    auto got = recv(socket, bytes.data(), bytes.size(), MSG_DONTWAIT);
    if (got < 0 && errno == EAGAIN) return;
    auto request = got > 0 ? from_bytes<VoucherRequest>(View(bytes).first(static_cast<size_t>(got))) : std::nullopt;
    const auto uid = peer_uid(socket);
    if (request && uid) std::ignore = send_message(socket, to_bytes(answer(*request, *uid)));
    waiting_.take(socket);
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

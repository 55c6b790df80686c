#include "protocol/security/voucher.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "protocol/base/text.h"
#include "protocol/security/hex.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/link.h"

namespace omx {

namespace {

constexpr std::string_view kVouches = "voucher 1";
constexpr int kAnswerMs = 5000;

Bytes statement(const Secret& binding, uint32_t uid) {
    auto bytes = to_bytes(binding);
    Writer(bytes).put(uid);
    return bytes;
}

// `join` is bind or connect.
Result<UniqueFd> socket_of(uid_t service, int (*join)(int, const sockaddr*, socklen_t)) {
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    auto bytes = fmt::format("omxsup-voucher/{}", service).copy(address.sun_path + 1, sizeof address.sun_path - 1);
    auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + bytes);
    UniqueFd made(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (!made || join(made.get(), reinterpret_cast<const sockaddr*>(&address), size) != 0)
        return fail_errno(fmt::format("@omxsup-voucher/{}", service));
    return made;
}

}  // namespace

Voucher Voucher::make(const MemberIdentity& own, uid_t uid, const Secret& binding) {
    return {own.admission, uid, own.key.sign(kVouches, statement(binding, uid))};
}

bool Voucher::is_for(const Secret& binding) const {
    return is_signed_by(machine.member, kVouches, statement(binding, uid), signature);
}

Result<UniqueFd> listen_for_voucher_requests() {
    auto listener = socket_of(geteuid(), bind);
    if (!listener) return fail("can't listen on " + listener.error().what);
    if (listen(listener->get(), SOMAXCONN) != 0) return fail_errno("listen");
    return listener;
}

Result<UniqueFd> send_voucher_request(uid_t service, VoucherRequest request) {
    auto socket = socket_of(service, connect);
    if (!socket)
        return fail(fmt::format("this machine's system service does not run ({}); ask its administrator to start it",
                                socket.error().what));
    if (peer_uid(socket->get()).value_or(0) != service)
        return fail("another user has taken the socket of this machine's system service; tell its administrator");
    for (auto* text : {&request.address, &request.numbers})
        text->resize(std::min(text->size(), VoucherRequest::kMaxAddressBytes));
    OMX_TRY(send_message(socket->get(), to_bytes(request)));
    return socket;
}

Result<VoucherAnswer> await_voucher_answer(int socket, int timeout_ms) {
    pollfd readable{socket, POLLIN, 0};
    auto message = TEMP_FAILURE_RETRY(poll(&readable, 1, timeout_ms)) == 1 ? receive_message(socket) : std::nullopt;
    auto answer = message ? from_bytes<VoucherAnswer>(message->data) : std::nullopt;
    if (!answer) return fail("this machine's system service does not answer");
    if (!answer->error.empty()) return fail("this machine's system service refuses: " + printable(answer->error));
    return *answer;
}

Result<VoucherAnswer> ask_for_voucher(uid_t service, VoucherRequest request) {
    auto socket = send_voucher_request(service, std::move(request));
    return socket ? await_voucher_answer(socket->get(), kAnswerMs) : std::unexpected(socket.error());
}

}  // namespace omx

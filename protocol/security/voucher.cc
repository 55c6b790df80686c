#include "protocol/security/voucher.h"

#include <poll.h>

#include "protocol/base/text.h"
#include "protocol/base/unix_socket.h"
#include "protocol/base/waiting.h"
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

std::string voucher_socket_name(uid_t service) { return fmt::format("omxsup-voucher/{}", service); }

}  // namespace

Voucher Voucher::make(const MemberIdentity& own, uid_t uid, const Secret& binding) {
    return {own.admission, uid, own.key.sign(kVouches, statement(binding, uid))};
}

bool Voucher::is_for(const Secret& binding) const {
    return is_signed_by(machine.member, kVouches, statement(binding, uid), signature);
}

Result<UniqueFd> listen_for_voucher_requests() {
    auto listener = abstract_listener(voucher_socket_name(geteuid()), SOCK_SEQPACKET);
    if (!listener) return fail("can't listen on @" + listener.error().what);
    return listener;
}

Result<UniqueFd> send_voucher_request(uid_t service, VoucherRequest request) {
    auto socket = abstract_socket(voucher_socket_name(service), connect, SOCK_SEQPACKET);
    if (!socket)
        return fail(fmt::format("this machine's system service does not run (@{}); ask its administrator to start it",
                                socket.error().what));
    if (peer_uid(socket->get()).value_or(0) != service)
        return fail("another user has taken the socket of this machine's system service; tell its administrator");
    for (auto* text : {&request.address, &request.numbers})
        text->resize(std::min(text->size(), VoucherRequest::kMaxAddressBytes));
    OMX_TRY(send_message(socket->get(), to_bytes(request)));
    return socket;
}

Result<VoucherAnswer> await_voucher_answer(int socket, int timeout_ms) {
    auto message = await_events(socket, POLLIN, deadline_in(std::chrono::milliseconds(timeout_ms)))
                       ? receive_message(socket)
                       : std::nullopt;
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

#include "protocol/transport/descriptor_message.h"

#include <sys/socket.h>

namespace omx {

namespace {

struct Control {
    alignas(cmsghdr) char bytes[CMSG_SPACE(DescriptorMessage::kMaxDescriptors * sizeof(int))] = {};
};

}  // namespace

Status send_message(int over, View data, std::span<const int> descriptors) {
    OMX_CHECK(descriptors.size() <= DescriptorMessage::kMaxDescriptors, "passing descriptors");
    Control control;
    iovec piece{const_cast<std::byte*>(data.data()), data.size()};
    msghdr head{.msg_iov = &piece, .msg_iovlen = 1};
    if (!descriptors.empty()) {
        head.msg_control = control.bytes, head.msg_controllen = CMSG_SPACE(descriptors.size_bytes());
        cmsghdr part{.cmsg_len = CMSG_LEN(descriptors.size_bytes()), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        std::memcpy(control.bytes, &part, sizeof part);
        std::memcpy(control.bytes + CMSG_LEN(0), descriptors.data(), descriptors.size_bytes());
    }
    if (sendmsg(over, &head, MSG_NOSIGNAL | MSG_DONTWAIT) < 0) return fail_errno("can't hand over a connection");
    return {};
}

std::optional<DescriptorMessage> receive_message(int over, int flags) {
    DescriptorMessage message{.data = Bytes(DescriptorMessage::kMaxBytes)};
    Control control;
    iovec piece{message.data.data(), message.data.size()};
    msghdr head{
        .msg_iov = &piece, .msg_iovlen = 1, .msg_control = control.bytes, .msg_controllen = sizeof control.bytes};
    auto got = TEMP_FAILURE_RETRY(recvmsg(over, &head, flags | MSG_CMSG_CLOEXEC));
    if (got <= 0) return std::nullopt;
    message.lacks_descriptors = head.msg_flags & MSG_CTRUNC;
    message.data.resize(static_cast<size_t>(got));
    if (const auto* part = CMSG_FIRSTHDR(&head); part && part->cmsg_type == SCM_RIGHTS) {
        Reader numbers(std::as_bytes(std::span(control.bytes)).subspan(CMSG_LEN(0), part->cmsg_len - CMSG_LEN(0)));
        while (numbers.left() > 0) message.descriptors.emplace_back(numbers.get<int>());
    }
    return message;
}

}  // namespace omx

#include "supervisor/process/tracing/given_descriptor.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

// The arguments of the process's recvmsg, in its own memory.
struct Receipt {
    msghdr header;
    iovec piece;
    uint64_t byte;
    struct Rights {
        size_t length;
        int level, type, number;
    } rights;
};
static_assert(offsetof(Receipt::Rights, number) == sizeof(cmsghdr));

std::optional<int> receive_descriptor(BorrowedThread& thread, int socket) {
    Receipt receipt{};
    receipt.header.msg_iov = std::bit_cast<iovec*>(thread.scratch(offsetof(Receipt, piece)));
    receipt.header.msg_iovlen = 1;
    receipt.header.msg_control = std::bit_cast<void*>(thread.scratch(offsetof(Receipt, rights)));
    receipt.header.msg_controllen = sizeof receipt.rights;
    receipt.piece = {std::bit_cast<void*>(thread.scratch(offsetof(Receipt, byte))), 1};
    if (thread.call(SYS_recvmsg, socket, thread.put(receipt), MSG_DONTWAIT | MSG_CMSG_CLOEXEC) != 1)
        return std::nullopt;
    const auto rights = thread.get<Receipt>().rights;
    return rights.length == CMSG_LEN(sizeof(int)) ? std::optional(rights.number) : std::nullopt;
}

}  // namespace

std::optional<int> give_descriptor(BorrowedThread& thread, const DeputyThread& t, const Image& image, int file) {
    if (!thread.borrow_scratch(image, sizeof(Receipt))) return std::nullopt;
    if (thread.call(SYS_socketpair, AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0, thread.scratch()) != 0) return std::nullopt;
    const auto [receiver, sender] = thread.get<std::array<int, 2>>();
    if (!thread.status()) return std::nullopt;
    const auto ours = borrow_descriptor(t, sender);
    const bool is_sent = ours && ServedFile::send(ours->get(), std::array{file});
    thread.call(SYS_close, sender);
    const auto number = is_sent ? receive_descriptor(thread, receiver) : std::nullopt;
    thread.call(SYS_close, receiver);
    return number;
}

}  // namespace omx

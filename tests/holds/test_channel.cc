#include "tests/holds/test_channel.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>

namespace omx {

namespace {

int connect_to_test() {
    const char* directory = std::getenv("OMXSUP_EVENT_DIR");
    if (!directory) return -1;
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    std::snprintf(address.sun_path, sizeof address.sun_path, "%s/holds", directory);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0) return fd;
    close(fd);
    return -1;
}

}  // namespace

void TestChannel::connect_for_worker() {
    const int fd = connect_to_test();
    if (fd < 0) return;
    dup3(fd, kWorkersDescriptor, O_CLOEXEC);
    close(fd);
}

std::string TestChannel::ask(std::string_view message) {
    if (socket_ < 0) socket_ = getpid() == 1 ? kWorkersDescriptor : connect_to_test();
    if (socket_ < 0 || send(socket_, message.data(), message.size(), MSG_NOSIGNAL) < 0) return {};
    std::string reply(4096, '\0');
    const auto size = TEMP_FAILURE_RETRY(recv(socket_, reply.data(), reply.size(), 0));
    reply.resize(size > 0 ? static_cast<size_t>(size) : 0);
    return reply;
}

}  // namespace omx

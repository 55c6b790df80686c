// Each buffer of one recvmmsg runs into inaccessible memory, but its datagram fits into the part in front of that.
#include "guest.h"

#include <sys/socket.h>

enum { kMessages = 40, kPageBytes = 4096, kGoodBytes = 8 };

int main(void) {
    int ends[2];
    TRY(socketpair(AF_UNIX, SOCK_DGRAM, 0, ends));
    char* pages = mmap(nullptr, 2UL * kPageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    mprotect(pages + kPageBytes, kPageBytes, PROT_NONE);
    struct iovec buffer = {.iov_base = pages + kPageBytes - kGoodBytes, .iov_len = 100};
    struct mmsghdr messages[kMessages];
    for (int i = 0; i < kMessages; i++)
        messages[i] = (struct mmsghdr){.msg_hdr = {.msg_iov = &buffer, .msg_iovlen = 1}};
    TRY(write(ends[1], "hello", 6));
    TRY(recvmmsg(ends[0], messages, kMessages, MSG_DONTWAIT, nullptr));
    SAY("%u bytes: %s\n", messages[0].msg_len, (char*)buffer.iov_base);
}

// Threads make calls that wait at home, while SIGTRAP is ignored as in Julia. Each change to SIG_IGN discards the
// SIGTRAPs of all threads, and deputies report by that signal.
#define _GNU_SOURCE
#include <sys/socket.h>

#include "guest.h"

enum { kThreads = 8, kRounds = 300 };
static int sockets[2];

static void* wait_often(void* unused) {
    for (int i = 0; i < kRounds; i++) {
        signal(SIGTRAP, SIG_IGN);
        poll(&(struct pollfd){.fd = sockets[0], .events = POLLIN}, 1, 1);
    }
    return unused;
}

int main(void) {
    pthread_t threads[kThreads];
    TRY(socketpair(AF_UNIX, SOCK_STREAM, 0, sockets));
    for (int i = 0; i < kThreads; i++) pthread_create(&threads[i], nullptr, wait_often, nullptr);
    for (int i = 0; i < kThreads; i++) pthread_join(threads[i], nullptr);
    TRY(raise(SIGTRAP));
}

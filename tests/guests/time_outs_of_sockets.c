// A socket's own time-out ends a read, and an accept, when its time is over, whatever comes in between.
#include "guest.h"
#include <netinet/in.h>
#include <sys/socket.h>

static volatile sig_atomic_t rings;
static void ring(int unused) { (void)unused, rings++; }

static long since(const struct timespec *then) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (now.tv_sec - then->tv_sec) * 1000 + (now.tv_nsec - then->tv_nsec) / 1000000;
}

int main(void) {
    int ends[2], listener = socket(AF_INET, SOCK_STREAM, 0);
    struct timeval limit = {1, 200000};
    struct timespec begin;
    char text[10];
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    TRY(setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit));
    TRY(setsockopt(listener, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit));
    TRY(listen(listener, 1));
    for (int i = 0; i < 3; ++i) {
        clock_gettime(CLOCK_MONOTONIC, &begin);
        if (i < 2) TRY(read(ends[0], text, sizeof text));
        else TRY(accept(listener, NULL, NULL));
        long took = since(&begin);
        SAY("at its time: %d\n", took >= 1195 && took < 2300);
    }
    struct sigaction action = {.sa_handler = ring, .sa_flags = SA_RESTART};
    struct itimerval once = {{0, 0}, {0, 100000}};
    sigaction(SIGALRM, &action, NULL);
    setitimer(ITIMER_REAL, &once, NULL);
    TRY(read(ends[0], text, sizeof text));              // a socket with a time-out isn't read again behind a handler
    SAY("rang: %d\n", rings);
    return 0;
}

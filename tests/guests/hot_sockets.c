// send and recv by the thousand, amid alarms; in between with addresses, with other flags, with bad pointers, interrupted, and to
// somebody who is gone.
#include "guest.h"
#include <sys/socket.h>

enum { rounds = 1500 };
static volatile sig_atomic_t alarms, pipes;

static void count(int number) {
    if (number == SIGALRM) alarms++;
    else pipes++;
}
static void every_ms(int ms) {
    struct itimerval t = {.it_interval = {0, ms * 1000}, .it_value = {0, ms * 1000}};
    setitimer(ITIMER_REAL, &t, NULL);
}
static void on(int number, int flags) {
    struct sigaction action = {.sa_handler = count, .sa_flags = flags};
    sigaction(number, &action, NULL);
}

static long exchange(int from, int to, int n) {
    long failed = 0;
    for (int i = 0; i < n; i++) {
        unsigned number = (unsigned)i * 2654435761u, back = 0;
        char rest;
        if (send(from, &number, sizeof number, i % 2 ? MSG_NOSIGNAL : 0) != sizeof number) failed++;
        if (i % 50 == 0 && (recv(to, &back, sizeof back, MSG_PEEK) != sizeof back || back != number)) failed++;
        struct sockaddr_storage who;
        socklen_t bytes = sizeof who;
        ssize_t got = i % 70 ? recv(to, &back, sizeof back, 0) : recvfrom(to, &back, sizeof back, 0, (struct sockaddr *)&who, &bytes);
        if (got != sizeof back || back != number) failed++;
        if (i % 30 == 0 && (recv(to, &rest, 1, MSG_DONTWAIT) != -1 || errno != EAGAIN)) failed++;
    }
    return failed;
}

int main(void) {
    int stream[2], datagram[2];
    char text[8] = "";
    socketpair(AF_UNIX, SOCK_STREAM, 0, stream);
    socketpair(AF_UNIX, SOCK_DGRAM, 0, datagram);
    on(SIGALRM, SA_RESTART);
    on(SIGPIPE, SA_RESTART);
    every_ms(2);
    SAY("stream: %ld failed\n", exchange(stream[0], stream[1], rounds));
    SAY("datagram: %ld failed\n", exchange(datagram[0], datagram[1], rounds));
    while (!alarms) pause();
    every_ms(0);
    SAY("alarms: %s\n", alarms > 0 ? "some" : "none");
    TRY(send(stream[0], (void *)8, 3, 0));
    TRY(send(stream[0], "abc", 3, 0));
    TRY(recv(stream[1], (void *)8, 3, 0));
    TRY(recv(stream[1], text, 3, MSG_WAITALL));
    on(SIGALRM, 0);
    every_ms(20);
    TRY(recv(stream[1], text, 3, 0));
    every_ms(0);
    close(stream[1]);
    TRY(send(stream[0], "abc", 3, MSG_NOSIGNAL));
    TRY(send(stream[0], "abc", 3, 0));
    SAY("%d times SIGPIPE\n", (int)pipes);
    TRY(recv(stream[0], text, 3, 0));
    TRY(recv(12345, text, 3, 0));
    return 0;
}

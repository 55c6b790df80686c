// A busy pipe keeps its order, its signals and its end while it goes back and forth between home and a node.
#define _GNU_SOURCE
#include <sys/ioctl.h>

#include "guest.h"

enum { total = 3000000 };
static unsigned char pattern[400000], got[70000];
static unsigned die = 1;

static void on_signal(int number) { (void)number; }

// Returns the descriptor with which to go on.
static int pass_on(int fd, int flags) {
    char name[32];
    int other = 0;
    switch (rand_r(&die) % 200) {
        case 0:
            poll(&(struct pollfd){fd, POLLIN | POLLOUT, 0}, 1, -1);
            return fd;
        case 1:
            ioctl(fd, FIONREAD, &other);
            return fd;
        case 2:
            other = dup(fd);
            break;
        case 3:
            snprintf(name, sizeof name, "/dev/fd/%d", fd);
            other = open(name, flags);
            break;
        default:
            return fd;
    }
    close(fd);
    return other;
}

static void produce(int fd, int go_on) {
    die = 2;
    for (long at = 0; at < total; fd = pass_on(fd, O_WRONLY)) {
        int most = rand_r(&die) % 150 ? 5000 : 300000;
        long bytes = 1 + rand_r(&die) % most;
        if (bytes > total - at) bytes = total - at;
        if (write(fd, pattern + at % 251, bytes) != bytes) _exit(1);
        at += bytes;
    }
    read(go_on, got, 1);
    for (;;) write(fd, pattern, 1000);
}

int main(void) {
    for (size_t i = 0; i < sizeof pattern; i++) pattern[i] = i % 251;
    int ends[2], go_on[2], wrong = 0;
    pipe(ends), pipe(go_on);
    pid_t child = fork();
    close(ends[child ? 1 : 0]);
    if (child == 0) produce(ends[1], go_on[0]);
    long at = 0, bytes = 1;
    for (; at < total && bytes > 0; at += bytes) {
        if (at < total / 2) ends[0] = pass_on(ends[0], O_RDONLY);
        int most = rand_r(&die) % 50 ? 5000 : (int)sizeof got;
        bytes = read(ends[0], got, 1 + rand_r(&die) % most);
        wrong += bytes <= 0 || memcmp(got, pattern + at % 251, bytes) != 0;
    }
    SAY("%ld bytes, %d wrong reads\n", at, wrong);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_signal}, nullptr);
    ualarm(20000, 20000);
    TRY(read(ends[0], got, 1));
    signal(SIGALRM, SIG_IGN);
    write(go_on[1], "", 1);
    for (int i = 0; i < 100; i++) wrong += read(ends[0], got, 1000) != 1000;
    IS(wrong == 0);
    close(ends[0]);
    guest_wait_for("the writer", child);
}

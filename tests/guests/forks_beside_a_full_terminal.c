// A child fills its terminal between forks. Its parent can still fork, and can end it by a signal, before it reads.
#include "guest.h"

#include <sys/ioctl.h>

enum { kRounds = 25, kShortWrites = 12, kLineBytes = 5000, kForks = 20 };

static void fork_and_wait(void) {
    pid_t child = fork();
    if (child == 0) _exit(0);
    waitpid(child, nullptr, 0);
}

static void do_nothing(int) {}

static void fill(int terminal) {
    char line[kLineBytes];
    memset(line, 'x', sizeof line);
    signal(SIGUSR1, do_nothing);
    setsid();
    ioctl(terminal, TIOCSCTTY, 0);
    for (int round = 0; round < kRounds; round++) {
        // These earn the credit with which a node answers the long write by itself.
        for (int i = 0; i < kShortWrites; i++)
            if (write(terminal, line, 1) != 1) _exit(1);
        if (write(terminal, line, sizeof line) != sizeof line) _exit(1);
        fork_and_wait();
    }
    _exit(0);
}

static void run(bool kills) {
    int master = posix_openpt(O_RDWR | O_NOCTTY);
    unlockpt(master);
    int terminal = open(ptsname(master), O_RDWR | O_NOCTTY);
    pid_t writer = fork();
    if (writer == 0) fill(terminal);
    // A terminal also polls as full during a write, so the writer gets time to catch up.
    for (int i = 0; i < kForks; i++) {
        while (poll(&(struct pollfd){.fd = terminal, .events = POLLOUT}, 1, 0) == 1) guest_sleep_ms(1);
        fork_and_wait();
    }
    close(terminal);
    long total = 0;
    char buffer[4096];
    if (kills) kill(writer, SIGTERM);
    for (ssize_t bytes = 0; !kills && (bytes = read(master, buffer, sizeof buffer)) > 0;) total += bytes;
    SAY("%ld bytes\n", total);
    guest_wait_for("the writer", writer);
    close(master);
}

int main(void) {
    run(false);
    run(true);
}

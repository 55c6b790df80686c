// It exits with 0 if select and poll have written the bytes that the kernel writes, and no others.
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/select.h>
#include <sys/time.h>
#include <unistd.h>

enum { kPattern = 0x5a, kSets = 8 };

static void on_tick(int signal_number) { (void)signal_number; }

// The descriptor table is smaller than one set, so the kernel does not look at the others.
static int select_keeps_to_the_table(int writable) {
    fd_set sets[kSets];
    memset(sets, kPattern, sizeof sets);
    FD_ZERO(&sets[0]);
    FD_SET(writable, &sets[0]);
    if (select(kSets * FD_SETSIZE, nullptr, sets, nullptr, nullptr) != 1) return 0;
    for (size_t at = sizeof(fd_set); at < kSets * sizeof(fd_set); ++at)
        if (((unsigned char*)sets)[at] != kPattern) return 0;
    return FD_ISSET(writable, &sets[0]);
}

static int interrupted_poll_clears_its_events(int empty) {
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_tick}, nullptr);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 100}}, nullptr);
    struct pollfd entry = {.fd = empty, .events = POLLIN, .revents = POLLIN};
    return poll(&entry, 1, -1) < 0 && entry.revents == 0;
}

int main(void) {
    int ends[2];
    if (pipe(ends) < 0) return 1;
    if (!select_keeps_to_the_table(ends[1])) return 2;
    return interrupted_poll_clears_its_events(ends[0]) ? 0 : 3;
}

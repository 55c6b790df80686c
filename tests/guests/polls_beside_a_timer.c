// A poll that a signal ends has cleared its revents, wherever the signal has met it.
#include "guest.h"

enum { kRounds = 400 };

static void on_tick(int signal_number) { (void)signal_number; }

int main(void) {
    int ends[2];
    if (pipe(ends) < 0) return 1;
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_tick}, nullptr);
    SAY("polling\n");
    int interrupted = 0;
    int stale = 0;
    for (int round = 0; round < kRounds; ++round) {
        // The first tick comes at any moment around the call's start, and a later one ends the call in any case.
        setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 1 + round}}, nullptr);
        struct pollfd entry = {.fd = ends[0], .events = POLLIN, .revents = POLLIN};
        int result = round % 2 ? poll(&entry, 1, -1) : ppoll(&entry, 1, nullptr, nullptr);
        interrupted += result < 0 && errno == EINTR;
        stale += entry.revents != 0;
    }
    setitimer(ITIMER_REAL, &(struct itimerval){}, nullptr);
    SAY("%d calls were interrupted, and %d have kept their events\n", interrupted, stale);
    return 0;
}

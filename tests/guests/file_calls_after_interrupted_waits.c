// After a signal has ended a wait on a pipe, the next call at that site does not give EINTR for a regular file.
#include "guest.h"

static void ring(int signal) { (void)signal; }

int main(void) {
    int ends[2];
    int interrupted = 0;
    int failed = 0;
    char byte = 0;
    pipe(ends);
    int file = open("file", O_RDWR | O_CREAT, 0600);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = ring}, nullptr);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 1000}, {0, 1000}}, nullptr);
    for (int round = 0; round < 300; round++) {
        interrupted += read(ends[0], &byte, 1) < 0 && errno == EINTR;
        failed += read(file, &byte, 1) < 0;
    }
    setitimer(ITIMER_REAL, &(struct itimerval){}, nullptr);
    SAY("%d waits have been interrupted, and %d reads of the file have failed\n", interrupted, failed);
    return 0;
}

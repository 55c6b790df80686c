// A timer that is set to a moment of a clock: no more is left of it than was when that clock was read.
#include "guest.h"

int main(void) {
    static const clockid_t clocks[] = {CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_BOOTTIME, CLOCK_PROCESS_CPUTIME_ID,
                                       CLOCK_THREAD_CPUTIME_ID};
    const long ahead = 50000000;
    for (unsigned i = 0; i < sizeof clocks / sizeof *clocks; i++) {
        int too_much = 0, over = 0;
        for (int round = 0; round < 30; round++) {
            struct sigevent none = {.sigev_notify = SIGEV_NONE};
            struct itimerspec until = {0}, left;
            timer_t timer;
            timer_create(clocks[i], &none, &timer);
            clock_gettime(clocks[i], &until.it_value);
            until.it_value.tv_nsec += ahead;
            if (until.it_value.tv_nsec >= 1000000000) until.it_value.tv_nsec -= 1000000000, until.it_value.tv_sec++;
            timer_settime(timer, TIMER_ABSTIME, &until, NULL);
            timer_gettime(timer, &left);
            too_much += left.it_value.tv_sec > 0 || left.it_value.tv_nsec > ahead;
            // On a busy machine the time may really be up.
            struct timespec now;
            clock_gettime(clocks[i], &now);
            long to_go = (until.it_value.tv_sec - now.tv_sec) * 1000000000 + until.it_value.tv_nsec - now.tv_nsec;
            over += left.it_value.tv_sec == 0 && left.it_value.tv_nsec == 0 && to_go > ahead / 2;
            timer_delete(timer);
        }
        SAY("clock %d: %d times too much, %d times nothing\n", (int)clocks[i], too_much, over);
    }
    return 0;
}

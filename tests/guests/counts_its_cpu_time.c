// Timers of CPU time, of each kind, ring as often wherever that time is used. It computes for three rounds of them; with an argument
// for one at each byte of input.
#include "guest.h"

enum { kinds = 4, every_us = 20000, rings = 5 };
static volatile sig_atomic_t hits[65], values;
static void handler(int signal, siginfo_t *info, void *context) {
    (void)context;
    hits[signal]++;
    if (info->si_code == SI_TIMER) values |= info->si_value.sival_int;
}

static timer_t make(clockid_t clock, int signal, int value, struct itimerspec when) {
    timer_t timer;
    struct sigevent how = {.sigev_notify = signal ? SIGEV_SIGNAL : SIGEV_NONE, .sigev_signo = signal, .sigev_value.sival_int = value};
    timer_create(clock, &how, &timer), timer_settime(timer, 0, &when, NULL);
    return timer;
}

int main(int argc, char **argv) {
    const int signals[kinds] = {SIGUSR1, SIGUSR2, SIGPROF, SIGVTALRM};
    struct sigaction action = {.sa_sigaction = handler, .sa_flags = SA_SIGINFO | SA_RESTART};
    for (int i = 0; i < kinds; i++) sigaction(signals[i], &action, NULL);
    struct itimerspec often = {{0, every_us * 1000}, {0, every_us * 1000}}, late = {.it_value = {100, 0}}, left;
    struct itimerval also = {{0, every_us}, {0, every_us}};
    make(CLOCK_PROCESS_CPUTIME_ID, SIGUSR1, 1, often), make(CLOCK_THREAD_CPUTIME_ID, SIGUSR2, 2, often);
    setitimer(ITIMER_PROF, &also, NULL), setitimer(ITIMER_VIRTUAL, &also, NULL);
    timer_t silent = make(CLOCK_PROCESS_CPUTIME_ID, 0, 0, late);
    char c;
    for (int round = 1; argc > 1 ? read(0, &c, 1) == 1 : round <= 3; round++) {
        values = 0;
        for (int i = 0; i < kinds; i++) hits[signals[i]] = 0;
        for (int i = 0; i < kinds; i++)
            for (long n = 0; hits[signals[i]] < rings && n < 5000000000; n++) {}
        timer_gettime(silent, &left);
        double used = 100 - (left.it_value.tv_sec + left.it_value.tv_nsec / 1e9);
        int all = hits[SIGUSR1] >= rings && hits[SIGUSR2] >= rings && hits[SIGPROF] >= rings && hits[SIGVTALRM] >= rings;
        SAY("all ring: %d, values %d, all time counts: %d\n", all, (int)values, used > round * (rings - 2) * every_us / 1e6 && used < 50);
    }
    return argv == NULL;
}

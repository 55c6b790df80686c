// Timers that count CPU time go on counting when their process comes home, with what was left of them: of the process,
// of a thread, of setitimer; and what a limit still allows.
#include "guest.h"
#include <sys/ipc.h>
#include <sys/resource.h>
#include <sys/shm.h>

static volatile sig_atomic_t hits[65];
static void handler(int signal) { hits[signal]++; }

// The clock loses its time away whenever its thread comes home (docs/reference/limits-reference.md): only its steps forward count.
static double used(void) {
    static double last, sum;
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    double now = (double)t.tv_sec + (double)t.tv_nsec / 1e9;
    if (now > last) sum += now - last;
    last = now;
    return sum;
}
static void burn(double seconds) {
    for (double start = used(); used() < start + seconds;)
        for (volatile int i = 0; i < 2000000; ++i) {}
}
static double burned_until(int signal) {
    double start = used();
    while (!hits[signal] && used() < start + 5)
        for (volatile int i = 0; i < 2000000; ++i) {}
    return used() - start;
}
static void comes_home(void) {
    int id = guest_segment_only_for_home();
    if (shmat(id, NULL, 0) == (void *)-1) SAY("no shared memory\n");
    shmctl(id, IPC_RMID, NULL);
}

// Half of what it counts is used before, the other half after. Some count in ticks, which on a busy machine meet
// somebody else now and then, natively too: so one good time of a few will do.
static void counts(const char *what, int signal, int (*set)(int signal)) {
    double first = signal == SIGXCPU ? 0.5 : 0.12, least = signal == SIGXCPU ? 0.2 : 0.03, most = signal == SIGXCPU ? 0.9 : 0.23;
    int status = 0;
    for (int tries = 0; tries < 5 && !(WIFEXITED(status) && WEXITSTATUS(status) == 7); ++tries) {
        pid_t child = fork();
        if (child == 0) {
            struct sigaction action = {.sa_handler = handler};
            sigaction(signal, &action, NULL);
            int is_set = set(signal) == 0;
            burn(first);
            comes_home();
            int none_before = !hits[signal];
            double more = burned_until(signal);
            exit(is_set + 2 * none_before + 4 * (more > least && more < most));
        }
        waitpid(child, &status, 0);
    }
    SAY("%s: %s\n", what, WEXITSTATUS(status) == 7 ? "set, not early, in time" : "wrong");
}

static int set_timer(clockid_t clock, int signal) {
    timer_t timer;
    struct sigevent how = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = signal};
    struct itimerspec when = {.it_value = {0, 250000000}};
    return timer_create(clock, &how, &timer) | timer_settime(timer, 0, &when, NULL);
}
static int of_process(int signal) { return set_timer(CLOCK_PROCESS_CPUTIME_ID, signal); }
static int of_thread(int signal) { return set_timer(CLOCK_THREAD_CPUTIME_ID, signal); }
static int interval(int signal) {
    struct itimerval when = {{0, 50000}, {0, 250000}};
    return setitimer(signal == SIGPROF ? ITIMER_PROF : ITIMER_VIRTUAL, &when, NULL);
}

static int limit(int signal) {                       // in whole seconds: one, and then one more
    (void)signal;
    return setrlimit(RLIMIT_CPU, &(struct rlimit){1, 2});
}

int main(void) {
    counts("timer of the process", SIGUSR1, of_process);
    counts("timer of the thread", SIGUSR2, of_thread);
    counts("ITIMER_PROF", SIGPROF, interval);
    counts("ITIMER_VIRTUAL", SIGVTALRM, interval);
    counts("limit of CPU time", SIGXCPU, limit);
    pid_t child = fork();
    if (child == 0) {
        struct rlimit seen;
        signal(SIGXCPU, handler);
        limit(SIGXCPU);
        burn(0.5);
        comes_home();
        burned_until(SIGXCPU);
        getrlimit(RLIMIT_CPU, &seen);
        SAY("hard limit %ld\n", (long)seen.rlim_max);
        burn(0.2);
        SAY("goes on\n");
        burn(5);
    }
    guest_wait_for("limited", child);
    return 0;
}

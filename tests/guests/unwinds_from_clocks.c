// For each line of input, a profiler's handler interrupts each function of the clocks and walks the stack.
#include "guest.h"
// The feature macro of guest.h has to come first.
#include <execinfo.h>

enum { SAMPLES = 40, MOST_FRAMES = 32, PAUSE_US = 700 };
static void* volatile outer_frame;
static volatile sig_atomic_t samples, broken_walks;

static void set_alarm(void) { setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, PAUSE_US}}, nullptr); }

static void take_sample(int number) {
    (void)number;
    void* frames[MOST_FRAMES];
    int left = backtrace(frames, MOST_FRAMES);
    while (left > 0 && frames[left - 1] != outer_frame) left--;
    broken_walks += left == 0;
    if (++samples < SAMPLES) set_alarm();
}

static bool reads(clockid_t clock) {
    struct timespec now = {.tv_nsec = -1};
    return clock_gettime(clock, &now) == 0 && now.tv_nsec >= 0;
}

static bool reads_cpu_time(void) { return reads(CLOCK_PROCESS_CPUTIME_ID); }
static bool reads_steady_time(void) { return reads(CLOCK_MONOTONIC); }

static bool reads_time_zone(void) {
    struct timeval now = {};
    struct timezone zone;
    return gettimeofday(&now, &zone) == 0 && now.tv_sec > 0;
}

static bool reads_resolution(void) {
    struct timespec step = {};
    clockid_t clock = 0;
    return pthread_getcpuclockid(pthread_self(), &clock) == 0 && clock_getres(clock, &step) == 0 && step.tv_nsec > 0;
}

[[gnu::noipa]] static int count_wrong_answers(bool (*read_clock)(void)) {
    int wrong = 0;
    outer_frame = __builtin_return_address(0);
    samples = 0;
    set_alarm();
    while (samples < SAMPLES) wrong += !read_clock();
    return wrong;
}

int main(void) {
    bool (*const readers[])(void) = {reads_cpu_time, reads_steady_time, reads_time_zone, reads_resolution};
    void* frame = nullptr;
    backtrace(&frame, 1);  // The first call loads the unwinder.
    signal(SIGALRM, take_sample);
    SAY("ready\n");
    for (char line[8]; fgets(line, sizeof line, stdin);) {
        int wrong = 0;
        broken_walks = 0;
        for (size_t i = 0; i < sizeof readers / sizeof *readers; i++) wrong += count_wrong_answers(readers[i]);
        SAY("%d broken walks, %d wrong answers\n", broken_walks, wrong);
    }
}

// Old static programs read the time through the vsyscall page, whose calls the kernel cannot restart after a signal.
#include "guest.h"

enum { ALARMS = 100, PAUSE_US = 700 };
static const uintptr_t kGettimeofday = 0xffffffffff600000, kTime = 0xffffffffff600400, kGetcpu = 0xffffffffff600800;
static volatile sig_atomic_t alarms;

static long call_page(uintptr_t function, void* result) {
    return ((long (*)(void*, void*, void*))function)(result, nullptr, nullptr);  // NOLINT(performance-no-int-to-ptr)
}

static void set_alarm(void) { setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, PAUSE_US}}, nullptr); }

static void on_alarm(int number) {
    (void)number;
    if (++alarms < ALARMS) set_alarm();
}

static int status_after_time(void* result) {
    int status = 0;
    pid_t child = fork();
    if (child == 0) _exit(call_page(kTime, result) < 0);
    waitpid(child, &status, 0);
    return status;
}

static bool answers_are_right(time_t earliest) {
    struct timeval day = {};
    time_t stored = 0;
    unsigned cpu = ~0U;
    return call_page(kTime, &stored) >= earliest && stored >= earliest && call_page(kGettimeofday, &day) == 0 &&
           day.tv_sec >= earliest && call_page(kGetcpu, &cpu) == 0 && cpu != ~0U;
}

int main(void) {
    if (status_after_time(nullptr) != 0) {
        SAY("this kernel has no vsyscall page\n");
        return 0;
    }
    guest_say_status("the caller with a bad pointer", status_after_time((void*)8));
    const time_t earliest = time(nullptr) - 1;
    int wrong = 0;
    signal(SIGALRM, on_alarm);
    set_alarm();
    while (alarms < ALARMS) wrong += !answers_are_right(earliest);
    SAY("%d wrong answers\n", wrong);
}

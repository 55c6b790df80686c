// It can't come home, and goes on where it is: in a call that waits, in a sleep, in a loop, with a timer and a handler.
#include "guest.h"
#include <poll.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/time.h>

static volatile sig_atomic_t alarms;
static void on_alarm(int signal) { alarms += signal == SIGALRM; }

static void *sleeps(void *ends) {
    sigset_t alarm;
    sigemptyset(&alarm), sigaddset(&alarm, SIGALRM);
    if (ends) pthread_sigmask(SIG_BLOCK, &alarm, NULL);
    struct timespec before, after;
    for (int i = 0; i < 10; i++) {
        clock_gettime(CLOCK_MONOTONIC, &before);
        usleep(50000);
        clock_gettime(CLOCK_MONOTONIC, &after);
        double slept = (double)(after.tv_sec - before.tv_sec) + (double)(after.tv_nsec - before.tv_nsec) / 1e9;
        if (slept < 0.05 || slept > 5) SAY("slept %f s\n", slept);
    }
    return NULL;
}

static void *reads(void *pipe) {
    int sum = 0;
    unsigned char byte;
    while (read(*(int *)pipe, &byte, 1) == 1) sum += byte;
    return (void *)(long)sum;
}

int main(void) {
    guest_offer_a_move();
    void *there = (void *)0x670000000000;
    IS(mmap(there, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0) == there);
    int ends[2];
    TRY(pipe(ends));
    struct sigaction action = {.sa_handler = on_alarm, .sa_flags = SA_RESTART};
    sigaction(SIGALRM, &action, NULL);
    struct itimerval each = {{0, 20000}, {0, 20000}};
    setitimer(ITIMER_REAL, &each, NULL);
    pthread_t reader, sleeper;
    pthread_create(&reader, NULL, reads, &ends[0]);
    pthread_create(&sleeper, NULL, sleeps, &ends);
    int sum = 0;
    for (int i = 0; i < 400; i++) {
        unsigned char byte = (unsigned char)i;
        sum += byte;
        if (write(ends[1], &byte, 1) != 1) SAY("a byte was not written\n");
        for (volatile int k = 0; k < 200000; k++) {}
    }
    close(ends[1]);
    void *read_there;
    pthread_join(reader, &read_there);
    pthread_join(sleeper, NULL);
    IS((long)read_there == sum);
    IS(alarms > 10);
    return 0;
}

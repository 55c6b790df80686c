// Two threads compute and read their CPU time in every way. In between the process comes home for a call that only home
// can make. With an argument it takes steps until standard input ends instead: see `step`. It answers each with a line.
// With the argument "in steps" neither thread computes between the steps.
#include "guest.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/shm.h>
#include <sys/times.h>

enum { WAYS = 12 };
static const char* const names[WAYS] = {"clock",     "process clock", "thread clock", "own thread's clock",
                                        "user",      "system",        "thread user",  "thread system",
                                        "tms_utime", "tms_stime",     "children",     "tms_cutime"};
static atomic_int decreased[WAYS], stop;
static _Thread_local long last[WAYS];
static char** words;
static long began;
static int in_steps;
static sem_t step_begins, step_ends;

static long clock_us(clockid_t id) {
    struct timespec time = {0, 0};
    syscall(SYS_clock_gettime, id, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}
static long us(struct timeval time) { return time.tv_sec * 1000000 + time.tv_usec; }

static void read_all(void) {
    struct rusage self, thread, children;
    struct tms ticks;
    clockid_t own;
    pthread_getcpuclockid(pthread_self(), &own);
    getrusage(RUSAGE_SELF, &self);
    getrusage(RUSAGE_THREAD, &thread);
    getrusage(RUSAGE_CHILDREN, &children);
    times(&ticks);
    const long now[WAYS] = {clock(),
                            clock_us(CLOCK_PROCESS_CPUTIME_ID),
                            clock_us(CLOCK_THREAD_CPUTIME_ID),
                            clock_us(own),
                            us(self.ru_utime),
                            us(self.ru_stime),
                            us(thread.ru_utime),
                            us(thread.ru_stime),
                            ticks.tms_utime,
                            ticks.tms_stime,
                            us(children.ru_utime),
                            ticks.tms_cutime};
    for (int way = 0; way < WAYS; way++) {
        if (now[way] < last[way]) decreased[way] = 1;
        last[way] = now[way];
    }
}

static void compute(long for_us) {
    for (long end = clock_us(CLOCK_THREAD_CPUTIME_ID) + for_us; clock_us(CLOCK_THREAD_CPUTIME_ID) < end; read_all())
        for (volatile int i = 0; i < 500000; i++) {
        }
}

static void* compute_until_stopped(void* unused) {
    while (!stop) compute(1000);
    return unused;
}

static void* compute_in_steps(void* unused) {
    for (; sem_wait(&step_begins), !stop; sem_post(&step_ends)) compute(20000);
    return unused;
}

static void say_what_has_decreased(void) {
    for (int way = 0; way < WAYS; way++)
        if (decreased[way]) SAY("%s has decreased\n", names[way]);
}

// The next program goes on from what this thread has read last.
static void* execute_again(void* unused) {
    char numbers[WAYS + 1][24], *arguments[WAYS + 4] = {words[0], words[1]};
    compute(20000);
    say_what_has_decreased();
    for (int i = 0; i <= WAYS; i++) {
        snprintf(numbers[i], sizeof numbers[i], "%ld", i < WAYS ? last[i] : began);
        arguments[2 + i] = numbers[i];
    }
    TRY(execv(words[0], arguments));
    return unused;
}

static long come_home(void) {
    int id = guest_segment_only_for_home();
    long address = (long)shmat(id, nullptr, 0);
    shmctl(id, IPC_RMID, nullptr);
    return address;
}

static void map_shared_file(void) {
    int file = open("shared", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (ftruncate(file, 4096) != 0 || mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0) == MAP_FAILED)
        SAY("it cannot map a file\n");
}

// x: it executes itself; t: a new thread does; s: it does with a library that keeps it at home; h: it comes home;
// m: it maps a shared file, with which it goes to another node only by way of home.
static void step(char which) {
    pthread_t other;
    if (which == 's') setenv("LD_PRELOAD", "./libtsan.so", 1);
    if (which == 'x' || which == 's') execute_again(NULL);
    if (which == 't') pthread_create(&other, nullptr, execute_again, nullptr), pthread_join(other, nullptr);
    if (which == 'h') come_home();
    if (which == 'm') map_shared_file();
    read_all();
    if (in_steps) sem_post(&step_begins);
    compute(30000);
    if (in_steps) sem_wait(&step_ends);
}

static void* read_in_new_thread(void* process_us) {
    *(long*)process_us = clock_us(CLOCK_PROCESS_CPUTIME_ID);
    return NULL;
}

int main(int count, char** arguments) {
    words = arguments;
    in_steps = count > 1 && strcmp(words[1], "in steps") == 0;
    began = clock_us(CLOCK_MONOTONIC);
    if (count == WAYS + 3) {
        for (int way = 0; way < WAYS; way++) last[way] = strtol(words[2 + way], nullptr, 10);
        began = strtol(words[2 + WAYS], nullptr, 10);
        read_all();
        unsetenv("LD_PRELOAD");
    }
    sem_init(&step_begins, 0, 0);
    sem_init(&step_ends, 0, 0);
    long seen_by_new_thread = 0;
    if (fork() == 0) compute(40000), _exit(0);
    wait(nullptr);
    pthread_t other;
    pthread_create(&other, nullptr, in_steps ? compute_in_steps : compute_until_stopped, nullptr);
    compute(60000);
    if (count > 1) {
        for (char byte; SAY("computed\n"), read(0, &byte, 1) == 1;) step(byte);
    } else {
        WORKS(come_home());
        compute(20000);
    }
    stop = 1;
    sem_post(&step_begins);
    pthread_join(other, nullptr);
    read_all();
    pthread_create(&other, nullptr, read_in_new_thread, &seen_by_new_thread);
    pthread_join(other, nullptr);
    say_what_has_decreased();
    IS(seen_by_new_thread >= last[1]);
    long elapsed = clock_us(CLOCK_MONOTONIC) - began;
    IS(last[2] <= elapsed && last[1] <= 2 * elapsed);  // Nothing is counted twice.
    return 0;
}

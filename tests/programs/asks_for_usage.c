// It computes, and so does a child. Then it takes a step for each byte of input, and answers each with a line.
#define _GNU_SOURCE
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

ssize_t __read_chk(int file, void* buffer, size_t bytes, size_t room);

enum { kComputedMs = 400, kLeastMs = 360, kCalls = 1000, kTickMs = 10 };
static pid_t child;
static int to_child[2];
static sem_t asked, answered;
static _Atomic bool is_restless;

#define EXPECT(condition) ((condition) ? 0 : printf("line %d fails; ", __LINE__))

static long ms_of(const struct rusage* used) {
    return (used->ru_utime.tv_sec + used->ru_stime.tv_sec) * 1000 +
           (used->ru_utime.tv_usec + used->ru_stime.tv_usec) / 1000;
}

static long ms_in_stat(pid_t pid, int way) {
    char path[32], text[1024] = "";
    struct iovec buffer = {text, sizeof text - 1};
    snprintf(path, sizeof path, "/proc/%d/stat", pid);
    FILE* file = fopen(path, way == 0 ? "rc" : "r");
    if (!file) abort();
    if (way <= 1) EXPECT(fgets(text, sizeof text, file));
    if (way == 2) EXPECT(pread(fileno(file), text, buffer.iov_len, 0) > 0);
    if (way == 3) EXPECT(readv(fileno(file), &buffer, 1) > 0);
    if (way == 4) EXPECT(syscall(SYS_read, fileno(file), text, buffer.iov_len) > 0);
    if (way == 5) EXPECT(preadv(fileno(file), &buffer, 1, 0) > 0 && lseek(fileno(file), 0, SEEK_CUR) == 0);
    if (way == 6) EXPECT(preadv2(fileno(file), &buffer, 1, -1, 0) > 0 && lseek(fileno(file), 0, SEEK_CUR) > 0);
    if (way == 7) EXPECT(__read_chk(fileno(file), text, buffer.iov_len, sizeof text) > 0);
    fclose(file);
    char* field = strrchr(text, ')');
    for (int i = 0; i < 12; i++) field = strchr(field + 1, ' ');
    long user = strtol(field, &field, 10);
    return (user + strtol(field, nullptr, 10)) * kTickMs;
}

static void check_clocks(void) {
    struct rusage used;
    struct tms ticks;
    struct timespec time;
    EXPECT(clock() / 1000 >= kLeastMs);
    EXPECT(!getrusage(RUSAGE_SELF, &used) && ms_of(&used) >= kLeastMs);
    EXPECT(!syscall(SYS_getrusage, RUSAGE_SELF, &used) && ms_of(&used) >= kLeastMs);
    EXPECT(times(&ticks) != -1 && (ticks.tms_utime + ticks.tms_stime) * kTickMs >= kLeastMs);
    EXPECT(!syscall(SYS_clock_gettime, CLOCK_PROCESS_CPUTIME_ID, &time) &&
           (time.tv_sec || time.tv_nsec / 1000000 >= kLeastMs));
    EXPECT(getrusage(RUSAGE_SELF, (void*)8) < 0 && errno == EFAULT);
}

static void check_figures(void) {
    check_clocks();
    for (int way = 0; way < 8; way++) EXPECT(ms_in_stat(child ? child : getpid(), way) >= kLeastMs);
}

static void* check_when_asked(void* unused) {
    for (; !sem_wait(&asked); sem_post(&answered)) check_figures();
    return unused;
}

static void* check_restlessly(void* unused) {
    while (is_restless) check_clocks();
    return unused;
}

// Each stop is a voluntary context switch.
static bool is_spared(void) {
    struct rusage before, after;
    int zero = open("/dev/zero", O_RDONLY);
    char byte;
    getrusage(RUSAGE_THREAD, &before);
    for (int i = 0; i < kCalls; i++) EXPECT(read(zero, &byte, 1) == 1 && waitpid(1, nullptr, WNOHANG) < 0);
    getrusage(RUSAGE_THREAD, &after);
    close(zero);
    return after.ru_nvcsw - before.ru_nvcsw < 20;
}

static bool becomes_spared(void) {
    for (int round = 0; round < 4; round++)
        if (is_spared()) return true;
    return false;
}

static void check_in_forked_child(void) {
    if (fork() == 0) {
        EXPECT(is_spared());
        EXPECT(ms_in_stat(child, 1) >= kLeastMs);
        exit(0);
    }
    wait(nullptr);
}

static void check_with_pending_signals(void) {
    sigset_t urgent, mask;
    siginfo_t info;
    const struct timespec none = {0, 0};
    sigemptyset(&urgent);
    sigaddset(&urgent, SIGURG);
    pthread_sigmask(SIG_BLOCK, &urgent, nullptr);
    sigqueue(getpid(), SIGURG, (union sigval){2});
    check_figures();
    pthread_sigqueue(pthread_self(), SIGURG, (union sigval){1});
    check_figures();
    for (int value = 1; value <= 2; value++) EXPECT(sigtimedwait(&urgent, &info, &none) > 0 && info.si_int == value);
    EXPECT(sigtimedwait(&urgent, &info, &none) < 0);
    pthread_sigmask(SIG_UNBLOCK, &urgent, &mask);
    EXPECT(sigismember(&mask, SIGURG) && !sigismember(&mask, SIGUSR1));
}

static void* interrupt_wait(void* unused) {
    for (char call[4] = ""; strcmp(call, "61 ") != 0; sched_yield()) {
        int file = open("/proc/self/syscall", O_RDONLY);
        EXPECT(read(file, call, 3) == 3);
        close(file);
    }
    tgkill(getpid(), getpid(), SIGUSR1);
    return unused;
}

static void end_child(int number) {
    struct tms ticks;
    (void)number;
    times(&ticks);
    close(to_child[1]);
}

static void check_restarted_wait(void) {
    struct rusage used;
    pthread_t other;
    signal(SIGUSR1, end_child);
    pthread_create(&other, nullptr, interrupt_wait, nullptr);
    EXPECT(wait3(nullptr, 0, &used) == child && ms_of(&used) >= kLeastMs);
    EXPECT(!getrusage(RUSAGE_CHILDREN, &used) && ms_of(&used) >= kLeastMs);
    pthread_join(other, nullptr);
    child = 0;
}

static void* outermost_frame(void) {
    void* frames[32];
    return frames[backtrace(frames, 32) - 1];
}

static void* first_frame;
static _Atomic int unwound, cut_short;

static void unwind(int number) {
    (void)number;
    cut_short += outermost_frame() != first_frame;
    unwound++;
}

static void unwind_at(int number) {
    first_frame = outermost_frame();
    unwound = 0;
    sigaction(number, &(struct sigaction){.sa_handler = unwind}, nullptr);
}

static void check_unwinding(int number) {
    timer_t timer;
    struct tms ticks;
    char byte;
    int zero = open("/dev/zero", O_RDONLY);
    unwind_at(number);
    EXPECT(!timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_signo = number}, &timer));
    for (int i = 0; i < 200; i++) {
        timer_settime(timer, 0, &(struct itimerspec){.it_value.tv_nsec = 200000}, nullptr);
        while (unwound == i) EXPECT(i % 2 ? read(zero, &byte, 1) == 1 : times(&ticks) != -1);
    }
    EXPECT(cut_short == 0);
    timer_delete(timer);
    close(zero);
}

static void check_interrupted_wait(void) {
    struct rusage used;
    EXPECT(wait3(nullptr, 0, &used) < 0 && errno == EINTR && unwound == 1 && cut_short == 0);
}

static void forbid_statx(void) {
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_statx, 0, 1),
                                  BPF_STMT(BPF_RET, SECCOMP_RET_KILL_PROCESS), BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
    EXPECT(!prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0));
    EXPECT(!prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){4, rules}));
}

static void check_without_libc(void) {
    struct rusage used = {0};
    long result = SYS_getrusage;
    __asm__ volatile("syscall" : "+a"(result) : "D"(RUSAGE_SELF), "S"(&used) : "rcx", "r11", "memory");
    EXPECT(ms_of(&used) >= kLeastMs);
}

static void* compute(void* unused) {
    for (volatile long step = 0; step >= 0; step++) continue;
    return unused;
}

static void take_step(char step) {
    static pthread_t restless, computing;
    if (step == 'x') pthread_create(&computing, nullptr, compute, nullptr);
    if (step == '+') EXPECT(becomes_spared());
    if (step == '-') EXPECT(!becomes_spared());
    if (step == 'f') check_figures(), sem_post(&asked), sem_wait(&answered);
    if (step == 't') check_clocks();
    if (step == 'o') EXPECT(ms_in_stat(getpid(), 1) >= kLeastMs);
    if (step == 'c') check_in_forked_child();
    if (step == 'p') check_with_pending_signals();
    if (step == 'w') check_restarted_wait();
    if (step == 'b') check_unwinding(SIGALRM), check_unwinding(SIGRTMIN);
    if (step == 'h') unwind_at(SIGCHLD);
    if (step == 'i') check_interrupted_wait();
    if (step == 'd') EXPECT(!prctl(PR_SET_DUMPABLE, 0));
    if (step == 's') forbid_statx();
    if (step == 'r') check_without_libc();
    if (step == 'u') signal(SIGURG, _exit);
    if (step == '(') is_restless = true, pthread_create(&restless, nullptr, check_restlessly, nullptr);
    if (step == ')') is_restless = false, pthread_join(restless, nullptr);
}

int main(void) {
    int from_child[2];
    char byte;
    if (pipe(to_child) || pipe(from_child)) return 1;
    child = fork();
    while (clock() / 1000 < kComputedMs)
        for (volatile int i = 0; i < 10000000; i++) continue;
    close(from_child[1]);
    if (!child) return close(to_child[1]), (int)read(to_child[0], &byte, 1);
    EXPECT(read(from_child[0], &byte, 1) == 0);

    sigset_t all, mask;
    pthread_t other;
    sem_init(&asked, 0, 0);
    sem_init(&answered, 0, 0);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &mask);
    pthread_create(&other, nullptr, check_when_asked, nullptr);
    pthread_sigmask(SIG_SETMASK, &mask, nullptr);
    while (puts("done"), fflush(stdout), read(0, &byte, 1) == 1) take_step(byte);
    return 0;
}

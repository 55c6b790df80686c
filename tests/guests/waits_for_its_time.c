// Waits in every call that has a relative time-out at once, each in a thread of its own, and says how each one ended.
// The arguments are the time-out and the lateness allowed, in milliseconds. With a third one the waits are ended early,
// when standard input has a line.
#include "guest.h"

#include <linux/futex.h>
#include <sys/epoll.h>
#include <sys/sem.h>
#include <sys/socket.h>

enum { SIGNAL, FUTEX, SEMAPHORE, EPOLL, EPOLL_2, POLL, PPOLL, SELECT, RECEIVE, SEND, ACCEPT, KINDS };
static const char* const names[KINDS] = {"sigtimedwait", "futex",  "semtimedop", "epoll_wait", "epoll_pwait2", "poll",
                                         "ppoll",        "select", "recv",       "send",       "accept"};
static struct {
    long result, took_ms;
} ends[KINDS];
static struct timespec limit;  // All threads share it, so nobody may change it.
static long limit_ms = 300;
static int word, semaphore, epoll, quiet[2], full[2], listener, registers_changed;
static pthread_barrier_t start;

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Code with inline system calls relies on finding its arguments in their registers afterwards.
static long bare_call(long nr, long a, long b, long c, long d) {
    long rdi = a, rsi = b, rdx = c;
    register long r10 __asm__("r10") = d;
    register long r8 __asm__("r8") = 0;
    register long r9 __asm__("r9") = 0;
    __asm__ volatile("syscall"
                     : "+a"(nr), "+D"(rdi), "+S"(rsi), "+d"(rdx), "+r"(r10), "+r"(r8), "+r"(r9)
                     :
                     : "rcx", "r11", "memory");
    if (rdi != a || rsi != b || rdx != c || r10 != d || r8 || r9) registers_changed = 1;
    return nr;
}

static long wait_in(long kind) {
    uint64_t signals = 1 << (SIGUSR1 - 1);
    struct sembuf down = {0, -1, 0};
    struct epoll_event event;
    struct timeval time = {limit.tv_sec, limit.tv_nsec / 1000};
    struct pollfd input = {quiet[0], POLLIN, 0};
    fd_set inputs;
    FD_ZERO(&inputs);
    FD_SET(quiet[0], &inputs);
    char byte = 0;
    switch (kind) {
        case SIGNAL:
            return bare_call(SYS_rt_sigtimedwait, (long)&signals, 0, (long)&limit, sizeof signals);
        case FUTEX:
            return bare_call(SYS_futex, (long)&word, FUTEX_WAIT_PRIVATE, 0, (long)&limit);
        case SEMAPHORE:
            return bare_call(SYS_semtimedop, semaphore, (long)&down, 1, (long)&limit);
        case EPOLL:
            return epoll_wait(epoll, &event, 1, (int)limit_ms);
        case EPOLL_2:
            return bare_call(SYS_epoll_pwait2, epoll, (long)&event, 1, (long)&limit);
        case POLL:
            return poll(&input, 1, (int)limit_ms);
        case PPOLL:
            return ppoll(&input, 1, &limit, nullptr);
        case SELECT:
            return select(quiet[0] + 1, &inputs, nullptr, nullptr, &time);
        case RECEIVE:
            return bare_call(SYS_recvfrom, quiet[0], (long)&byte, 1, MSG_PEEK);
        case SEND:
            return bare_call(SYS_write, full[0], (long)&byte, 1, 0);
        default:
            return bare_call(SYS_accept4, listener, 0, 0, 0);
    }
}

static void* waiter(void* kind) {
    pthread_barrier_wait(&start);
    long began = now_ms();
    ends[(long)kind].result = wait_in((long)kind);
    ends[(long)kind].took_ms = now_ms() - began;
    return NULL;
}

static void prepare(void) {
    static char filler[4096];
    struct timeval time = {limit.tv_sec, limit.tv_nsec / 1000};
    sigset_t blocked;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGUSR1);
    sigprocmask(SIG_BLOCK, &blocked, nullptr);
    semaphore = semget(IPC_PRIVATE, 1, 0600);
    socketpair(AF_UNIX, SOCK_STREAM, 0, quiet);
    socketpair(AF_UNIX, SOCK_STREAM, 0, full);
    while (send(full[0], filler, sizeof filler, MSG_DONTWAIT) > 0) {
    }
    listener = socket(AF_UNIX, SOCK_STREAM, 0);
    if (bind(listener, &(struct sockaddr){.sa_family = AF_UNIX}, sizeof(sa_family_t)) < 0) abort();
    listen(listener, 1);
    epoll = epoll_create1(0);
    epoll_ctl(epoll, EPOLL_CTL_ADD, quiet[0], &(struct epoll_event){.events = EPOLLIN});
    setsockopt(quiet[0], SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
    setsockopt(listener, SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
    setsockopt(full[0], SOL_SOCKET, SO_SNDTIMEO, &time, sizeof time);
}

static void wake_all(pthread_t signal_waiter) {
    char text[4096];
    struct sockaddr_storage address;
    socklen_t length = sizeof address;
    read(0, text, 1);
    pthread_kill(signal_waiter, SIGUSR1);
    while (syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1) == 0 && !ends[FUTEX].took_ms) guest_sleep_ms(1);
    semop(semaphore, &(struct sembuf){0, 1, 0}, 1);
    write(quiet[1], "x", 1);
    while (recv(full[1], text, sizeof text, MSG_DONTWAIT) > 0) {
    }
    getsockname(listener, (struct sockaddr*)&address, &length);
    if (connect(socket(AF_UNIX, SOCK_STREAM, 0), (struct sockaddr*)&address, length) < 0) abort();
}

int main(int count, char** words) {
    if (count > 1) limit_ms = atol(words[1]);
    long lateness_ms = count > 2 ? atol(words[2]) : 5000;
    limit = (struct timespec){limit_ms / 1000, limit_ms % 1000 * 1000000};
    prepare();
    pthread_t threads[KINDS];
    pthread_barrier_init(&start, nullptr, KINDS + 1);
    for (long kind = 0; kind < KINDS; kind++) pthread_create(&threads[kind], nullptr, waiter, (void*)kind);
    pthread_barrier_wait(&start);
    SAY("waiting\n");
    if (count > 3) wake_all(threads[SIGNAL]);
    for (int kind = 0; kind < KINDS; kind++) pthread_join(threads[kind], nullptr);
    semctl(semaphore, 0, IPC_RMID);
    for (int kind = 0; kind < KINDS; kind++) {
        long result = ends[kind].result, late_ms = ends[kind].took_ms - limit_ms;
        SAY("%s: %s, ", names[kind], result < 0 ? strerrorname_np((int)-result) : result ? "positive" : "0");
        if (late_ms > lateness_ms)
            SAY("%ld ms late\n", late_ms);
        else
            SAY("%s\n", late_ms < -10 ? "early" : "on time");  // A socket counts in ticks.
    }
    IS(registers_changed);
    return 0;
}

// Operations that start processes and threads, or pass something between them. The comment above each gives its words.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "actor.h"

enum { kFirstRelayPipe = 110, kRelayPipes = 3, kTokenBytes = 200, kPageBytes = 4096, kProgramBytes = 64 << 10 };

// The program is not position-independent, so this has the same address in every process.
static volatile long mailbox;
static volatile sig_atomic_t signal_sum;
static _Thread_local atomic_uint* futexes;

void make_relay_pipes(void) {
    for (int i = 0; i < kRelayPipes; i++) {
        int ends[2];
        if (pipe(ends) < 0) abort();
        for (int end = 0; end < 2; end++) close_after(ends[end], dup2(ends[end], kFirstRelayPipe + 2 * i + end));
    }
}

static long wait_for(pid_t child) {
    int status = 0;
    if (child < 0 || waitpid(child, &status, 0) < 0) return -1;
    return WIFEXITED(status) ? say("status %d", WEXITSTATUS(status)) : say("signal %d", WTERMSIG(status));
}

// OPERATION. A child makes it.
static long do_child(char** w) {
    pid_t child = fork();
    if (child) return wait_for(child);
    char text[kTextBytes];
    perform(w, text);
    _exit((int)(checksum(0, text, strlen(text)) % 90));
}

static long run(char* const* words) {
    pid_t child = fork();
    if (child) return wait_for(child);
    execv(words[0], words);
    _exit(100 + errno);
}

// OPERATION. A new program makes it, with the descriptors that it inherits.
static long do_program(char** w) {
    char numbers[kSlots * 12], *end = numbers;
    for (int i = 0; i < kSlots; i++) end += sprintf(end, "%d ", slots[i]);
    return run((char*[]){(char*)own_program, "--once", numbers, w[0], w[1], w[2], w[3], w[4], nullptr});
}

// PATH
static long do_run(char** w) { return run((char*[]){w[0], nullptr}); }

// PATH ARGUMENTS. The program runs on as an orphan, and inherits no descriptor that could hold a lock.
static long do_spawn(char** w) {
    pid_t child = fork();
    if (child) return wait_for(child);
    close_range(STDERR_FILENO + 1, ~0U, 0);
    if (fork() == 0) execv(w[0], (char*[]){w[0], w[1], w[2], w[3], nullptr});
    _exit(0);
}

// PATH NEW_PATH. It writes a program over the former one.
static long do_copy(char** w) {
    char content[kProgramBytes];
    int from = open(w[0], O_RDONLY);
    long bytes = from < 0 ? -1 : close_after(from, read(from, content, sizeof content));
    int to = bytes < 0 ? -1 : open(w[1], O_WRONLY | O_CREAT | O_TRUNC, 0755);
    return to < 0 ? -1 : close_after(to, write(to, content, bytes));
}

typedef struct {
    char** words;
    char text[kTextBytes];
} Errand;

static void* run_errand(void* argument) {
    Errand* errand = argument;
    perform(errand->words, errand->text);
    return NULL;
}

// OPERATION. A new thread makes it.
static long do_thread(char** w) {
    Errand errand = {.words = w};
    pthread_t id;
    errno = pthread_create(&id, nullptr, run_errand, &errand);
    if (errno) return -1;
    pthread_join(id, nullptr);
    return say("%s", errand.text);
}

// NAME
static long do_fork(char** w) {
    pid_t child = fork();
    if (child == 0) serve_as(w[0]);
    return child < 0 ? -1 : 0;
}

// PID
static long do_wait(char** w) { return wait_for((pid_t)number(w[0])); }
// STATUS
static long do_exit(char** w) { _exit((int)number(w[0])); }
// MILLISECONDS
static long do_sleep(char** w) { return usleep(number(w[0]) * 1000); }

// PID VALUE
static long do_poke(char** w) {
    long value = number(w[1]);
    struct iovec from = {&value, sizeof value}, to = {(void*)&mailbox, sizeof value};
    return process_vm_writev((pid_t)number(w[0]), &from, 1, &to, 1, 0);
}

static long do_mailbox(char** w) {
    (void)w;
    return mailbox;
}

// PID VALUE
static long do_signal(char** w) {
    return sigqueue((pid_t)number(w[0]), SIGRTMIN, (union sigval){.sival_int = (int)number(w[1])});
}

static void add_signal(int signal, siginfo_t* info, void* context) {
    (void)signal, (void)context;
    signal_sum += info->si_value.sival_int;
}

// It handles the pending signals, and gives the sum of all values so far.
static long do_signals(char** w) {
    (void)w;
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGRTMIN);
    sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = add_signal, .sa_flags = SA_SIGINFO}, nullptr);
    pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
    pthread_sigmask(SIG_BLOCK, &set, nullptr);
    return signal_sum;
}

// SIGNAL default|ignore|handle. It gives the former action as 0, 1 or 2.
static long do_action(char** w) {
    struct sigaction former, action = {.sa_handler = strcmp(w[1], "ignore") ? SIG_DFL : SIG_IGN};
    if (!strcmp(w[1], "handle")) action = (struct sigaction){.sa_sigaction = add_signal, .sa_flags = SA_SIGINFO};
    if (sigaction((int)number(w[0]), &action, &former) < 0) return -1;
    return former.sa_handler == SIG_DFL ? 0 : former.sa_handler == SIG_IGN ? 1 : 2;
}

// PID [BYTES]. It sets or gives the soft limit of the resident size, which Linux does not enforce.
static long do_limit(char** w) {
    struct rlimit limit;
    pid_t pid = (pid_t)number(w[0]);
    if (prlimit(pid, RLIMIT_RSS, nullptr, &limit) < 0) return -1;
    if (!*w[1]) return (long)(limit.rlim_cur % 1000000);
    limit.rlim_cur = (rlim_t)number(w[1]);
    return prlimit(pid, RLIMIT_RSS, &limit, nullptr);
}

// The test adds the remaining operations, to order those of a job.

static long do_meet(char** w) {
    (void)w;
    meet_other_thread();
    return 0;
}

static long map_futexes(const char* path) {
    if (futexes) return 0;
    int fd = open(path, O_RDWR);
    futexes = mmap(NULL, kPageBytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    return close_after(fd, futexes == MAP_FAILED ? -1 : 0);
}

static long unmap_futexes(long result) {
    munmap(futexes, kPageBytes);
    futexes = nullptr;
    return result;
}

// pipe|pipev|signal|futex POSITION PID PATH. It passes the turn to the actor at that position of a relay.
static long do_post(char** w) {
    long position = number(w[1]);
    if (!strcmp(w[0], "signal")) return kill((pid_t)number(w[2]), SIGUSR1);
    if (!strcmp(w[0], "futex")) {
        if (map_futexes(w[3]) < 0) return -1;
        atomic_store(&futexes[position], 1);
        return unmap_futexes(syscall(SYS_futex, &futexes[position], FUTEX_WAKE, 1, NULL) < 0 ? -1 : 0);
    }
    char token[kTokenBytes];
    memset(token, (int)repetition, sizeof token);
    int fd = (int)(kFirstRelayPipe + 2 * position + 1);
    return strcmp(w[0], "pipev") ? write(fd, token, sizeof token) : writev(fd, &(struct iovec){token, sizeof token}, 1);
}

// pipe|pipev|signal|futex POSITION PATH
static long do_await(char** w) {
    long position = number(w[1]), result = 0;
    if (!strcmp(w[0], "signal")) {
        sigset_t set;
        sigemptyset(&set);
        sigaddset(&set, SIGUSR1);
        return TEMP_FAILURE_RETRY(sigwaitinfo(&set, nullptr));
    }
    if (!strcmp(w[0], "futex")) {
        if (map_futexes(w[2]) < 0) return -1;
        while (!atomic_exchange(&futexes[position], 0)) syscall(SYS_futex, &futexes[position], FUTEX_WAIT, 0, NULL);
        return unmap_futexes(0);
    }
    char token[kTokenBytes];
    int fd = (int)(kFirstRelayPipe + 2 * position);
    result = strcmp(w[0], "pipev") ? read(fd, token, sizeof token) : readv(fd, &(struct iovec){token, sizeof token}, 1);
    return result < 0 ? -1 : (long)checksum(0, token, result);
}

// TITLE. Its repetitions are numbered.
static long do_progress(char** w) {
    char line[kTextBytes];
    snprintf(line, sizeof line, "progress %s %u\n", w[0], repetition);
    return write(STDERR_FILENO, line, strlen(line));
}

const Operation process_operations[] = {{"child", do_child},   {"program", do_program},   {"run", do_run},
                                        {"spawn", do_spawn},   {"copy", do_copy},         {"thread", do_thread},
                                        {"fork", do_fork},     {"wait", do_wait},         {"exit", do_exit},
                                        {"sleep", do_sleep},   {"poke", do_poke},         {"mailbox", do_mailbox},
                                        {"signal", do_signal}, {"signals", do_signals},   {"meet", do_meet},
                                        {"post", do_post},     {"await", do_await},       {"action", do_action},
                                        {"limit", do_limit},   {"progress", do_progress}, {nullptr, nullptr}};

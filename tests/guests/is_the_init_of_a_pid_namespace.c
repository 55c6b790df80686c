// The first process of a pid namespace: its ids, the signals that it survives, and the faults that it does not.
#include "guest.h"

#include <sched.h>
#include <sys/resource.h>

static void on_signal(int number, siginfo_t* info, void* context) {
    (void)context;
    dprintf(1, "SIG%s from %d\n", sigabbrev_np(number), info->si_pid);
}

static void* say_id(void* unused) { return SAY("thread %d of %d\n", gettid(), getpid()), unused; }

static int live(const char* end) {
    pthread_t thread;
    SAY("%d, child of %d\n", getpid(), getppid());
    sigaction(SIGUSR1, &(struct sigaction){.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO}, nullptr);
    for (const int* number = (const int[]){SIGTERM, SIGQUIT, SIGTSTP, SIGSTOP, SIGKILL, SIGUSR1, 0}; *number; number++)
        TRY(kill(1, *number));
    pthread_create(&thread, nullptr, say_id, nullptr);
    pthread_join(thread, nullptr);
    if (strcmp(end, "abort") == 0) abort();
    if (strcmp(end, "ud2") == 0) __asm__ volatile("ud2");
    if (strcmp(end, "int3") == 0) __asm__ volatile("int3");
    if (fork() == 0) execl("/bin/sleep", "sleep", "1000", NULL);
    return 3;
}

int main(int count, char** words) {
    if (count > 1) return live(words[1]);
    TRY(setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}));
    for (const char** end = (const char*[]){"exit", "abort", "ud2", "int3", nullptr}; *end; end++) {
        pid_t init = (pid_t)syscall(SYS_clone, CLONE_NEWUSER | CLONE_NEWPID | SIGCHLD, 0, 0, 0, 0);
        if (init == 0) _exit(execl(words[0], words[0], *end, NULL));
        guest_wait_for(*end, init);
    }
    return 0;
}

// A child that runs in its parent's memory while the parent goes on, as some runtimes make them instead of threads:
// what one writes the other reads at once. With an argument it then makes a call that a guest must come home for.
#include "guest.h"
#include <sched.h>
#include <sys/shm.h>

enum { kRounds = 300 };
static char stack[65536] __attribute__((aligned(16)));
static volatile int question, answer;

static int child(void *attaches) {
    for (int i = 1; i <= kRounds; i++) {
        while (question != i) sched_yield();
        answer = getppid() > 0 ? 2 * i : -1;
    }
    if (attaches) shmat(guest_segment_only_for_home(), NULL, 0);
    return 5;
}

static int shares_all(void *parent) {
    SAY("memory is the parent's: %d\n", syscall(SYS_kcmp, getpid(), *(pid_t *)parent, 1 /* KCMP_VM */, 0, 0) == 0);
    answer = 0;
    return dup2(1, 40) != 40 || chdir("/") != 0;
}

int main(int argc, char **argv) {
    int right = 0;
    if (argc == 1) SAY("alone so far\n");
    pid_t pid = clone(child, stack + sizeof stack, CLONE_VM | SIGCHLD, argc > 1 ? argv[1] : NULL);
    for (int i = 1; i <= kRounds; i++) {
        question = i;
        while (answer != 2 * i && answer != -1) sched_yield();
        right += answer == 2 * i;
    }
    SAY("%d right answers\n", right);
    guest_wait_for("child", pid);
    for (int i = 0; i < 100; i++) right -= getppid() > 0;      // alone now
    SAY("%d\n", right);

    char now[4096];
    pid_t self = getpid();
    pid = clone(shares_all, stack + sizeof stack, CLONE_VM | CLONE_FILES | CLONE_FS | SIGCHLD, &self);
    guest_wait_for("who shares descriptors and directory, too,", pid);
    IS(answer == 0);
    IS(close(40) == 0);
    IS(strcmp(getcwd(now, sizeof now), "/") == 0);
    return 0;
}

// A process makes, stops, continues, kills and waits for children as a die says, in every way, and tells the sum of all that it has heard.
// `uses_processes_at_random SEED PARENTS` throws another die; with $EACH it tells of each step.
#include "dice.h"
#include <spawn.h>
#include <sys/single_threaded.h>

static struct { pid_t pid; int is_stopped; } children[4];
static char *again[] = {"/proc/self/exe", "waits", NULL};

static void *returns(void *unused) { return unused; }
static void *computes(void *unused) { for (;;) __asm__ volatile("" : : "r"(unused)); }

// Until it is killed, whatever else it does first. It executes only while it has one thread: else a stop could get lost, natively, too.
static void *lives(void *unused) {
    pthread_t thread;
    pid_t pid;
    for (int n = roll(4); n > 0; n--) switch (roll(9)) {
        case 0: do pthread_create(&thread, NULL, returns, NULL), pthread_join(thread, NULL); while (roll(30)); break;
        case 1: pthread_create(&thread, NULL, roll(2) ? guest_pause : lives, NULL); break;
        case 2: pthread_create(&thread, NULL, lives, NULL), pthread_exit(NULL);
        case 3: do fork() ? (void)wait(NULL) : _exit(0); while (roll(30)); break;
        case 4: do posix_spawn(&pid, "/bin/true", NULL, NULL, again, environ), wait(NULL); while (roll(30)); break;
        case 5: if (__libc_single_threaded) execv(again[0], again); break;
        case 6: do lseek(-1, 0, 0); while (roll(1000)); break;
        case 7: computes(NULL); break;
        default: sleep(1000);
    }
    return guest_pause(unused);
}
static void *makes(void *child) {
    pid_t pid;
    switch (roll(4)) {
        case 0: posix_spawn(&pid, again[0], NULL, NULL, again, environ); break;
        case 1: if ((pid = vfork()) == 0) execv(again[0], again), _exit(1); break;
        default: if ((pid = fork()) == 0) lives(NULL);
    }
    return *(pid_t *)child = pid, NULL;
}
static void hear_of(pid_t pid, int signal, int news) {
    siginfo_t info = {0};
    int fd = syscall(SYS_pidfd_open, pid, 0);
    hear(roll(2) ? kill(pid, signal) : syscall(SYS_pidfd_send_signal, fd, signal, NULL, 0));
    if (roll(2)) hear(waitid(P_PIDFD, fd, &info, news | WNOWAIT));
    hear(waitid(P_PID, pid, &info, news)), hear(info.si_code), hear(info.si_status), close(fd);
}

static int step(void) {
    __auto_type child = &children[roll(4)];
    int what = child->pid ? roll(7) : 7 + roll(2);
    pthread_t thread;
    switch (what) {
        case 0 ... 2: (child->is_stopped ^= 1) ? hear_of(child->pid, SIGSTOP, WSTOPPED) : hear_of(child->pid, SIGCONT, WCONTINUED); break;
        case 3: case 4: hear_of(child->pid, child->is_stopped || roll(2) ? SIGKILL : SIGTERM, WEXITED), child->pid = child->is_stopped = 0; break;
        case 5: hear(waitpid(-1, NULL, WNOHANG | WUNTRACED | WCONTINUED)); break;
        case 6: usleep(roll(3000)); break;
        case 7: makes(&child->pid); break;
        default: pthread_create(&thread, NULL, makes, &child->pid), pthread_join(thread, NULL);
    }
    return what;
}

int main(int argc, char **argv) {
    if (argc == 2) die = getpid(), lives(NULL);
    for (int first = argc > 1 ? atoi(argv[1]) : 1, seed = first; seed < first + (argc > 2 ? atoi(argv[2]) : 10); seed++) {
        if (fork() == 0) {
            die = seed, walk(50);
            for (int i = 0; i < 4; i++)
                if (children[i].pid) hear_of(children[i].pid, SIGKILL, WEXITED);
            return tell_sum(seed);
        }
        wait(NULL);
    }
    return 0;
}

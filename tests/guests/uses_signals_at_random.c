// Process after process does whatever a die says with a few signals, in handlers, threads and children, too, and tells the sum of all that
// it has heard. Only one thread acts at a time. `uses_signals_at_random SEED PROCESSES` throws another die; with $EACH it tells of each step.
#include "dice.h"
#include <setjmp.h>
#include <sys/signalfd.h>

static const int signals[] = {SIGUSR1, SIGUSR2, SIGURG, SIGWINCH, 40, 41};
static int depth, zero;
static __thread sigjmp_buf *way_out;

static int any_signal(void) { return signals[roll(6)]; }
static sigset_t any_set(void) {
    sigset_t set;
    sigemptyset(&set);
    for (int n = roll(7); n > 0; n--) sigaddset(&set, any_signal());
    return set;
}
static void hear_set(const sigset_t *set) { hear(*(const long *)set & ~(1 << (SIGCHLD - 1)) & 0xffffffffffff); }
static void hear_info(const siginfo_t *i) { hear(i->si_signo), hear(i->si_code), hear(i->si_pid == getpid()), hear(i->si_int); }

static void handler(int signal, siginfo_t *info, void *context) {
    hear_info(info), hear_set(&((ucontext_t *)context)->uc_sigmask);
    note(100 + signal);
    if (depth++ < 3) walk(roll(3));
    depth--;
    if (way_out && !roll(3)) siglongjmp(*way_out, 1);
}
static void act_on(int signal) {
    int harmless = signal == SIGURG || signal == SIGWINCH;
    struct sigaction old, new = {.sa_sigaction = handler, .sa_mask = any_set(), .sa_flags = SA_SIGINFO};
    new.sa_flags |= (roll(4) ? 0 : SA_NODEFER) | (harmless && !roll(3) ? SA_RESETHAND : 0);
    if (!roll(6)) new.sa_handler = harmless ? SIG_DFL : SIG_IGN;
    sigaction(signal, &new, &old), hear(old.sa_sigaction == handler);
}
static void *walks(void *mask) {
    sigset_t all;
    sigfillset(&all), sigprocmask(SIG_SETMASK, mask, NULL), walk(roll(10)), sigprocmask(SIG_SETMASK, &all, NULL);
    return NULL;
}
static void *returns(void *unused) { return unused; }

static void let_another_walk(int who) {
    sigset_t all, mask;
    pthread_t thread;
    int status;
    sigfillset(&all), sigprocmask(SIG_SETMASK, &all, &mask);
    if (who) pthread_create(&thread, NULL, walks, &mask), pthread_join(thread, NULL);
    else if (fork() == 0) way_out = NULL, walks(&mask), kill(getppid(), any_signal()), _exit(sum % 251);
    else wait(&status), hear(status);
    sigprocmask(SIG_SETMASK, &mask, NULL);
}

static int step(void) {
    sigset_t set = any_set(), old;
    siginfo_t info;
    struct signalfd_siginfo told;
    struct timespec no_time = {0};
    pthread_t thread;
    sigjmp_buf here;
    int what = roll(depth ? 17 : 22), fd, signal = any_signal();
    switch (what) {
        case 0 ... 3: sigprocmask(roll(3), &set, &old), hear_set(&old); break;
        case 4: case 5: hear(raise(signal)); break;
        case 6: case 7: hear(kill(getpid(), signal)); break;
        case 8: hear(sigqueue(getpid(), signal, (union sigval){roll(99)})); break;
        case 9: hear(pthread_sigqueue(pthread_self(), signal, (union sigval){roll(99)})); break;
        case 10: case 11: sigpending(&old), hear_set(&old); break;
        case 12: if (hear(sigtimedwait(&set, &info, &no_time)) > 0) hear_info(&info); break;
        case 13: if (hear(read(fd = signalfd(-1, &set, SFD_NONBLOCK), &told, sizeof told)) > 0) hear(told.ssi_signo); close(fd); break;
        case 14: hear(ppoll(NULL, 0, &no_time, &set)); break;
        case 15: act_on(signal); break;
        case 16: for (int n = roll(8) ? 1 : 300; n > 0; n--) hear(read(zero, &told, 1)); break;
        case 17: case 18: case 19: depth++, let_another_walk(what - 17), depth--; break;
        case 20: for (int n = roll(7); n > 0; n--) pthread_create(&thread, NULL, returns, NULL), pthread_join(thread, NULL); break;
        default:
            if (!sigsetjmp(here, signal & 1)) way_out = &here, depth++, walk(5);
            way_out = NULL, depth = 0;
    }
    return what;
}

int main(int argc, char **argv) {
    zero = open("/dev/zero", O_RDONLY);
    for (int first = argc > 1 ? atoi(argv[1]) : 1, seed = first; seed < first + (argc > 2 ? atoi(argv[2]) : 20); seed++) {
        if (fork() == 0) {
            die = seed;
            for (int i = 0; i < 6; i++) act_on(signals[i]);
            return walk(100), tell_sum(seed);
        }
        wait(NULL);
    }
    return 0;
}

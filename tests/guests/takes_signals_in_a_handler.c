// Signals come into a handler that blocks them and hasn't made any call yet. It sees them pending, and takes each once.
// A move may change their order (docs/reference/limits-reference.md), so it prints that only with "in-order". Standard input is then its signalfd.
#include "guest.h"
#include <sys/signalfd.h>

static volatile int stage;
static sigset_t others;
static int in_order, taken[NSIG][4];

static void never(int signal) { SAY("%d is handled\n", signal); }

static void take(const char *how, int signal, int value) {
    if (in_order) SAY("%s %d with %d\n", how, signal, value);
    taken[signal][value]++;
}

static void handler(int signal) {
    for (stage = 1; stage != 2;) {}
    sigset_t pending;
    sigpending(&pending);
    IS(sigismember(&pending, SIGWINCH) && sigismember(&pending, SIGRTMIN));
    int fd = signal == SIGUSR1 ? -1 : in_order ? 0 : signalfd(-1, &others, SFD_NONBLOCK);
    siginfo_t info;
    struct signalfd_siginfo told;
    while (fd < 0 && sigtimedwait(&others, &info, &(struct timespec){0}) > 0) take("took", info.si_signo, info.si_int);
    while (fd >= 0 && read(fd, &told, sizeof told) > 0) take("read", told.ssi_signo, told.ssi_int);
    SAY("taken %d, %d, %d and %d times\n", taken[SIGWINCH][0], taken[SIGRTMIN][1], taken[SIGRTMIN][2], taken[SIGRTMIN][3]);
    stage = 0;
}

static void *sends(void *unused) {
    sigprocmask(SIG_BLOCK, &others, NULL);
    for (int round = 0; round < 2; round++) {
        while (stage != 1) {}
        kill(getpid(), SIGWINCH);
        for (int i = 1; i <= 3; i++) sigqueue(getpid(), SIGRTMIN, (union sigval){i});
        stage = 2;
    }
    return unused;
}

int main(int argc, char **argv) {
    in_order = argc > 1 && !strcmp(argv[1], "in-order");
    pthread_t sender;
    sigaddset(&others, SIGWINCH), sigaddset(&others, SIGRTMIN);
    signal(SIGWINCH, never), signal(SIGRTMIN, never);
    struct sigaction action = {.sa_handler = handler, .sa_mask = others};
    sigaction(SIGUSR1, &action, NULL), sigaction(SIGUSR2, &action, NULL);
    pthread_create(&sender, NULL, sends, NULL);
    raise(SIGUSR1), raise(SIGUSR2);
    return pthread_join(sender, NULL);
}

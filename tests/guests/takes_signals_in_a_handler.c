// Signals come into a handler that blocks them and hasn't made any call yet. It sees them pending, and takes them in their order.
#include "guest.h"
#include <sys/signalfd.h>

static volatile int stage;
static sigset_t others;

static void never(int signal) { SAY("%d is handled\n", signal); }

static void handler(int signal) {
    for (stage = 1; stage != 2;) {}
    sigset_t pending;
    sigpending(&pending);
    IS(sigismember(&pending, SIGURG) && sigismember(&pending, SIGRTMIN));
    int fd = signal == SIGUSR1 ? -1 : signalfd(-1, &others, SFD_NONBLOCK);
    siginfo_t info;
    struct signalfd_siginfo told;
    while (fd < 0 && sigtimedwait(&others, &info, &(struct timespec){0}) > 0) SAY("took %d with %d\n", info.si_signo, info.si_int);
    while (fd >= 0 && read(fd, &told, sizeof told) > 0) SAY("read %d with %d\n", told.ssi_signo, told.ssi_int);
    stage = 0;
}

static void *sends(void *unused) {
    sigprocmask(SIG_BLOCK, &others, NULL);
    for (int round = 0; round < 2; round++) {
        while (stage != 1) {}
        kill(getpid(), SIGURG);
        for (int i = 1; i <= 3; i++) sigqueue(getpid(), SIGRTMIN, (union sigval){i});
        stage = 2;
    }
    return unused;
}

int main(void) {
    pthread_t sender;
    sigaddset(&others, SIGURG), sigaddset(&others, SIGRTMIN);
    signal(SIGURG, never), signal(SIGRTMIN, never);
    struct sigaction action = {.sa_handler = handler, .sa_mask = others};
    sigaction(SIGUSR1, &action, NULL), sigaction(SIGUSR2, &action, NULL);
    pthread_create(&sender, NULL, sends, NULL);
    raise(SIGUSR1), raise(SIGUSR2);
    return pthread_join(sender, NULL);
}

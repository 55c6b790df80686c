// All signals that have waited behind a mask have been handled when the call that lets them through returns.
#include "guest.h"

static volatile int handled;

static void handler(int signal) {
    (void)signal;
    if (++handled % 2) umask(0);
}

int main(void) {
    enum { many = 1000, at_once = 10 };
    sigaction(SIGRTMIN, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_RESTART}, NULL);
    sigset_t it;
    sigemptyset(&it), sigaddset(&it, SIGRTMIN);
    int late = 0;
    for (int sent = 0; sent < many; late += handled != sent) {
        sigprocmask(SIG_BLOCK, &it, NULL);
        for (int i = 0; i < at_once; i++) pthread_sigqueue(pthread_self(), SIGRTMIN, (union sigval){sent++});
        sigprocmask(SIG_UNBLOCK, &it, NULL);
    }
    SAY("%d handled, %d times late\n", handled, late);
    return 0;
}

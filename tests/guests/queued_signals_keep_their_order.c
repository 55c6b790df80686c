// Real-time signals are handled in the order in which they were queued: those that a child sends while handlers run and make calls,
// and those that have waited behind a mask.
#include "guest.h"

static volatile int next, out_of_order;

static void handler(int signal, siginfo_t *info, void *context) {
    (void)signal, (void)context;
    out_of_order += info->si_int != next++;
    if (next % 2) umask(0);
}

int main(void) {
    enum { many = 1000, at_once = 10 };
    sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = handler, .sa_flags = SA_SIGINFO | SA_RESTART}, NULL);
    pid_t parent = getpid(), child = fork();
    for (int i = 0; child == 0 && i < many; i++) {
        sigqueue(parent, SIGRTMIN, (union sigval){i});
        if (i % at_once == 0) guest_sleep_ms(1);
    }
    if (child == 0) return 0;
    guest_wait_for("the sender", child);
    SAY("from the child: %d, %d out of order\n", next, out_of_order);

    sigset_t it;
    sigemptyset(&it), sigaddset(&it, SIGRTMIN);
    next = out_of_order = 0;
    for (int sent = 0; sent < many;) {
        sigprocmask(SIG_BLOCK, &it, NULL);
        for (int i = 0; i < at_once; i++) pthread_sigqueue(pthread_self(), SIGRTMIN, (union sigval){sent++});
        sigprocmask(SIG_UNBLOCK, &it, NULL);
        while (next != sent) umask(0);           // when they come is for unblocked_signals_come_at_once to say
    }
    SAY("from itself: %d, %d out of order\n", next, out_of_order);
    return 0;
}

// Real-time signals are handled in the order in which they were queued, also by a thread that keeps reading a clock.
#include "guest.h"

enum { BURSTS = 20, AT_ONCE = 3 };
static volatile int next, out_of_order;

static void handler(int number, siginfo_t* info, void* context) {
    (void)number, (void)context;
    out_of_order += info->si_int != next++;
}

static void send_bursts(pid_t parent, int turns) {
    char byte = 0;
    for (int sent = 0; read(turns, &byte, 1) == 1;) {
        guest_sleep_ms(1);  // The parent is in its loop by then, as a rule.
        for (int i = 0; i < AT_ONCE; i++) sigqueue(parent, SIGRTMIN, (union sigval){sent++});
    }
}

int main(void) {
    sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = handler, .sa_flags = SA_SIGINFO | SA_RESTART}, nullptr);
    int turns[2];
    TRY(pipe(turns));
    pid_t parent = getpid(), child = fork();
    close(turns[child == 0 ? 1 : 0]);
    if (child == 0) return send_bursts(parent, turns[0]), 0;
    struct timespec now;
    for (int burst = 1; burst <= BURSTS && write(turns[1], "", 1) == 1; burst++)
        while (next < burst * AT_ONCE) clock_gettime(CLOCK_MONOTONIC, &now);
    close(turns[1]);
    guest_wait_for("the sender", child);
    SAY("%d signals, %d out of order\n", next, out_of_order);
    return 0;
}

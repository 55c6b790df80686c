// Two threads wait in handlers on their signal stacks, as those of a Go program do, until standard input ends.
#include "guest.h"

#include <pthread.h>

static char stacks[2][1 << 16], ballast[32 << 20];
static pthread_barrier_t both;

static void handler(int signal) {
    stack_t stack;
    char byte;
    if (pthread_barrier_wait(&both) != 0) SAY("ready\n");
    while (read(0, &byte, 1) > 0) {
    }
    pthread_barrier_wait(&both);
    sigaltstack(nullptr, &stack);
    IS(signal == SIGURG && stack.ss_flags == SS_ONSTACK && stack.ss_size == sizeof stacks[0]);
}

static void* wait_in_handler(void* stack) {
    sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stacks[0]}, nullptr);
    raise(SIGURG);
    return NULL;
}

int main(void) {
    pthread_t other;
    memset(ballast, 1, sizeof ballast);
    pthread_barrier_init(&both, nullptr, 2);
    sigaction(SIGURG, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_ONSTACK}, nullptr);
    pthread_create(&other, nullptr, wait_in_handler, stacks[1]);
    wait_in_handler(stacks[0]);
    return pthread_join(other, nullptr) + ballast[getpid() % sizeof ballast] - 1;
}

// One thread raises SIGTRAP, which is first ignored and then handled. Another blocks it and makes calls that wait at
// home. Its deputy reports each by an int3, which resets that signal's action for a moment.
#define _GNU_SOURCE
#include <stdatomic.h>

#include "guest.h"

enum { kWaits = 150 };
static atomic_int waits, handled;

static void count(int number) { handled += number == SIGTRAP; }

static void* wait_often(void* ends) {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, nullptr);
    while (waits++ < kWaits) poll(&(struct pollfd){.fd = *(int*)ends, .events = POLLIN}, 1, 1);
    return NULL;
}

static int raise_beside_a_thread(int* ends) {
    pthread_t thread;
    int raised = 0;
    waits = 0;
    pthread_create(&thread, nullptr, wait_often, ends);
    while (waits <= kWaits) raised += raise(SIGTRAP) == 0;
    pthread_join(thread, nullptr);
    return raised;
}

int main(void) {
    int ends[2];
    TRY(pipe(ends));
    signal(SIGTRAP, SIG_IGN);
    raise_beside_a_thread(ends);
    IS(handled == 0);
    signal(SIGTRAP, count);
    int raised = raise_beside_a_thread(ends);
    IS(handled == raised);
}

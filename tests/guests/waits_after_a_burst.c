// Home creates threads ahead of a burst, and the node gives the last ones back. Another thread is free to lead a move.
#include "guest.h"

static pthread_barrier_t over;

static void* waits(void* unused) {
    pthread_barrier_wait(&over);
    return unused;
}

int main(void) {
    enum { kThreads = 3 };
    pthread_t threads[kThreads];
    pthread_barrier_init(&over, NULL, kThreads + 1);
    for (int i = 0; i < kThreads; i++)
        if (pthread_create(&threads[i], NULL, waits, NULL)) return 1;
    guest_sleep_ms(20);
    TRY(mkdir("after", 0700));
    pthread_barrier_wait(&over);
    for (int i = 0; i < kThreads; i++) pthread_join(threads[i], NULL);
    return 0;
}

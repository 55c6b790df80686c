// Home creates threads ahead of a burst. A move must wait for those, even if another thread is free to lead it.
#include "guest.h"

static pthread_barrier_t over;

static void* idles(void* unused) {
    pthread_barrier_wait(&over);
    return unused;
}

static void* counts(void* count) {
    ++*(int*)count;
    return NULL;
}

int main(void) {
    pthread_t idle, brief;
    int count = 0;
    pthread_barrier_init(&over, nullptr, 2);
    if (pthread_create(&idle, nullptr, idles, nullptr)) return 1;
    for (int burst = 0; burst < 60; burst++) {
        for (int i = 0; i < 3 + burst % 8; i++)
            if (pthread_create(&brief, nullptr, counts, &count) || pthread_join(brief, nullptr)) return 1;
        // At home this call has to wait for a thread that is no longer wanted.
        if (mkdir("burst", 0700) || rmdir("burst")) return 2;
    }
    pthread_barrier_wait(&over);
    pthread_join(idle, nullptr);
    SAY("%d threads have run\n", count);
    return 0;
}

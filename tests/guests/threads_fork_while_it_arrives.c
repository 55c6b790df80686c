// Threads other than the main one make children all the time, which live for a while: also just when their process has left home, where its
// main thread is still taking its memory away. Such a child can come home as any other.
#include "guest.h"

enum { THREADS = 3, CHILDREN = 40 };

static void *forks(void *unused) {
    long failed = (long)unused;
    for (int i = 0, status; i < CHILDREN; i++) {
        pid_t child = fork();
        if (child == 0) _exit(syscall(SYS_io_destroy, 0) == 0);                // which only home can make
        failed += waitpid(child, &status, 0) != child || status != 0;
    }
    return (void *)failed;
}

int main(void) {
    pthread_t threads[THREADS];
    for (int i = 0; i < 3000; i++) mmap(NULL, 4096, i % 2 ? PROT_READ : PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, forks, NULL);
    long failed = 0;
    for (int i = 0; i < THREADS; i++) {
        void *its;
        pthread_join(threads[i], &its);
        failed += (long)its;
    }
    SAY("%ld failed\n", failed);
    return 0;
}

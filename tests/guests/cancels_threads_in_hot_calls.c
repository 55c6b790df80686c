// pthread_cancel ends threads that wait or write at a hot call site. This file also compiles with musl.
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>

#include "announcements.h"

static int log_file, ends[2];
static sem_t is_hot;
static int cleanups;

static void clean_up(void* unused) { (void)unused, cleanups++; }

static void* work(void* how) {
    char byte = 0;
    pthread_cleanup_push(clean_up, NULL);
    for (int i = 0; i < 60; i++) write(log_file, "x", 1);
    sem_post(&is_hot);
    while (*(int*)how == 0) write(log_file, "x", 1);
    if (*(int*)how == 1) read(ends[0], &byte, 1);
    if (*(int*)how == 2) sleep(1000);
    pthread_cleanup_pop(0);
    return NULL;
}

int main(void) {
    int cancelled = 0;
    log_file = creat("log", 0600);
    pipe(ends);
    sem_init(&is_hot, 0, 0);
    for (int round = 0; round < 30; round++) {
        pthread_t thread;
        void* result = NULL;
        int how = round % 3;
        pthread_create(&thread, nullptr, work, &how);
        sem_wait(&is_hot);
        usleep(round * 50);  // Each round meets the thread at another place.
        pthread_cancel(thread);
        pthread_join(thread, &result);
        cancelled += result == PTHREAD_CANCELED;
    }
    printf("%d cancelled, %d cleaned up\n", cancelled, cleanups);
    return unlink("log");
}

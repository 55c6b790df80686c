// Operations on one named semaphore, as the workers of a pool use it. The comment above each gives its words.
#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <string.h>
#include <time.h>

#include "actor.h"

static sem_t* semaphore = SEM_FAILED;

// NAME
static long do_sem_open(char** w) {
    semaphore = sem_open(w[0], O_CREAT, 0600, 0);
    return semaphore == SEM_FAILED ? -1 : 0;
}

// post|take|value|close
static long do_sem(char** w) {
    sem_t* open = semaphore;
    int value = 0;
    errno = EBADF;
    if (open == SEM_FAILED) return -1;
    if (!strcmp(w[0], "post")) return sem_post(open);
    if (!strcmp(w[0], "take")) return sem_trywait(open);
    if (!strcmp(w[0], "value")) return sem_getvalue(open, &value) < 0 ? -1 : value;
    semaphore = SEM_FAILED;
    return sem_close(open);
}

// MILLISECONDS of CPU time
static long do_compute(char** w) {
    for (clock_t end = clock() + number(w[0]) * (CLOCKS_PER_SEC / 1000); clock() < end;)
        for (volatile int i = 0; i < 100000; i++) continue;
    return 0;
}

const Operation semaphore_operations[] = {
    {"sem-open", do_sem_open}, {"sem", do_sem}, {"compute", do_compute}, {nullptr, nullptr}};

// Four processes add to one counter in shared memory under a semaphore, and meet at a condition variable now and then.
// They block or handle the signals of faults, and see none. The argument is how much each adds. If it is given,
// each begins when it has read a byte.
#define _GNU_SOURCE
#include <semaphore.h>

#include "guest.h"

enum { WORKERS = 4, MEETINGS = 10 };

static struct {
    sem_t lock;
    long sum;
    pthread_mutex_t mutex;
    pthread_cond_t all_there;
    int arrivals;
}* shared;

static void on_fault(int signal) { _exit(signal); }

static void meet(int meeting) {
    if (pthread_mutex_lock(&shared->mutex)) _exit(1);
    if (++shared->arrivals == WORKERS * meeting) pthread_cond_broadcast(&shared->all_there);
    while (shared->arrivals < WORKERS * meeting) pthread_cond_wait(&shared->all_there, &shared->mutex);
    if (pthread_mutex_unlock(&shared->mutex)) _exit(2);
}

static int work(int blocks, long count) {
    sigset_t faults;
    sigemptyset(&faults), sigaddset(&faults, SIGSEGV), sigaddset(&faults, SIGBUS);
    sigprocmask(blocks ? SIG_BLOCK : SIG_UNBLOCK, &faults, nullptr);
    for (int meeting = 1; meeting <= MEETINGS; meeting++) {
        for (long i = 0; i < count / MEETINGS; i++) {
            if (sem_wait(&shared->lock)) return 3;
            *(volatile long*)&shared->sum = *(volatile long*)&shared->sum + 1;
            sem_post(&shared->lock);
            usleep(200);  // At home it would otherwise be done at once.
        }
        meet(meeting);
    }
    sigprocmask(SIG_BLOCK, nullptr, &faults);
    return sigismember(&faults, SIGBUS) == blocks && signal(SIGBUS, SIG_DFL) == on_fault ? 0 : 4;
}

int main(int argc, char** argv) {
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_mutexattr_t mutex;
    pthread_mutexattr_init(&mutex);
    pthread_mutexattr_setpshared(&mutex, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&mutex, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(&shared->mutex, &mutex);
    pthread_condattr_t condition;
    pthread_condattr_init(&condition);
    pthread_condattr_setpshared(&condition, PTHREAD_PROCESS_SHARED);
    pthread_cond_init(&shared->all_there, &condition);
    sem_init(&shared->lock, 1, 1);
    signal(SIGSEGV, on_fault), signal(SIGBUS, on_fault);
    pid_t workers[WORKERS];
    for (int i = 0; i < WORKERS; i++) {
        workers[i] = fork();
        if (workers[i] != 0) continue;
        char go;
        if (argc > 1 && read(0, &go, 1) != 1) return 5;
        return work(i % 2, argc > 1 ? strtol(argv[1], nullptr, 10) : 1000);
    }
    for (int status = 0; wait(&status) > 0;) {
        guest_say_status("worker", status);
        for (int i = 0; status && i < WORKERS; i++)
            if (waitpid(workers[i], nullptr, WNOHANG) == 0) kill(workers[i], SIGKILL);
    }
    SAY("%ld\n", shared->sum);
}

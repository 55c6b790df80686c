// The exit of a process's old copy has no effect: robust mutexes, exit words and SEM_UNDO stay as they are until the
// process really ends.
#include "guest.h"

#include <sys/sem.h>

enum { kPage = 4096 };

struct shared {
    pthread_mutex_t plain, inheriting, of_thread;
    int exit_word, thread_exit_word;
};

static int to_thread[2], from_thread[2];

static struct shared* map_file(const char* name, long bytes) {
    int fd = open(name, O_RDWR | O_CREAT, 0600);
    ftruncate(fd, bytes);
    return mmap(NULL, (size_t)bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
}

static void lock_new(pthread_mutex_t* mutex, int protocol) {
    pthread_mutexattr_t kind;
    pthread_mutexattr_init(&kind);
    pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
    pthread_mutexattr_setprotocol(&kind, protocol);
    pthread_mutex_init(mutex, &kind);
    pthread_mutex_lock(mutex);
}

static void* holds_a_lock(void* memory) {
    struct shared* shared = memory;
    char byte = 0;
    lock_new(&shared->of_thread, PTHREAD_PRIO_NONE);
    syscall(SYS_set_tid_address, &shared->thread_exit_word);
    write(from_thread[1], &byte, 1);
    read(to_thread[0], &byte, 1);
    SAY("the thread unlocks: %s\n", strerror(pthread_mutex_unlock(&shared->of_thread)));
    write(from_thread[1], &byte, 1);
    return guest_pause(NULL);
}

static void hold_and_come_home(struct shared* shared, int semaphore) {
    char byte = 0;
    pthread_t thread;
    pipe(to_thread);
    pipe(from_thread);
    shared->exit_word = shared->thread_exit_word = 1;
    syscall(SYS_set_tid_address, &shared->exit_word);
    lock_new(&shared->plain, PTHREAD_PRIO_NONE);
    lock_new(&shared->inheriting, PTHREAD_PRIO_INHERIT);
    TRY(semop(semaphore, &(struct sembuf){0, 1, SEM_UNDO}, 1));
    pthread_create(&thread, nullptr, holds_a_lock, shared);
    read(from_thread[0], &byte, 1);
    guest_sleep_ms(30);  // time for the harness to move it
    int segment = guest_segment_only_for_home();
    shmdt(shmat(segment, nullptr, 0));
    shmctl(segment, IPC_RMID, nullptr);
    guest_sleep_ms(30);
    IS(shared->exit_word == 1 && shared->thread_exit_word == 1);
    TRY(semctl(semaphore, 0, GETVAL));
    SAY("it unlocks: %s\n", strerror(pthread_mutex_unlock(&shared->inheriting)));
    write(to_thread[1], &byte, 1);
    read(from_thread[0], &byte, 1);
    IS(shared->plain.__data.__lock == gettid());
}

static void try_with(struct shared* shared) {
    int semaphore = semget(IPC_PRIVATE, 1, 0600);
    pid_t child = fork();
    if (child == 0) {
        hold_and_come_home(shared, semaphore);
        _exit(0);
    }
    guest_wait_for("the holder", child);
    SAY("after its real end: %s\n", strerror(pthread_mutex_trylock(&shared->plain)));
    TRY(semctl(semaphore, 0, GETVAL));
    semctl(semaphore, 0, IPC_RMID);
}

int main(void) {
    for (int with_file = 0; with_file < 2; with_file++) {
        pid_t child = fork();
        if (child == 0) {
            int anonymous = MAP_SHARED | MAP_ANONYMOUS;
            try_with(with_file ? map_file("locks", kPage)
                               : mmap(NULL, kPage, PROT_READ | PROT_WRITE, anonymous, -1, 0));
            _exit(0);
        }
        guest_wait_for("the observer", child);
    }
    unlink("locks");
    return 0;
}

// A thread that has unshared its working directory or its descriptors never gets the files of another thread.
#define _GNU_SOURCE
#include <sched.h>

#include "guest.h"

static pthread_barrier_t meeting;
static int unshared;

static void* read_own_file(void* directory) {
    const char* name = directory;
    char path[] = "?/name";
    path[0] = name[0];
    long wrong = unshare(unshared) != 0 || (unshared == CLONE_FS && chdir(name) != 0);
    pthread_barrier_wait(&meeting);
    for (int round = 0; round < 300; round++) {
        char got = 0;
        int file = open(unshared == CLONE_FS ? "name" : path, O_RDONLY);
        if (round % 50 == 0) pthread_barrier_wait(&meeting);
        wrong += read(file, &got, 1) != 1 || got != name[0];
        close(file);
    }
    return wrong ? directory : NULL;
}

static void run_two_threads(void) {
    static char names[][2] = {"a", "b"};
    pthread_t threads[2];
    pthread_barrier_init(&meeting, nullptr, 2);
    for (int i = 0; i < 2; i++) pthread_create(&threads[i], nullptr, read_own_file, names[i]);
    for (int i = 0; i < 2; i++) {
        void* wrong = NULL;
        pthread_join(threads[i], &wrong);
        IS(wrong == NULL);
    }
}

static void make_file(const char* directory, const char* path) {
    mkdir(directory, 0700);
    int file = creat(path, 0600);
    TRY(write(file, directory, 1));
    close(file);
}

int main(void) {
    make_file("a", "a/name");
    make_file("b", "b/name");
    const int kinds[] = {CLONE_FS, CLONE_FILES};
    for (int i = 0; i < 2; i++) {
        unshared = kinds[i];
        pid_t child = fork();
        if (child == 0) {
            run_two_threads();
            _exit(0);
        }
        guest_wait_for("the child", child);
    }
    return 0;
}

// A signal that ends a process meets one thread of it while another one executes a program. It ends all the same. Now and then
// the exec takes that thread away before its tracer has heard of the signal (docs/reference/limits-reference.md): that is made up for by another one.
#include "guest.h"

int main(int argc, char **argv) {
    sigset_t term;
    sigemptyset(&term), sigaddset(&term, SIGTERM);
    if (argc > 1) sigprocmask(SIG_UNBLOCK, &term, NULL), guest_sleep_ms(500), raise(SIGTERM);
    int ended = 0, ends[2];
    char byte;
    static char *words[20000];                     // until they are copied the other thread lives
    for (int i = 0; i < 19999; i++) words[i] = "again";
    pipe(ends);
    for (int round = 0; round < 60; round++) {
        pid_t child = fork();
        if (child == 0) {
            pthread_t thread;
            pthread_create(&thread, NULL, guest_pause, NULL);
            pthread_sigmask(SIG_BLOCK, &term, NULL);
            write(ends[1], "", 1);
            execv(argv[0], words);
        }
        read(ends[0], &byte, 1);
        usleep(round * 100);
        int status;
        kill(child, SIGTERM), waitpid(child, &status, 0);
        ended += WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM;
    }
    SAY("ended: %d\n", ended);
    return 0;
}

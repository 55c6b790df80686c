// A process is killed while some of its threads make children and another one waits for one: a child may then be there at home, and
// come to nothing on the node.
#include "guest.h"

static void *forks(void *unused) {
    for (;;) {
        pid_t child = fork();
        if (child == 0) _exit(0);
        waitpid(child, NULL, 0);
    }
    return unused;
}

int main(void) {
    int killed = 0;
    for (int i = 0, status; i < 100; i++) {
        pid_t pid = fork();
        pthread_t thread;
        for (int n = 0; pid == 0 && n < 4; n++) pthread_create(&thread, NULL, forks, NULL);
        if (pid == 0) guest_pause(NULL);
        usleep(3000 + i * 50), kill(pid, SIGKILL);
        killed += waitpid(pid, &status, 0) == pid && WIFSIGNALED(status);
    }
    SAY("%d killed\n", killed);
    return 0;
}

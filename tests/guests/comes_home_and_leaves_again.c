// A process comes home, executes a program that is away again, and then gets a signal: it ends as it should, every time.
#include "guest.h"
#include <sys/ipc.h>
#include <sys/shm.h>

static int executes(char *self, int ready) {
    int id = guest_segment_only_for_home();
    IS(shmat(id, NULL, 0) != (void *)-1);
    shmctl(id, IPC_RMID, NULL);
    char number[16];
    sprintf(number, "%d", ready);
    return execl(self, self, number, NULL);
}

int main(int argc, char **argv) {
    if (argc > 1) {
        write(atoi(argv[1]), "r", 1);
        for (;;) pause();
    }
    int signals[] = {SIGTERM, SIGKILL, SIGHUP};
    for (int i = 0; i < 3; i++) {
        int ready[2];
        char c;
        pipe(ready);
        pid_t child = fork();
        if (child == 0) return executes("/proc/self/exe", ready[1]);
        read(ready[0], &c, 1);
        kill(child, signals[i]);
        guest_wait_for("it", child);
    }
    return 0;
}

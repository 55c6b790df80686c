// Children with threads are killed whatever becomes of them just then: on a journey, say. Their parent, and its job, go on.
#include "guest.h"

int main(void) {
    int killed = 0;
    for (int round = 0; round < 100; round++) {
        pid_t child = fork();
        pthread_t thread;
        for (int i = 0; child == 0 && i < round % 4; i++) pthread_create(&thread, NULL, guest_pause, NULL);
        if (child == 0) guest_pause(NULL);
        usleep(rand() % 30000);
        if (round % 5 == 0) kill(child, SIGSTOP), usleep(rand() % 5000);
        int status;
        kill(child, SIGKILL), waitpid(child, &status, 0);
        killed += WTERMSIG(status) == SIGKILL;
    }
    SAY("killed: %d\n", killed);
    return 0;
}

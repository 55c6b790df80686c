// Likewise (is_killed_at_any_moment.c) children whose memory travels ahead, or that read it themselves, or share some.
#include "guest.h"

enum { bytes = 18 << 20 };

int main(void) {
    int killed = 0;
    char *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (int round = 0; round < 30; round++) {
        pid_t child = fork();
        if (child == 0) {
            pthread_t thread;
            if (round % 2) pthread_create(&thread, NULL, guest_pause, NULL);
            if (round % 3 == 0) mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
            size_t used = round % 4 ? bytes / 3 : bytes;
            for (char value = 1;; value |= 1, value++, usleep(3000)) memset(memory, value, used);
        }
        usleep(rand() % 100000);
        if (round % 5 == 0) kill(child, SIGSTOP), usleep(rand() % 20000);
        int status;
        kill(child, SIGKILL), waitpid(child, &status, 0);
        killed += WTERMSIG(status) == SIGKILL;
    }
    SAY("killed: %d\n", killed);
    return 0;
}

// A program makes a thread and executes another one, which forks: nothing of how the first was traced is left to the second.
#include "guest.h"

static void *returns(void *unused) { return unused; }

int main(int argc, char **argv) {
    if (argc == 1) {
        pthread_t thread;
        pthread_create(&thread, NULL, returns, NULL), pthread_join(thread, NULL);
        guest_offer_a_move();
        return execl("/proc/self/exe", argv[0], "again", NULL);
    }
    pid_t child = fork();
    if (child == 0) return SAY("the child runs\n"), 3;
    guest_wait_for("it", child);
    return 0;
}

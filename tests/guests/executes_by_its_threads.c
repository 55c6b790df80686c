// Executes itself again and again, each time by another one of its threads, as often as it is told; of how many, too.
#include "guest.h"

static char **words;
static int left;

static void *executes(void *when) {
    char rest[12];
    sprintf(rest, "%d", left - 1);
    usleep((useconds_t)(long)when);
    execl("/proc/self/exe", words[0], rest, words[1] ? words[2] : NULL, NULL);
    return NULL;
}

int main(int argc, char **argv) {
    pthread_t thread;
    words = argv;
    left = argc > 1 ? atoi(argv[1]) : 20;
    int threads = argc > 2 ? atoi(argv[2]) : 4;
    guest_offer_a_move();
    for (long i = 0; left && i < threads; i++)
        pthread_create(&thread, NULL, i == left % threads ? executes : guest_pause, (void *)(i * 50));
    if (left) guest_pause(NULL);
    if (getenv("AWAIT_INPUT")) getchar();
    SAY("executed\n");
    return 0;
}

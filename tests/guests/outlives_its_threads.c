// Starting many threads makes the node rewrite the C library's code. The last call before a move is then made by a
// thread that ends. With an argument the program waits for that move, and for SIGUSR1 after it.
#include "guest.h"

static volatile sig_atomic_t has_moved;
static void on_signal(int number) { has_moved = number; }

static void* work(void* line) {
    if (line) usleep(50000), SAY("%s\n", (const char*)line);
    return NULL;
}

static int run_thread(char* line) {
    pthread_t thread;
    return pthread_create(&thread, nullptr, work, line) || pthread_join(thread, nullptr);
}

int main(int argc, char** argv) {
    (void)argv;
    signal(SIGUSR1, on_signal);
    int failures = 0;
    for (int i = 0; i < 100; i++) failures += run_thread(nullptr);
    failures += run_thread("ready");
    while (argc > 1 && !has_moved) {
    }
    return failures + run_thread("done");
}

// Has 16 MiB of its own, and a thread that waits, and finds them as they were. `by input`: it says its number, and looks when there is
// something to read.
#include "guest.h"

enum { words = 2 << 20 };

static void *waits(void *end) {
    char c;
    return read(*(int *)end, &c, 1) == 1 ? end : NULL;
}

int main(int argc, char **argv) {
    (void)argv;
    uint64_t *memory = malloc(words * sizeof *memory);
    for (uint64_t i = 0; i < words; i++) memory[i] = i * i + 1;
    int ends[2];
    pthread_t thread;
    if (pipe(ends) || pthread_create(&thread, NULL, waits, ends)) return 1;
    char c;
    if (argc > 1) SAY("%d\n", getpid()), read(0, &c, 1);
    else guest_sleep_ms(100);
    void *heard = NULL;
    write(ends[1], "", 1), pthread_join(thread, &heard);
    int whole = heard != NULL;
    for (uint64_t i = 0; i < words; i++) whole &= memory[i] == i * i + 1;
    SAY("%s\n", whole ? "whole" : "not whole");
    return 0;
}

// Writes a hash chain to stdout and to the file "chain". Each link has a random number and the next byte of stdin, so a
// second run from a checkpoint differs from the first, and any line that is doubled, missing or mixed up shows.
// The arguments are the number of links, and for how many milliseconds it computes first to earn checkpoints.
#include "guest.h"

static uint64_t hash;
static volatile sig_atomic_t signals;

static void count_signal(int number) { signals += number == SIGUSR1; }

static void compute(long ms) {
    while (clock() < ms * (CLOCKS_PER_SEC / 1000))
        for (volatile int turn = 0; turn < 1000000; turn++) continue;
}

static void* add_link(void* line) {
    uint64_t chance = 0;
    unsigned char input = 0;
    if (syscall(SYS_getrandom, &chance, sizeof chance, 0) < 0 || read(0, &input, 1) != 1) _exit(2);
    hash = (hash ^ chance) * 1099511628211U + input;
    if (snprintf(line, 64, "%lx %d %lx\n", chance, input, hash) < 0) _exit(3);
    return NULL;
}

int main(int count, char** words) {
    long links = count > 1 ? strtol(words[1], nullptr, 10) : 0;
    long computing_ms = count > 2 ? strtol(words[2], nullptr, 10) : 0;
    compute(computing_ms);
    int file = open("chain", O_WRONLY | O_CREAT | O_EXCL, 0644), spare = open("input", O_RDONLY);
    if (file < 0 || signal(SIGUSR1, count_signal) == SIG_ERR) return 4;
    for (long link = 0; link < links; link++) {
        char line[64];
        pthread_t thread = 0;
        if (link % 2 == 0)
            add_link(line);
        else if (pthread_create(&thread, nullptr, add_link, line) != 0 || pthread_join(thread, nullptr) != 0)
            return 5;
        if (write(file, line, strlen(line)) < 0) return 6;
        // The descriptor must be at the start of its file whenever the process goes on.
        char first = 0;
        int same = spare;
        if (read(spare, &first, 1) != 1 || first != 1 || close(spare) != 0) return 7;
        spare = open("input", O_RDONLY);
        if (spare != same) return 8;
        if (write(1, line, strlen(line)) < 0 || (link == 2 && raise(SIGUSR1) != 0)) return 9;
        guest_sleep_ms(45);
    }
    return signals != (links > 2);
}

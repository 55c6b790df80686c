// A process of a given size that never rests: it writes a byte every 100 µs, and whoever reads them from outside sees
// for how long it stood still. `move_work MIB THREADS MAPPINGS [direct | rewrites]`; it ends when nobody reads any more. `direct`: with a
// file open past the page tables, so that no kernel is trusted to tell what it has written. `rewrites`: its threads change all its pages
// again and again, faster than they can travel.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "times.h"

static volatile char *memory;
static size_t bytes, threads;

static void *waits(void *unused) { return pause(), unused; }
static void *rewrites(void *number) {
    for (size_t share = bytes / threads, at = 0;; at = (at + 4096) % share) memory[(size_t)number * share + at + 1]++;
    return NULL;
}

int main(int argc, char **argv) {
    bytes = argc > 1 ? (size_t)atol(argv[1]) << 20 : 0, threads = argc > 2 ? (size_t)atol(argv[2]) : 0;
    int mappings = argc > 3 ? atoi(argv[3]) : 0;
    const char *how = argc > 4 ? argv[4] : "";
    if (strcmp(how, "direct") == 0 && open(argv[0], O_RDONLY | O_DIRECT) < 0) return perror("O_DIRECT"), 1;
    memory = bytes ? mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) : NULL;
    for (size_t at = 0; at < bytes; at += 64) memory[at] = (char)(at >> 12 | 1);
    for (size_t i = 0; i < threads; ++i) {
        pthread_t t;
        pthread_create(&t, NULL, strcmp(how, "rewrites") == 0 ? rewrites : waits, (void *)i);
    }
    for (int i = 0; i < mappings; ++i)  // every other one is of another kind, so that none is joined with the next
        mmap(NULL, 4096, i % 2 ? PROT_READ : PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (int64_t next = now_ns();; next += 100000) {
        if (write(1, "", 1) != 1) return 0;
        while (now_ns() < next) {}
    }
}

// A process with much memory keeps changing it in every way there is, while it goes to and fro: writes, reads of files into it,
// pages given back, mappings moved, replaced, protected, grown, and a heap. What it knows of each page stays true.
// In its second half it has a file open with O_DIRECT, if it can: then not the kernel tells what it has written.
#include "guest.h"
#include <stdbool.h>

enum { PAGES = 8192, PAGE = 4096, STEPS = 1200 };
static char *memory;
static unsigned version[PAGES];
static unsigned state = 12345;

static unsigned next(unsigned below) { return (state = state * 1103515245 + 12345) / 65536 % 32768 * 7919 % below; }
static unsigned *word(int page, int of) { return (unsigned *)(memory + (size_t)page * PAGE) + of; }
static void set(int page, unsigned to) { *word(page, 7) = *word(page, 1000) = version[page] = to; }

static int wrong(int from, int pages) {
    int found = 0;
    for (int i = from; i < from + pages; i++) found += *word(i, 7) != version[i] || *word(i, 1000) != version[i];
    return found;
}

static void change(int step) {
    bool much = step % 16 == 0;
    int pages = 1 + next(much ? 1024 : 24), at = next(PAGES - pages);
    char *there = memory + (size_t)at * PAGE;
    size_t bytes = (size_t)pages * PAGE;
    switch (next(much ? 6 : 5)) {
        case 0:                                        // given back
            if (madvise(there, bytes, MADV_DONTNEED) == 0) memset(&version[at], 0, pages * sizeof *version);
            break;
        case 1: {                                      // the kernel writes
            int zero = open("/dev/zero", O_RDONLY);
            if (read(zero, there, bytes) != (ssize_t)bytes) exit(1);
            memset(&version[at], 0, pages * sizeof *version);
            close(zero);
            break;
        }
        case 2:                                        // not writable meanwhile
            mprotect(there, bytes, PROT_READ);
            if (wrong(at, pages)) exit(2);
            mprotect(there, bytes, PROT_READ | PROT_WRITE);
            break;
        case 5: {                                      // another mapping in its place
            char *other = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
            for (int i = 0; i < pages; i++) version[at + i] = *(unsigned *)(other + i * PAGE + 28) = step + i;
            for (int i = 0; i < pages; i++) *(unsigned *)(other + i * PAGE + 4000) = step + i;
            if (mremap(other, bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, there) != there) exit(1);
            break;
        }
        default:
            for (int i = 0; i < pages; i++) set(at + i, step * 8 + i);
    }
}

int main(void) {
    memory = mmap(NULL, (size_t)PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (int i = 0; i < PAGES; i++) set(i, i);
    unsigned *heap = NULL;
    size_t words = 0;
    int found = 0;
    for (int step = 1; step <= STEPS; step++) {
        if (step == STEPS / 2) open("direct", O_RDWR | O_CREAT | O_DIRECT, 0600);
        change(step);
        if (step % 4 == 0) guest_sleep_ms(1);
        if (step % 100) continue;
        heap = realloc(heap, (words + 100000) * sizeof *heap);
        for (size_t end = words + 100000; words < end; words++) heap[words] = (unsigned)words;
        pid_t child = fork();
        if (child == 0) _exit(wrong(0, PAGES) != 0);
        guest_wait_for("a child", child);
        found += wrong(0, PAGES);
        for (size_t i = 0; i < words; i++) found += heap[i] != i;
    }
    SAY("%d wrong\n", found);
    return 0;
}

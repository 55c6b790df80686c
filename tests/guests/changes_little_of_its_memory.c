// A process with much memory changes little of it between its journeys and during them, in ways that could hide a change:
// an old content comes again, a page is given back, or is zeroes. In the end it must come home.
#include "guest.h"

enum { PAGES = 6144, PAGE = 4096, STEPS = 600 };
static unsigned char content[PAGES];

static unsigned next(unsigned below) {
    static unsigned state = 4711;
    return (state = state * 1103515245 + 12345) / 65536 % below;
}

int main(void) {
    unsigned char (*memory)[PAGE] = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    memset(memory, 1, PAGES * PAGE), memset(content, 1, PAGES);
    int wrong = 0;
    for (int step = 1; step <= STEPS; step++) {
        unsigned pages = 1 + next(step % 50 ? 4 : 200), at = next(PAGES - pages), now = next(4);
        if (now == 3) madvise(memory[at], pages * PAGE, MADV_DONTNEED), now = 0;
        else memset(memory[at], now, pages * PAGE);
        memset(content + at, now, pages);
        if (step == STEPS) syscall(SYS_io_destroy, 0);
        else guest_sleep_ms(2);
        // To look at a page that was given back is to have one again.
        for (int i = 0; step % 200 == 0 && i < PAGES; i++) wrong += memory[i][0] != content[i] || memory[i][PAGE - 1] != content[i];
    }
    SAY("%d wrong\n", wrong);
    return 0;
}

// A page in every tebibyte that a program can have, as allocators with places of their own choice (V8's) come to have:
// each keeps what is in it, wherever the program is meanwhile. But for the three that its deputy needs (supervisor/process/parasite/slot.h).
#include "guest.h"

int main(void) {
    enum { TEBIBYTES = 128, BLOB = 96, STAGING = 102, BIG = 103 };
    const int here = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
    long *pages[TEBIBYTES];
    int taken = 0;
    for (long i = 0; i < TEBIBYTES; i++) {
        char *wanted = (char *)(i << 40) + (1 << 30);
        pages[i] = mmap(wanted, 4096, PROT_READ | PROT_WRITE, here, -1, 0);
        if ((i == BLOB || i == STAGING || i == BIG) && pages[i] != MAP_FAILED) munmap(pages[i], 4096), pages[i] = MAP_FAILED;
        if (pages[i] == MAP_FAILED) pages[i] = NULL, taken++;
        else *pages[i] = i;
    }
    IS(taken < 7);                       // some by the program itself, its libraries and its stack
    for (int round = 0; round < 200; round++) {
        for (long i = 0; i < TEBIBYTES; i++)
            if (pages[i] && *pages[i] != i) return 1;
        usleep(2000);
    }
    return 0;
}

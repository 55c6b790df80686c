// The upper halves of the AVX registers stay what they are, although a timer's handler, which takes most of the time,
// clears them. An argument is the number of handlers to wait for.
#include "guest.h"

static volatile int left;

static void on_alarm(int number) {
    (void)number;
    __asm__ volatile("vzeroall");
    for (volatile int i = 0; i < 3000000; i++) continue;
    if (--left > 0) ualarm(500, 0);
}

int main(int argc, char** argv) {
    uint64_t before[4] = {1, 2, 3, 4}, after[2][4];
    if (!__builtin_cpu_supports("avx")) return SAY("no AVX\n"), 0;
    left = argc > 1 ? atoi(argv[1]) : 40;
    signal(SIGALRM, on_alarm);
    ualarm(500, 0);
    __asm__ volatile(
        "vmovdqu %[before], %%ymm3; vmovdqu %[before], %%ymm15;"
        "1: cmpl $0, %[left]; jg 1b;"
        "vmovdqu %%ymm3, %[first]; vmovdqu %%ymm15, %[second]"
        : [first] "=m"(after[0]), [second] "=m"(after[1])
        : [before] "m"(before), [left] "m"(left)
        : "xmm3", "xmm15", "cc");
    IS(memcmp(before, after[0], sizeof before) == 0 && memcmp(before, after[1], sizeof before) == 0);
}

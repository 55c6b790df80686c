// A part of its stack may be executed, as glibc has it for libraries that want that: then the stack is several mappings. With an
// argument it makes a call that only home can make.
#include "guest.h"
#include <sys/shm.h>

extern void *__libc_stack_end;
static int depth(int n) {
    volatile char page[4096];
    page[0] = (char)n;
    return n == 0 ? 0 : depth(n - 1) + page[0] / page[0];
}

int main(int argc, char **argv) {
    (void)argv;
    void *page = (void *)((uint64_t)__libc_stack_end & ~(uint64_t)4095);
    TRY(mprotect(page, 4096, PROT_READ | PROT_WRITE | PROT_EXEC | PROT_GROWSDOWN));
    unsigned char code[] = {0xb8, 42, 0, 0, 0, 0xc3};                // mov $42, %eax; ret
    int sum = 0;
    __asm__ volatile("" ::"r"(code) : "memory");                      // else it is never written
    for (int i = 0; i < 40; i++) {
        sum += ((int (*)(void))(void *)code)();
        guest_sleep_ms(5);
    }
    SAY("%d\n", sum);
    SAY("%d deep\n", depth(100));
    WORKS(shmat(guest_segment_only_for_home(), NULL, 0));
    SAY("%d deep\n", depth(300));
    return argc;
}

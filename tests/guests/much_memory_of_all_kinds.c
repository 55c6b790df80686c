// Has much memory, some of which it may not write to or read, while signals come. Whoever moves it has it help with that: nothing
// of it stays, no descriptor, and the kernel still knows its area for restartable sequences.
#include "guest.h"
#include <sys/rseq.h>

enum { part = 4 << 20, parts = 6, words = part / 8 };
static void ring(int signal) { (void)signal; }

int main(void) {
    uint64_t *memory[parts];
    int file = open("file", O_CREAT | O_RDWR, 0600), whole = 1, numbers = 1, known = 1;
    ftruncate(file, part);
    for (int i = 0; i < parts; i++) {
        memory[i] = mmap(NULL, part, PROT_READ | PROT_WRITE, i ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_PRIVATE, i ? -1 : file, 0);
        for (uint64_t w = 0; w < words; w++) memory[i][w] = w * (uint64_t)(i + 1) + 1;
    }
    mprotect(memory[2] + words / 4, part / 2, PROT_READ), mprotect(memory[3] + words / 2, part / 4, PROT_NONE);
    signal(SIGALRM, ring);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 7000}, {0, 7000}}, NULL);
    void *area = (char *)__builtin_thread_pointer() + __rseq_offset;
    for (uint64_t round = 0; round < 60; round++) {
        for (int i = 4; i < parts; i++)
            for (uint64_t w = 0; w < words; w += 512) whole &= memory[i][w]++ == w * (uint64_t)(i + 1) + 1 + round;
        int lowest = dup(0), next = dup(0);
        numbers &= lowest == file + 1 && next == file + 2;
        close(lowest), close(next);
        known &= !__rseq_size || (syscall(SYS_rseq, area, sizeof(struct rseq), 0, RSEQ_SIG) == -1 && errno == EBUSY);
        pause();
    }
    mprotect(memory[3], part, PROT_READ);
    for (int i = 0; i < parts; i++)
        for (uint64_t w = 0; w < words; w++) whole &= memory[i][w] == w * (uint64_t)(i + 1) + 1 + (i >= 4 && w % 512 == 0 ? 60 : 0);
    IS(whole), IS(numbers), IS(known);
    return 0;
}

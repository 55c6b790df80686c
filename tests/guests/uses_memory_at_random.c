// Process after process maps, unmaps, moves, protects, advises, reads and writes whatever a die says of a few pages, of files, too, and tells
// the sum of all that it has seen. `uses_memory_at_random SEED PROCESSES` throws another die; with $EACH it tells of each step.
#include "dice.h"
#include <setjmp.h>

enum { page = 4096, pages = 24, file_pages = 6 };
static char *const field = (char *)0x200000000000;
static int steady, changing[2], ends[2];
static sigjmp_buf behind_fault;

static void on_fault(int signal) { siglongjmp(behind_fault, signal); }
static long any_byte(int of_pages) { return roll(of_pages) * page + roll(2) * (page - 1); }
static void touch(volatile char *at, int value) {
    int signal = sigsetjmp(behind_fault, 0);
    if (signal) hear(1000 + signal);
    else if (value) *at = (char)value;
    else hear(*at & 255);
}
static void map(char *at, long bytes, int prot, int flags, int fd) {
    hear(mmap(at, bytes, prot, flags | MAP_FIXED, fd, fd < 0 ? 0 : roll(file_pages - 2) * page) == at ? 0 : -1);
}

static int step(void) {
    static const int prots[] = {PROT_NONE, PROT_READ, PROT_READ | PROT_WRITE, PROT_READ | PROT_WRITE, PROT_READ | PROT_WRITE};
    static const int advice[] = {MADV_DONTNEED, MADV_DONTNEED, MADV_DONTFORK, MADV_DOFORK, MADV_WIPEONFORK, MADV_KEEPONFORK, MADV_RANDOM};
    static int is_child;
    char *at = field + roll(pages) * page, byte = (char)roll(256);
    long bytes = (1 + roll(4)) * page;
    int what = roll(24), prot = prots[roll(5)], file = changing[roll(2)], status;
    switch (what) {
        case 0: map(at, bytes, prot, MAP_PRIVATE | MAP_ANONYMOUS, -1); break;
        case 1: map(at, bytes, prot, MAP_SHARED | MAP_ANONYMOUS, -1); break;
        case 2: map(at, bytes, prot, MAP_PRIVATE, steady); break;
        case 3: case 4: map(at, bytes, prot, MAP_SHARED, file); break;
        case 5: hear(munmap(at, page)); break;
        case 6: hear(mprotect(at, bytes, prot)); break;
        case 7: hear(madvise(at, bytes, advice[roll(7)])); break;
        case 8: hear((long)mremap(at, page, page, MREMAP_MAYMOVE | MREMAP_FIXED, field + roll(pages) * page)); break;
        case 9 ... 13: for (int i = 0; i < 3; i++) touch(field + any_byte(pages), byte + i); break;
        case 14 ... 17: for (int i = 0; i < 6; i++) touch(field + any_byte(pages), 0); break;
        case 18: hear(pwrite(file, &byte, 1, any_byte(file_pages) | (page - 1))); break;       // what is stored behind its end is undefined
        case 19: hear(pread(file, &byte, 1, any_byte(file_pages))), hear(byte & 255); break;
        case 20: hear(ftruncate(file, (2 + roll(file_pages - 1)) * page)); break;
        case 21: if (hear(write(ends[1], at, 1)) == 1) hear(read(ends[0], field + any_byte(pages), 1)), read(ends[0], &byte, 1); break;
        case 22: hear(msync(at, page, MS_ASYNC)); break;
        default:
            if (is_child || roll(2)) break;
            if (fork() == 0) is_child = 1, walk(roll(20)), _exit(sum % 251);
            wait(&status), hear(status);
    }
    return what;
}

static int filled(int fd) {
    static char bytes[file_pages * page];
    memset(bytes, 1 + roll(255), sizeof bytes), write(fd, bytes, sizeof bytes);
    return fd;
}

int main(int argc, char **argv) {
    struct sigaction at_fault = {.sa_handler = on_fault, .sa_flags = SA_NODEFER};
    sigaction(SIGSEGV, &at_fault, NULL), sigaction(SIGBUS, &at_fault, NULL);
    steady = filled(open("steady", O_RDWR | O_CREAT, 0644));
    for (int first = argc > 1 ? atoi(argv[1]) : 1, seed = first; seed < first + (argc > 2 ? atoi(argv[2]) : 10); seed++) {
        if (fork() == 0) {
            die = seed, pipe2(ends, O_NONBLOCK), unlink("changing");
            changing[0] = filled(open("changing", O_RDWR | O_CREAT, 0644)), changing[1] = filled(memfd_create("changing", 0));
            map(field, pages * page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
            return walk(300), tell_sum(seed);
        }
        wait(NULL);
    }
    return 0;
}

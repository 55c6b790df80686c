// Pages that nobody may touch (MADV_GUARD_INSTALL, Linux 6.13), as thread libraries put below their stacks: they stay what
// they are wherever the process goes, and what is beside them keeps its contents.
#include "guest.h"
#include <sys/ipc.h>
#include <sys/shm.h>

#ifndef MADV_GUARD_INSTALL
#define MADV_GUARD_INSTALL 102
#define MADV_GUARD_REMOVE 103
#endif

enum { kPage = 4096, kPages = 16 };

// One letter for each page: what is in it, "." nothing, "!" nobody may look.
static void show(const char *where, char *memory) {
    char seen[kPages + 1] = "";
    int ends[2];
    pipe(ends);
    for (int i = 0; i < kPages; ++i) {
        char byte = 0;
        if (write(ends[1], memory + i * kPage, 1) != 1) seen[i] = errno == EFAULT ? '!' : '?';
        else read(ends[0], &byte, 1), seen[i] = byte ? byte : '.';
    }
    close(ends[0]), close(ends[1]);
    SAY("%s: %s\n", where, seen);
}

int main(void) {
    char *memory = mmap(NULL, kPages * kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (int i = 0; i < kPages; i += 2) memory[i * kPage] = 'a' + i;
    int guards = madvise(memory, 2 * kPage, MADV_GUARD_INSTALL) == 0 &&
                  madvise(memory + 7 * kPage, kPage, MADV_GUARD_INSTALL) == 0 &&
                  madvise(memory + 15 * kPage, kPage, MADV_GUARD_INSTALL) == 0;
    if (!guards) return SAY("no guards on this kernel\n"), 0;
    show("there", memory);
    for (int i = 0; i < 5; ++i) guest_sleep_ms(20), show("on the way", memory);
    int id = guest_segment_only_for_home();
    IS(shmat(id, NULL, 0) != (void *)-1);
    shmctl(id, IPC_RMID, NULL);
    show("at home", memory);
    TRY(madvise(memory, kPages * kPage, MADV_GUARD_REMOVE));
    show("without", memory);
    return 0;
}

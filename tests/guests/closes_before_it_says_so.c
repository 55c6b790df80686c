// A process closes the only reading end of a pipe, says so through memory, and waits for its child, whose write finds nobody.
#include "guest.h"
#include <linux/futex.h>

int main(void) {
    int *closed = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0), written = 0;
    signal(SIGPIPE, SIG_IGN);
    for (int round = 0; round < 200; round++) {
        int ends[2], status;
        char byte;
        pipe(ends), *closed = 0;
        if (fork() == 0) {
            close(ends[0]), write(ends[1], "", 1);
            while (!*(volatile int *)closed) syscall(SYS_futex, closed, FUTEX_WAIT, 0, NULL);
            return write(ends[1], "", 1) == 1;
        }
        close(ends[1]), read(ends[0], &byte, 1);
        close(ends[0]);
        *closed = 1, syscall(SYS_futex, closed, FUTEX_WAKE, 1);
        wait(&status), written += WEXITSTATUS(status);
    }
    SAY("written to nobody: %d\n", written);
    return 0;
}

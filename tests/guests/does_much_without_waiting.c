// Thousands of calls in a row for which nobody need wait: its deputy follows them all, however far behind it is.
#include "guest.h"

static void handler(int signal) { SAY("SIG%s is handled\n", sigabbrev_np(signal)); }

int main(void) {
    int fd = creat("a", 0644), ends[2], opened = 0;
    write(fd, "text", 4);
    close(fd);
    sleep(2);                                    // what has just been written isn't taken for something that stays
    for (int i = 0; i < 20; i++) access("nothing", F_OK), access("a", F_OK);
    signal(SIGUSR1, handler);
    for (int i = 0; i < 200; i++) signal(SIGUSR2, SIG_IGN);
    raise(SIGUSR1);
    pipe(ends);
    for (int i = 0; i < 3000; i++) dup2(ends[0], 0);
    TRY(close(ends[1]));
    TRY(read(0, &fd, 1));
    for (int i = 0; i < 3000; i++) opened += close(open("a", O_RDONLY)) == 0;
    SAY("opened %d times\n", opened);
    return 0;
}

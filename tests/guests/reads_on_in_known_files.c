// Opens a file that nobody need ask for any more, reads a part of it, does something else, and reads on: from where it was.
#include "guest.h"

static void open_and_close(const char *name, int times) {
    while (times-- > 0) close(open(name, O_RDONLY));
}

int main(void) {
    int fd = creat("a", 0644);
    write(fd, "0123456789", 10);
    close(fd);
    sleep(2);                                    // what has just been written isn't taken for something that stays
    for (int i = 0; i < 20; i++) access("nothing", F_OK), access("a", F_OK);
    for (int round = 0; round < 5; round++) {
        char first[5] = "", rest[11] = "";
        open_and_close("a", 3);
        fd = open("a", O_RDONLY);
        read(fd, first, sizeof first - 1);
        fcntl(fd, F_SETFL, O_NONBLOCK);
        umask(022);
        read(fd, rest, sizeof rest - 1);
        SAY("%s, %s, flags %o\n", first, rest, fcntl(fd, F_GETFL));
        close(fd);
    }
    return 0;
}

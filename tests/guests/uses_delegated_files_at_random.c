// Long runs of reads, writes and seeks on a few files, with the calls in between that make a node return them.
#define _GNU_SOURCE
#include <sys/sendfile.h>
#include <sys/uio.h>

#include "dice.h"

static const char* const names[] = {"small", "large"};
static int fds[4];
static unsigned char data[1 << 20], got[1 << 20];

static size_t some_bytes(void) { return 1 + roll(roll(40) ? roll(2) ? 100 : 9000 : 400000); }
static off_t some_offset(void) { return roll(roll(2) ? 30000 : 1200000); }

static void hear_data(long bytes) {
    for (long i = hear(bytes) - 1; i >= 0; i -= 7) hear(got[i]);
}

static void open_again(int* fd, int kinds) {
    static const int flags[] = {O_RDONLY, O_RDWR, O_RDONLY, O_RDWR | O_APPEND, O_WRONLY, O_RDWR | O_TRUNC};
    if (*fd) hear(close(*fd));
    const char* name = names[roll(2)];
    *fd = (int)hear(open(name, flags[roll(kinds)]));
}

static void interrupt(int* fd, int other) {
    struct stat facts = {0};
    switch (roll(9)) {
        case 0:
            hear(dup2(other, *fd));
            break;
        case 1:
            hear(ftruncate(*fd, some_offset()));
            break;
        case 2:
            hear(sendfile(other, *fd, nullptr, 1000));
            break;
        case 3:
            if (fork() == 0) _exit(read(*fd, got, 100) + write(other, data, 100) < 0);
            wait(nullptr);
            break;
        case 4:
            hear(fchmod(*fd, 0600 | roll(64)));
            hear(futimens(*fd, (struct timespec[]){{1, 0}, {roll(1000), 0}}));
            fstat(*fd, &facts), hear(facts.st_mtime), hear(facts.st_mode);
            break;
        case 5:
            stat(names[roll(2)], &facts), hear(facts.st_size);
            break;
        case 6:
            hear(lseek(*fd, -1, SEEK_SET)), hear(syscall(SYS_read, *fd, 1, 1));
            break;
        default:
            open_again(fd, 6);
    }
}

static int kinds_of_step;

static int step(void) {
    static int* fd = fds;
    if (!roll(12)) fd = fds + roll(4);
    size_t bytes = some_bytes();
    off_t offset = some_offset();
    unsigned char* from = data + roll(1000);
    int what = roll(kinds_of_step);
    switch (what) {
        case 0:
            hear_data(pread(*fd, got, bytes, offset));
            break;
        case 1:
            hear(lseek(*fd, offset, SEEK_SET));
            break;
        case 2:
            hear(lseek(*fd, -(off_t)bytes, SEEK_CUR + roll(2)));
            break;
        case 3:
            hear_data(readv(*fd, (struct iovec[]){{got, 5}, {got, 0}, {got + 5, bytes}}, 3));
            break;
        case 8:
        case 9:
            hear(write(*fd, from, bytes));
            break;
        case 10:
            hear(pwrite(*fd, from, bytes, offset));
            break;
        case 11:
            hear(writev(*fd, (struct iovec[]){{data, 3}, {from, bytes}}, 2));
            break;
        case 12:
            interrupt(fd, fds[roll(4)]);
            break;
        default:
            hear_data(read(*fd, got, bytes));
    }
    return what;
}

int main(int argc, char** argv) {
    int first = argc > 2 ? atoi(argv[1]) : 1, count = argc > 2 ? atoi(argv[2]) : 3;
    for (size_t i = 0; i < sizeof data; i++) data[i] = roll(256);
    for (int seed = first; seed < first + count; seed++) {
        die = seed;
        for (int i = 0; i < 2; i++) {
            int fd = creat(names[i], 0600);
            hear(write(fd, data, i ? sizeof data : 40000));
            close(fd);
        }
        for (int i = 0; i < 4; i++) open_again(fds + i, 1 + seed % 2);
        guest_sleep_ms(30);  // Home guards only files that are older than a clock tick.
        kinds_of_step = 8, walk(200);
        kinds_of_step = 13, walk(700);
        tell_sum(seed);
    }
}

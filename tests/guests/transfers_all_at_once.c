// A file gives and takes in one call more than any frame holds, whatever signals come meanwhile; up to its end, or to memory that
// isn't there.
#include "guest.h"
#include <sys/uio.h>

enum { size = 72 << 20, mib = 1 << 20 };
static void handler(int signal) { (void)signal; }

int main(void) {
    unsigned *out = malloc(size);
    char *in = mmap(NULL, size + 2 * mib, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (unsigned i = 0; i < size / sizeof *out; i++) out[i] = i * 2654435761u;
    int fd = open(".", O_TMPFILE | O_RDWR, 0600), ends[2];
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 20000}, {0, 20000}}, NULL);

    TRY(write(fd, out, size));
    TRY(lseek(fd, 0, SEEK_CUR));
    TRY(pread(fd, in, size + mib, 4));
    IS(memcmp(in, out + 1, size - 4) == 0);

    struct iovec parts[] = {{in + 7, 5}, {in, 0}, {in + mib, size - 5}};
    TRY(lseek(fd, 0, SEEK_SET));
    TRY(readv(fd, parts, 3));
    IS(memcmp(in + 7, out, 5) == 0 && memcmp(in + mib, (char *)out + 5, size - 5) == 0);

    munmap(in + 70 * mib, mib);
    TRY(pread(fd, in, size, 0));
    TRY(pread(fd, in + 70 * mib, size, 0));
    TRY(write(open(".", O_RDONLY), out, size));

    pipe(ends), write(ends[1], "few", 3);
    TRY(read(ends[0], out, size));
    return 0;
}

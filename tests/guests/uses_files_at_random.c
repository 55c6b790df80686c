// Program after program does whatever a die says with a few files, most of which the node soon answers for by itself, and tells the sum
// of all that it has heard. `uses_files_at_random SEED PROGRAMS` throws another die; with $EACH it tells of each step.
#include "dice.h"
#include <sys/ioctl.h>

enum { files = 12, lowest = 3, numbers = 6 };

static void hear_bytes(const char *bytes, long n) {
    for (n = hear(n); n > 0; n--) hear(*bytes++ & 255);
}
static void hear_facts(int result, const struct stat *s) {
    if (hear(result) == 0) hear(s->st_mode), hear(S_ISREG(s->st_mode) ? s->st_size : 0);
}
// The kernel ends a listing early when the process is asked to stop, as it is for a move. Each entry here takes 24 bytes.
static long list(int fd, char *bytes, long room) {
    long have = 0, n;
    while ((n = syscall(SYS_getdents64, fd, bytes + have, room - have)) > 0 && (have += n) < room) {}
    return n < 0 ? n : have;
}
static const char *name_of(int file) {
    static const char *names[] = {"a", "b", "c", "d/a", "d/b", "d/e/a", "a.so", "b.so", "f", "g", "h", "d/e/b", "d", "d/e", "link", "none", "d/../a"};
    return names[file < 0 ? roll(sizeof names / sizeof *names) : file];
}
static void put(const char *name, int bytes) {
    static char text[50000];
    for (int i = 0; i < bytes; i++) text[i] = (char)roll(256);
    if (strstr(name, ".so")) memcpy(text, "\177ELF\2\1\1\0\0\0\0\0\0\0\0\0\3", 18);
    int fd = open(name, O_WRONLY | O_CREAT | O_TRUNC, 0644);
    write(fd, text, bytes), close(fd);
}

static void *walks(void *unused) { return walk(roll(12)), unused; }
static void handler(int signal) { walk(roll(signal)); }

static void do_something_rare(int fd) {
    static int depth;
    int status, ends[2];
    pthread_t thread;
    switch (depth++ ? roll(7) : roll(11)) {
        case 0: hear(dup2(fd, lowest + roll(numbers))); break;
        case 1: hear(fcntl(fd, F_DUPFD_CLOEXEC, 0)); break;
        case 2: hear(pipe2(ends, O_NONBLOCK)), hear(ends[0]), hear(ends[1]), hear(write(ends[1], "pipe", 4)), close(ends[1]); break;
        case 3: hear(close_range(fd, ~0u, 0)); break;
        case 4: hear(fcntl(fd, F_SETFD, roll(2))); break;
        case 5: hear(umask(022)); break;
        case 6: if (!roll(30)) roll(2) ? put(name_of(8 + roll(4)), roll(3000)) : (void)hear(rename(name_of(8 + roll(4)), name_of(8 + roll(4)))); break;
        case 7: case 8: signal(SIGUSR1, handler), raise(SIGUSR1); break;
        case 9: pthread_create(&thread, NULL, walks, NULL), pthread_join(thread, NULL); break;
        default:
            if (fork() == 0) walk(roll(30)), _exit(sum % 251);
            wait(&status), hear(status);
    }
    depth--;
}

static void do_something(int what, int *fd) {
    static const int flags[] = {0, 0, 0, O_CLOEXEC, O_CLOEXEC, O_NOFOLLOW, O_NONBLOCK | O_DIRECTORY}, sizes[] = {0, 1, 7, 100, 832, 4096};
    static char bytes[8192];
    struct stat s;
    long n = sizes[roll(6)];
    switch (what) {
        case 0 ... 4: *fd = hear(open(name_of(-1), flags[roll(7)])); break;
        case 5 ... 9: hear(close(*fd)), *fd = hear(open(name_of(-1), 0)); break;
        case 10 ... 12: hear(close(*fd)), *fd = lowest + roll(numbers); break;
        case 13 ... 17: hear_bytes(bytes, read(*fd, bytes, n)); break;
        case 18: hear_bytes(bytes, pread(*fd, bytes, n, roll(5000) - 10)); break;
        case 19 ... 21:
            hear_facts(n = fstat(*fd, &s), &s);
            if (n == 0 && S_ISDIR(s.st_mode)) hear(roll(4) ? list(*fd, bytes, 24 * roll(5)) : lseek(*fd, 0, SEEK_SET));
            else hear(lseek(*fd, roll(2) ? 0 : roll(400) - 200, roll(3)));
            break;
        case 22: case 23: hear_facts(fstatat(AT_FDCWD, name_of(-1), &s, roll(2) * AT_SYMLINK_NOFOLLOW), &s); break;
        case 24: hear(fcntl(*fd, roll(2) ? F_GETFL : F_GETFD)), hear(isatty(*fd) - 1); break;
        case 25: hear(fcntl(*fd, F_SETFL, roll(2) * O_NONBLOCK)); break;
        case 26: {
            char *at = fstat(*fd, &s) == 0 && s.st_size ? mmap(NULL, 100, PROT_READ, MAP_PRIVATE, *fd, 0) : NULL;
            if (at) hear_bytes(at, at == MAP_FAILED ? -1 : 100), munmap(at, 100);
            break;
        }
        default: do_something_rare(*fd);
    }
    if (*fd >= lowest + numbers) close(*fd);
}

static int step(void) {
    static int fd = lowest;
    int what = roll(28);
    return do_something(what, &fd), what;
}

int main(int argc, char **argv) {
    die = argc > 1 ? atoi(argv[1]) : 1;
    if (argc == 2) return walk(roll(8) ? roll(200) : 2000), tell_sum(atoi(argv[1]));
    mkdir("d", 0755), mkdir("d/e", 0755), symlink("d/a", "link");
    for (int i = 0; i < files; i++) put(name_of(i), i == 2 ? 50000 : 100 + roll(6000));
    sleep(2);                                    // what has just been written isn't taken for something that stays
    for (int left = argc > 2 ? atoi(argv[2]) : 20; left > 0; left--) {
        char seed[16];
        sprintf(seed, "%d", roll(RAND_MAX));
        if (fork() == 0) return walk(roll(6)), execl("/proc/self/exe", argv[0], seed, NULL);
        wait(NULL);
    }
    return 0;
}

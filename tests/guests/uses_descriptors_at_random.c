// Processes and threads take turns, by memory or a socket, at whatever a die says with a few names and descriptors, and tell the sum of
// all that they have heard. `uses_descriptors_at_random SEED FAMILIES` throws another die; with $EACH it tells of each step.
#include "dice.h"
#include <linux/futex.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

enum { lowest = 3, numbers = 8, players = 3, rounds = 30, ball = 500 };
static int *turn;

static const char *any_name(void) {
    static const char *names[] = {"a", "b", "c", "d", "d/a", "d/b", "e", "e/a", "d/../a", "a.so"};
    return names[roll(10)];
}
static void hear_bytes(const char *bytes, long n) {
    for (n = hear(n); n > 0; n--) hear(*bytes++ & 255);
}
static void hear_facts(int result, const struct stat *s) {
    if (hear(result) == 0) hear(s->st_mode), hear(S_ISREG(s->st_mode) ? s->st_size + s->st_nlink : 0);
}
// All event descriptors of a machine are one inode, with one lock.
static int is_file(int fd) { return fcntl(fd, F_GETFL) & 0100000; }          // O_LARGEFILE, which open adds

static int step(void) {
    static const int flags[] = {O_RDONLY, O_RDONLY, O_RDWR | O_CREAT, O_WRONLY | O_CREAT | O_APPEND, O_RDWR | O_TRUNC, O_PATH};
    static const int locks[] = {LOCK_SH, LOCK_EX, LOCK_UN};
    static int fd = lowest;
    int what = roll(34), other = lowest + roll(numbers), n = roll(20), ends[2];
    const char *name = any_name(), *second = any_name();
    char bytes[20] = {(char)roll(256)};
    struct stat s;
    struct pollfd ready = {other, POLLIN | POLLOUT, 0};
    struct epoll_event event = {EPOLLIN, {.fd = n}};
    if (fd < lowest || !roll(3)) fd = lowest + roll(numbers);
    switch (what) {
        case 0 ... 3: fd = hear(open(name, flags[n % 6], 0644)); break;
        case 4 ... 8: hear(close(fd)); break;
        case 9 ... 11: hear_bytes(bytes, read(fd, bytes, n)); break;
        case 12 ... 14: hear(write(fd, bytes, n)); break;
        case 15: hear(pipe2(ends, O_NONBLOCK)), fd = ends[n % 2]; break;
        case 16: hear(n < 10 ? socketpair(AF_UNIX, (1 + n % 2) | SOCK_NONBLOCK, 0, ends) : n % 2 ? eventfd(1, EFD_NONBLOCK) : epoll_create(1)); break;
        case 17: hear(dup2(fd, other)); break;
        case 18: hear(poll(&ready, 1, 0)), hear(ready.revents); break;
        case 19: hear(epoll_ctl(fd, EPOLL_CTL_ADD, other, &event)), hear(epoll_wait(fd, &event, 1, 0)); break;
        case 20: hear(lseek(fd, n % 3, n % 2)); break;
        case 21: hear_facts(fstat(fd, &s), &s); break;
        case 22: case 23: hear_facts(fstatat(AT_FDCWD, name, &s, n % 2 * AT_SYMLINK_NOFOLLOW), &s); break;
        case 24: hear(access(name, F_OK)), hear_bytes(bytes, readlink(name, bytes, sizeof bytes)); break;
        case 25: hear(remove(name)); break;
        case 26: hear(rename(name, second)); break;
        case 27: hear(n % 3 ? mkdir(name, 0755) : n % 2 ? symlink(strlen(second) == 1 ? second : "none", name) : link(second, name)); break;
        case 28: hear(ftruncate(fd, n)); break;
        case 29: if (is_file(fd)) hear(flock(fd, locks[n % 3] | LOCK_NB)); break;
        case 30: case 31: if (is_file(fd)) hear(fcntl(fd, F_SETLK, &(struct flock){.l_type = (short)(n % 3)})); break;
        case 32: hear(shutdown(fd, n % 3)); break;
        default: hear(close_range(lowest + numbers, ball - 1, 0));
    }
    return what;
}

static void *plays(void *player) {
    for (int mine = (int)(long)player, now; mine < (rounds + 1) * players; mine += players) {
        while ((now = *(volatile int *)turn) < mine) syscall(SYS_futex, turn, FUTEX_WAIT, now, NULL);
        if (mine < rounds * players) walk(roll(8));
        *turn = mine + 1, syscall(SYS_futex, turn, FUTEX_WAKE, players);
    }
    return NULL;
}

// Who shares no memory has more of his calls answered on the node.
static int play_apart(int seed) {
    int ends[2];
    char byte;
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    int is_child = fork() == 0;
    dup2(ends[is_child], ball), close(ends[0]), close(ends[1]);
    if (is_child) die = ~die, write(ball, "", 1);
    for (int round = 0; round < 3 * rounds; round++) read(ball, &byte, 1), walk(roll(8)), write(ball, "", 1);
    return wait(NULL), tell_sum(is_child ? -seed : seed);
}

static int family(int seed) {
    char directory[16];
    pthread_t thread;
    sprintf(directory, "%d", seed), mkdir(directory, 0755), chdir(directory);
    die = seed, walk(60);
    if (seed % 2) return play_apart(seed);
    turn = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (fork() == 0) return die = ~die, plays((void *)2), tell_sum(-seed);
    pthread_create(&thread, NULL, plays, (void *)1), plays(0), pthread_join(thread, NULL), wait(NULL);
    return tell_sum(seed);
}

int main(int argc, char **argv) {
    signal(SIGPIPE, SIG_IGN);
    for (int first = argc > 1 ? atoi(argv[1]) : 1, seed = first; seed < first + (argc > 2 ? atoi(argv[2]) : 20); seed++) {
        if (fork() == 0) return family(seed);
        wait(NULL);
    }
    return 0;
}

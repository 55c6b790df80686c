// Who writes much at once gets it all out, though a timer rings more often than that takes: to a file in one call, to a pipe or a
// socket in as many as the handler makes of it. A thread that blocks the signal gets no short write.
#include "guest.h"
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>

enum { size = 24 << 20 };
static char data[size];
static void handler(int signal) { (void)signal; }

static ssize_t by_write(int to, size_t at) { return write(to, data + at, size - at); }
static ssize_t by_send(int to, size_t at) { return send(to, data + at, size - at, 0); }
static ssize_t by_writev(int to, size_t at) {
    size_t half = (size - at) / 2;
    return writev(to, (struct iovec[]){{data, 0}, {data + at, half}, {data + at + half, size - at - half}}, 3);
}

static void write_all(int ends[2], ssize_t (*rest)(int, size_t)) {
    pid_t reader = fork();
    if (reader == 0) {
        static char piece[1 << 18];
        size_t all = 0;
        close(ends[1]);
        for (ssize_t n; (n = read(ends[0], piece, sizeof piece)) > 0 && !memcmp(piece, data + all, (size_t)n);) all += (size_t)n;
        _exit(all != size);
    }
    close(ends[0]);
    for (ssize_t at = 0, n = 0; at < size && n >= 0; at += n) n = rest(ends[1], (size_t)at);
    close(ends[1]);
    guest_wait_for("reader", reader);
}

static void *write_whole(void *to) {
    int short_writes = 0;
    for (int i = 0; i < 12; i++) short_writes += write(*(int *)to, data, 4 << 20) != 4 << 20;
    IS(short_writes);
    close(*(int *)to);
    return NULL;
}

static void write_with_signal_blocked(void) {
    int ends[2];
    sigset_t all, before;
    pthread_t writer;
    static char piece[1 << 18];
    pipe(ends);
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pthread_create(&writer, NULL, write_whole, &ends[1]);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    while (read(ends[0], piece, sizeof piece) > 0) continue;
    pthread_join(writer, NULL);
}

int main(void) {
    for (unsigned i = 0; i < size; i += 61) data[i] = (char)(i / 251);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 5000}}, NULL);
    TRY(write(open(".", O_TMPFILE | O_RDWR, 0600), data, size));
    TRY(write(open("/dev/null", O_WRONLY), data, size));
    TRY(write(open(".", O_RDONLY), data, size));
    TRY(write(99, data, size));
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){size, size});  // With a limit, only the deputy can write.
    TRY(write(open(".", O_TMPFILE | O_RDWR, 0600), data, size));
    TRY(pwrite(open(".", O_TMPFILE | O_RDWR, 0600), data, size, 0));
    TRY(pwritev2(open(".", O_TMPFILE | O_RDWR, 0600), &((struct iovec){data, size}), 1, -1, 0));
    int ends[2];
    pipe(ends), write_all(ends, by_write);
    pipe(ends), write_all(ends, by_writev);
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends), write_all(ends, by_send);
    write_with_signal_blocked();
    return 0;
}

// However long it has polled in vain, its next poll shows what it has done or heard of. The argument is a number of
// polls.
#include "guest.h"

#include <stdatomic.h>
#include <sys/epoll.h>

static int ends[2], events;
static long polls = 60;

static int by_poll(void) { return poll(&(struct pollfd){.fd = ends[0], .events = POLLIN}, 1, 0); }

static int by_ppoll(void) {
    return ppoll(&(struct pollfd){.fd = ends[0], .events = POLLIN}, 1, &(struct timespec){0}, nullptr);
}

static int by_epoll(void) { return epoll_wait(events, &(struct epoll_event){0}, 1, 0); }

static atomic_int may_write, has_written;

static void* write_when_told(void* unused) {
    while (!may_write) sched_yield();
    has_written = (int)write(ends[1], "x", 1);
    return unused;
}

static void spin(int (*look)(void)) {
    char byte = 0;
    int before = 0;
    for (long i = 0; i < polls; i++) before += look();
    long written = write(ends[1], "x", 1);
    int after = look();
    SAY("%d before its write of %ld, %d after it; read %zd\n", before, written, after, read(ends[0], &byte, 1));

    pthread_t writer;
    may_write = has_written = 0;
    pthread_create(&writer, nullptr, write_when_told, nullptr);
    for (int i = 0; !has_written; i++) look(), may_write = i > 30;
    after = look();
    pthread_join(writer, nullptr);
    SAY("%d after a thread's write; read %zd\n", after, read(ends[0], &byte, 1));

    pid_t child = fork();
    if (child == 0) _exit(write(ends[1], "x", 1) != 1);
    while (look() <= 0) continue;
    guest_wait_for("the writer", child);
    TRY(read(ends[0], &byte, 1));
}

int main(int count, char** words) {
    if (count > 1) polls = strtol(words[1], nullptr, 10);
    TRY(pipe(ends));
    events = epoll_create1(0);
    TRY(epoll_ctl(events, EPOLL_CTL_ADD, ends[0], &(struct epoll_event){.events = EPOLLIN}));
    spin(by_poll), spin(by_ppoll), spin(by_epoll);

    struct pollfd entry = {.fd = ends[1], .events = POLLIN};
    for (long i = 0; i < polls; i++) poll(&entry, 1, 0);
    entry.events = POLLOUT;
    TRY(poll(&entry, 1, 0));
    for (long i = 0; i < polls; i++) by_poll();
    close(ends[1]);
    TRY(by_poll());
}

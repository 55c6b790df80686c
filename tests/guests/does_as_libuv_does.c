// Has libuv's names, and asks for an io_uring as that does. With one or without, its loop hears of a pipe.
// With an argument it only counts the rings that three loops get.
#include "guest.h"
#include <linux/io_uring.h>
#include <sys/epoll.h>

void uv_print_all_handles(void) {}
void uv_replace_allocator(void) {}

__attribute__((noinline)) static long ask_for_ring(void) {
    struct io_uring_params wishes = {0};
    long ring = syscall(SYS_io_uring_setup, 256, &wishes);
    return ring < 0 ? -1 : ring;
}

int main(int argc, char **argv) {
    if (argc > 1 && argv[1]) return SAY("%d rings\n", (ask_for_ring() >= 0) + (ask_for_ring() >= 0) + (ask_for_ring() >= 0)) < 0;
    struct epoll_event event = {.events = EPOLLIN};
    int loop = epoll_create1(EPOLL_CLOEXEC), ends[2];
    long ring = ask_for_ring();
    IS(ring >= 0 || errno == ENOSYS || errno == EPERM);
    TRY(pipe(ends));
    TRY(epoll_ctl(loop, EPOLL_CTL_ADD, ends[0], &event));
    TRY(write(ends[1], "x", 1));
    TRY(epoll_wait(loop, &event, 1, -1));
    return 0;
}

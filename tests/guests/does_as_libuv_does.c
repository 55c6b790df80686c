// Has libuv's names, and asks for an io_uring as that does. With one or without, its loop hears of a pipe.
#include "guest.h"
#include <linux/io_uring.h>
#include <sys/epoll.h>

void uv_print_all_handles(void) {}
void uv_replace_allocator(void) {}

int main(void) {
    struct io_uring_params wishes = {0};
    struct epoll_event event = {.events = EPOLLIN};
    int loop = epoll_create1(EPOLL_CLOEXEC), ends[2];
    long ring = syscall(SYS_io_uring_setup, 256, &wishes);
    IS(ring >= 0 || errno == ENOSYS || errno == EPERM);
    TRY(pipe(ends));
    TRY(epoll_ctl(loop, EPOLL_CTL_ADD, ends[0], &event));
    TRY(write(ends[1], "x", 1));
    TRY(epoll_wait(loop, &event, 1, -1));
    return 0;
}

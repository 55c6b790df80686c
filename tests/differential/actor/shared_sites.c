// The actor's writes take turns at the call sites of all C libraries that the island knows.
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../../guests/call_shapes.h"
#include "actor.h"

ssize_t write(int fd, const void* data, size_t bytes) {
    static _Atomic unsigned calls;
    if (uses_only_libc) return syscall(SYS_write, fd, data, bytes);
    long result = call_shapes[calls++ / 32 % CALL_SHAPES].function(fd, (long)data, (long)bytes, 0, 0, 0, SYS_write);
    if (result >= 0) return result;
    errno = (int)-result;
    return -1;
}

// A library with system call instructions of its own, which a node rewrites when they are hot. Its code is one page.
#include <sys/syscall.h>

#include "../../guests/call_shapes.h"

long fetch(long shape, long fd, char* record, long bytes) {
    return call_shapes[shape % CALL_SHAPES].function(fd, (long)record, bytes, 0, 0, 0, SYS_read);
}

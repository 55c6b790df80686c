// A file mapped shared keeps it from going straight from node to node; it has reserved much of its address space, too, as Java does,
// and makes a call in the end that only home can make.
#include "guest.h"
#include <sys/shm.h>

int main(void) {
    int fd = open("shared.file", O_RDWR | O_CREAT | O_TRUNC, 0600);
    TRY(ftruncate(fd, 4096));
    volatile char *file = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    WORKS(mmap(NULL, (size_t)500 << 30, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0));
    for (int i = 0; i < 60; i++) {
        file[i] = (char)i;
        guest_sleep_ms(10);
    }
    WORKS(shmat(guest_segment_only_for_home(), NULL, 0));
    SAY("%d\n", file[59]);
    unlink("shared.file");
    return 0;
}

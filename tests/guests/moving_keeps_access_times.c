// Only mmap itself counts as an access to a mapped file. Touching its pages later does not, and neither does a move.
#include "guest.h"

#include <sys/ipc.h>
#include <sys/shm.h>

static const struct timespec kLongAgo[] = {{1000000, 0}, {1000000, 0}};

static const char* map_and_make_old(const char* name, off_t bytes) {
    int fd = open(name, O_WRONLY | O_CREAT, 0644);
    TRY(pwrite(fd, "x", 1, bytes - 1));
    close(fd);
    fd = open(name, O_RDONLY);
    const char* content = mmap(NULL, bytes, PROT_READ, MAP_PRIVATE, fd, 0);
    close(fd);
    TRY(utimensat(AT_FDCWD, name, kLongAgo, 0));
    return content + bytes - 1;
}

static int is_still_old(const char* name) {
    struct stat attributes;
    return stat(name, &attributes) == 0 && attributes.st_atime == kLongAgo[0].tv_sec;
}

int main(void) {
    const char* small = map_and_make_old("small", 100);
    const char* big = map_and_make_old("big", 130L << 20);  // A node fetches this one only where it is touched.
    SAY("%c %c\n", *small, *big);
    IS(is_still_old("small"));
    IS(is_still_old("big"));

    int segment = guest_segment_only_for_home();
    void* attached = shmat(segment, nullptr, 0);  // This brings a guest home.
    shmctl(segment, IPC_RMID, nullptr);
    TRY(shmdt(attached));
    for (int i = 0; i < 10; i++) guest_sleep_ms(10);  // In the moving modes it leaves again meanwhile.
    SAY("%c %c\n", *small, *big);
    IS(is_still_old("small"));
    IS(is_still_old("big"));
    return unlink("big");
}

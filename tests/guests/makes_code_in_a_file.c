// Code in a file that is mapped twice, to be written and to be executed, as JITs do where no page may be both.
#include "guest.h"

enum { kPage = 4096 };

static void try_with(const char *what, int fd) {
    ftruncate(fd, kPage);
    unsigned char *written = mmap(NULL, kPage, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    int (*function)(void) = (int (*)(void))mmap(NULL, kPage, PROT_READ | PROT_EXEC, MAP_SHARED, fd, 0);
    written[0] = 0xb8, written[5] = 0xc3;                          // mov $value, %eax; ret
    int wrong = 0;
    for (int value = 0, in_file; value < 1000; value++) {
        if (value % 2) pwrite(fd, &value, sizeof value, 1);
        else memcpy(written + 1, &value, sizeof value);
        wrong += function() != value;
        wrong += pread(fd, &in_file, sizeof in_file, 1) != sizeof in_file || in_file != value;
    }
    pid_t child = fork();
    if (child == 0) written[1] = 7, written[2] = 0, _exit(function());
    guest_wait_for("child", child);
    SAY("%s: %d wrong, then %d\n", what, wrong, function());
}

int main(void) {
    try_with("memfd", memfd_create("code", 0));
    try_with("file", open("code", O_RDWR | O_CREAT | O_TRUNC, 0600));
    return 0;
}

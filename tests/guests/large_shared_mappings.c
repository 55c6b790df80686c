// Stores to a large shared file are seen by a child, by read, and in the file that is left.
#include "guest.h"

enum { bytes = (3 << 20) + 123 };

static unsigned sum_of(const unsigned char* memory) {
    unsigned sum = 0;
    for (size_t i = 0; i < bytes; i++) sum = sum * 31 + memory[i];
    return sum;
}

static void store_with_child(unsigned char* memory) {
    SAY("at first: %x\n", sum_of(memory));
    pid_t child = fork();
    for (size_t i = child ? 0 : 1; i < bytes; i += i < 100000 ? 2 : 5000) memory[i] += i % 199;
    if (child == 0) _exit(0);
    guest_wait_for("the child", child);
    memory[bytes - 1] = 7;
    SAY("afterwards: %x\n", sum_of(memory));
}

int main(void) {
    static unsigned char copy[bytes];
    int fd = open("file", O_RDWR | O_CREAT, 0600);
    TRY(ftruncate(fd, bytes));
    TRY(pwrite(fd, "text", 4, 2 << 20));
    unsigned char* memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    store_with_child(memory);
    IS(pread(fd, copy, bytes, 0) == bytes && memcmp(copy, memory, bytes) == 0);
    memory[5]++;
    munmap(memory, bytes), close(fd);
    fd = open("file", O_RDONLY);
    SAY("read-only: %x\n", sum_of(mmap(NULL, bytes, PROT_READ, MAP_SHARED, fd, 0)));
}

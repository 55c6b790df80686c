// Code with a system call of its own is unmapped, and data takes its place. No move may change that data.
#include "guest.h"

// mov %rdi, %rax; mov %rsi, %rdi; mov %rdx, %rsi; mov %rcx, %rdx; syscall; cmp $-4096, %rax; ret
static const unsigned char kCode[] = {0x48, 0x89, 0xf8, 0x48, 0x89, 0xf7, 0x48, 0x89, 0xd6, 0x48, 0x89,
                                      0xca, 0x0f, 0x05, 0x48, 0x3d, 0x00, 0xf0, 0xff, 0xff, 0xc3};
enum { kPage = 4096, kOffset = 256 };

int main(void) {
    // The worker reads the pages around a site too.
    unsigned char* pages = mmap(NULL, 3L * kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    unsigned char* page = pages + kPage;
    for (size_t i = 0; i < sizeof kCode; i++) page[kOffset + i] = kCode[i];
    TRY(mprotect(page, kPage, PROT_READ | PROT_EXEC));
    union {
        unsigned char* bytes;
        long (*call)(long, long, char*, long);
    } code = {page + kOffset};
    char record[16];
    long records = 0;
    for (int file = open("/bin/sh", O_RDONLY); code.call(SYS_read, file, record, sizeof record) > 0;) records++;
    IS(records > 1000);
    IS(mmap(page, kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == page);
    for (int i = 0; i < kPage; i++) page[i] = 'x';
    syscall(SYS_vmsplice, -1, 0, 0, 0);  // Only home makes this call.
    int changed = 0;
    for (int i = 0; i < kPage; i++) changed += page[i] != 'x';
    SAY("changed bytes: %d\n", changed);
    return 0;
}

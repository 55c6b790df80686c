// -1 is no system call, not even one that doesn't exist: the kernel restarts nothing that began with it.
#include "guest.h"

int main(void) {
    TRY(syscall(-1L));
    TRY(syscall(-1L, 1, 2, 3));
    TRY(syscall(1008L, 0, 0, 0));                // no kernel's: Julia asks so whether rr records it
    return 0;
}

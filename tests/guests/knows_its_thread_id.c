// The C library keeps a thread's id in memory, where the kernel clears it when the thread dies.
#include "guest.h"

int main(void) {
    clockid_t clock = 0;
    TRY(mkdir("effect", 0700));
    IS(pthread_getcpuclockid(pthread_self(), &clock) == 0);
    return 0;
}

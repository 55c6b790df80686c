// It computes where it begins, comes home, and exits with 0 if its CPU clock shows that work. It is a program of its
// own because it must name no other way to ask for usage, and must not read that clock on a node.
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Each step depends on the previous one and takes at least four cycles, so no CPU below 8 GHz is done sooner.
enum { kSteps = 60000000, kLeastMs = 30 };

int main(void) {
    unsigned long value = 3;
    for (int i = 0; i < kSteps; i++) {
        value = value * value + 1;
        __asm__ volatile("" : "+r"(value));
    }
    syscall(SYS_io_uring_setup, 0, NULL);  // Only home can make this call.
    struct timespec used;
    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) < 0) return 2;
    return used.tv_sec * 1000 + used.tv_nsec / 1000000 < kLeastMs;
}

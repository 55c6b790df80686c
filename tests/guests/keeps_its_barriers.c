// Registers for two kinds of membarrier, as .NET does for one, and uses them long after: wherever it is by then, it may, and not the third.
#include "guest.h"
#include <linux/membarrier.h>

static int may(int barrier) { return syscall(SYS_membarrier, barrier, 0, 0) == 0; }
static int kinds(void) {
    return may(MEMBARRIER_CMD_PRIVATE_EXPEDITED) + 2 * may(MEMBARRIER_CMD_PRIVATE_EXPEDITED_SYNC_CORE) +
           4 * may(MEMBARRIER_CMD_PRIVATE_EXPEDITED_RSEQ);
}
static void keep_at_it(void) {
    int first = kinds(), others = 0;
    for (int i = 0; i < 40; i++) guest_sleep_ms(10), others += kinds() != first;
    SAY("%d, and %d times otherwise\n", first, others);
}

int main(void) {
    TRY(syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0));
    keep_at_it();
    TRY(syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED_SYNC_CORE, 0, 0));
    pid_t child = fork();
    if (child == 0) keep_at_it(), _exit(0);
    guest_wait_for("its child", child);
    return 0;
}

// A guest comes home for its core file, even if its registers point to no user memory.
#include "guest.h"
// The feature macro of guest.h has to come first.
#include <sys/resource.h>

static void jump_to(uintptr_t address) { __asm__ volatile("jmp *%0" : : "r"(address)); }
static void use_as_stack(uintptr_t address) { __asm__ volatile("mov %0, %%rsp; push %0" : : "r"(address)); }

static void crash(const char* what, void (*how)(uintptr_t), uintptr_t address) {
    pid_t child = fork();
    if (child == 0) how(address);
    guest_wait_for(what, child);
    char name[32];
    snprintf(name, sizeof name, "core.%d", child);  // NOLINT(clang-analyzer-security.insecureAPI.*)
    unlink(name);
    unlink("core");
}

int main(void) {
    struct rlimit limit;
    getrlimit(RLIMIT_CORE, &limit);
    limit.rlim_cur = limit.rlim_max < 1 << 20 ? limit.rlim_max : 1 << 20;
    setrlimit(RLIMIT_CORE, &limit);
    crash("a jump to null", jump_to, 0);
    crash("a jump into the kernel", jump_to, 0xffff800000000000);
    crash("a jump into the vsyscall page", jump_to, 0xffffffffff600001);
    crash("a stack at null", use_as_stack, 8);
    crash("a stack at no canonical address", use_as_stack, 0x4141414141414141);
}

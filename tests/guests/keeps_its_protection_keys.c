// Protection keys, which memory has them, and what a thread may do with each stay as they are.
#include "guest.h"
#include <setjmp.h>

enum { kPage = 4096 };
static sigjmp_buf back;
static void on_fault(int signal, siginfo_t *info, void *context) {
    (void)signal, (void)context;
    siglongjmp(back, info->si_code == SEGV_PKUERR ? (int)info->si_pkey : -1);
}

// 0: none does.
static int key_that_forbids_reading(volatile char *page) {
    int key = sigsetjmp(back, 1);
    return key ? key : *page & 0;
}

static char *page(int protection) { return mmap(NULL, kPage, protection, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0); }

int main(void) {
    int gap = pkey_alloc(0, 0);
    if (gap < 0) return 77;                                        // skipped
    sigaction(SIGSEGV, &(struct sigaction){.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO}, NULL);
    int open = pkey_alloc(0, 0), shut = pkey_alloc(0, PKEY_DISABLE_ACCESS), unused = pkey_alloc(0, 0), wrong = 0;
    char *used = page(PROT_READ | PROT_WRITE), *secret = page(PROT_READ | PROT_WRITE), *code = page(PROT_EXEC);
    *secret = 42;
    pkey_mprotect(used, kPage, PROT_READ | PROT_WRITE, open), pkey_mprotect(secret, kPage, PROT_READ, shut), pkey_free(gap);
    int kernels = key_that_forbids_reading(code);
    for (int round = 0; round < 300; round++) {
        pkey_set(open, 0);                                         // a handler that is left by a jump leaves all shut
        usleep(1000);
        wrong += pkey_get(open) != 0 || key_that_forbids_reading(used) != 0 || pkey_get(shut) != PKEY_DISABLE_ACCESS;
        wrong += key_that_forbids_reading(secret) != shut || key_that_forbids_reading(code) != kernels;
        wrong += pkey_mprotect(used, kPage, PROT_READ, unused) != 0 || pkey_mprotect(used, kPage, PROT_READ, open) != 0;
        int first = pkey_alloc(0, 0), next = pkey_alloc(0, 0);
        wrong += first != gap || next != kernels + 1;
        pkey_free(first), pkey_free(next);
    }
    pkey_set(shut, 0);
    SAY("%d wrong; keys %d %d %d %d %d; secret %d\n", wrong, gap, open, shut, unused, kernels, *secret);
    return 0;
}

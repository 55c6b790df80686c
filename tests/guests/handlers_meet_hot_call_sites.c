// What a handler sees of a call site that has been used many times: bad pointers, a stack to unwind, and a way back.
#define _GNU_SOURCE
#include <execinfo.h>

#include "guest.h"

static int depth, faults;

static void on_fault(int signal) { faults += signal != 0; }

static void unwinds(int signal) {
    void* frames[16];
    depth = signal ? backtrace(frames, 16) : 0;
}

static int is_blocked(int signal) {
    sigset_t now;
    sigprocmask(SIG_BLOCK, nullptr, &now);
    return sigismember(&now, signal);
}

int main(void) {
    char* nowhere = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    sigset_t traps;
    sigemptyset(&traps), sigaddset(&traps, SIGSEGV), sigaddset(&traps, SIGTRAP);
    signal(SIGSEGV, on_fault), signal(SIGTRAP, on_fault), signal(SIGPIPE, unwinds);
    unwinds(1);  // This loads the unwinder.
    sigprocmask(SIG_BLOCK, &traps, nullptr);

    int log = open("log", O_WRONLY | O_CREAT | O_TRUNC, 0600), refused = 0;
    for (int i = 0; i < 400; i++) {
        int is_bad = i % 50 == 49;
        refused += write(log, is_bad ? nowhere : "x", 1) < 0 && errno == EFAULT;
    }
    SAY("%d refused, %ld written\n", refused, (long)lseek(log, 0, SEEK_CUR));

    int ends[2];
    TRY(pipe(ends));
    close(ends[0]);
    depth = 0;
    TRY(write(ends[1], "x", 1));
    IS(depth >= 5);

    IS(is_blocked(SIGSEGV) && is_blocked(SIGTRAP));
    sigprocmask(SIG_UNBLOCK, &traps, nullptr);
    raise(SIGSEGV), raise(SIGTRAP);
    SAY("%d handled\n", faults);
    return 0;
}

// Answers each letter of its input with a line.
//   n  the greatest CPU number that it sees by any call, and on how many CPUs it has really run
//   h  comes home, and says whether the C library's restartable sequence is registered
//   l  loads the library that the argument names
//   c  CPUID's bit for AVX2, with SIGSEGV handled and blocked; C: the same with the stand-in for a CPU that cannot
//   fault
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sched.h>
#include <sys/rseq.h>
#include <x86intrin.h>

#include "guest.h"

static unsigned greatest, real_cpus;

static void* look(void* unused) {
    unsigned by_vdso = 0, by_call = 0, real = 0;
    for (time_t end = time(nullptr) + 3; time(nullptr) < end && __builtin_popcount(real_cpus) < 2;) {
        getcpu(&by_vdso, nullptr);
        syscall(SYS_getcpu, &by_call, NULL, NULL);
        __rdtscp(&real);
        __atomic_or_fetch(&greatest, by_vdso | by_call | (unsigned)sched_getcpu(), __ATOMIC_RELAXED);
        __atomic_or_fetch(&real_cpus, 1u << (real & 31), __ATOMIC_RELAXED);
    }
    return unused;
}

static void tell_numbers(void) {
    pthread_t threads[3];
    greatest = real_cpus = 0;
    for (int i = 0; i < 3; i++) pthread_create(&threads[i], nullptr, look, nullptr);
    look(NULL);
    for (int i = 0; i < 3; i++) pthread_join(threads[i], nullptr);
    SAY("sees %u, ran on %s\n", greatest, __builtin_popcount(real_cpus) > 1 ? "several" : "one");
}

static void on_fault(int number) { _exit(number); }

static void tell_avx2(int stands_in) {
    unsigned a = 7, b = 0, c = 0, d = 0;
    sigset_t faults, mask;
    struct sigaction action;
    sigemptyset(&faults);
    sigaddset(&faults, SIGSEGV);
    signal(SIGSEGV, on_fault);
    sigprocmask(SIG_BLOCK, &faults, nullptr);
    if (stands_in)  // NOLINT(bugprone-branch-clone): the instructions differ.
        __asm__ volatile(".byte 0xf4, 0xa2" : "+a"(a), "=b"(b), "+c"(c), "=d"(d));
    else
        __asm__ volatile("cpuid" : "+a"(a), "=b"(b), "+c"(c), "=d"(d));
    sigprocmask(SIG_UNBLOCK, &faults, &mask);
    sigaction(SIGSEGV, nullptr, &action);
    SAY("avx2 %u, blocked %d, handled %d\n", b >> 5 & 1, sigismember(&mask, SIGSEGV), action.sa_handler == on_fault);
}

int main(int argc, char** argv) {
    for (char letter; read(0, &letter, 1) == 1;) {
        if (letter == 'n') tell_numbers();
        if (letter == 'c' || letter == 'C') tell_avx2(letter == 'C');
        if (letter == 'l') SAY("loaded %d\n", argc > 1 && dlopen(argv[1], RTLD_NOW));
        if (letter != 'h') continue;
        syscall(SYS_arch_prctl, 0x1012, 1);
        volatile struct rseq* area = (void*)((char*)__builtin_thread_pointer() + __rseq_offset);
        SAY("registered %d\n", (int)area->cpu_id >= 0);
    }
}

// Operations on what the kernel keeps for a process. The comment above each gives its words.
#define _GNU_SOURCE
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "actor.h"

enum { kPageBytes = 4096, kMebibyte = 1 << 20, kSparseMebibytes = 128 };

static unsigned char* sparse;
static bool is_written[kSparseMebibytes];

// MEBIBYTE VALUE. It stores one byte in a large shared mapping.
static long do_sparse_write(char** w) {
    if (!sparse)
        sparse = mmap(nullptr, kSparseMebibytes * kMebibyte, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (sparse == MAP_FAILED) return -1;
    const long index = number(w[0]) % kSparseMebibytes;
    is_written[index] = true;
    return sparse[index * kMebibyte] = (unsigned char)number(w[1]);
}

// It reads only the written pages, so that the others have no reason to exist.
static long do_sparse_sum(char**) {
    static unsigned char is_resident[kSparseMebibytes * (kMebibyte / kPageBytes)];
    if (!sparse || mincore(sparse, kSparseMebibytes * kMebibyte, is_resident) < 0) return 0;
    size_t resident = 0;
    for (size_t i = 0; i < sizeof is_resident; i++) resident += is_resident[i] & 1;
    long sum = 0;
    for (long i = 0; i < kSparseMebibytes; i++) sum += is_written[i] ? (i + 1) * sparse[i * kMebibyte] : 0;
    return say("%ld in a %s mapping", sum, resident < sizeof is_resident / 4 ? "sparse" : "filled");
}

// 0 or 1
static long do_lock_new_pages(char** w) { return number(w[0]) ? mlockall(MCL_FUTURE) : munlockall(); }

static long do_locks_new_pages(char**) {
    void* page = mmap(nullptr, kPageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED) return -1;
    const bool is_locked = madvise(page, kPageBytes, MADV_DONTNEED) < 0;
    return munmap(page, kPageBytes) < 0 ? -1 : is_locked;
}

// SECONDS, or -1 for none. It sets the soft limit, and gives the former one.
static long do_cpu_limit(char** w) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_CPU, &limit) < 0) return -1;
    const rlim_t former = limit.rlim_cur;
    limit.rlim_cur = (rlim_t)number(w[0]);
    return setrlimit(RLIMIT_CPU, &limit) < 0 ? -1 : say("%lu", former);
}

static long do_is_on_own_cpu(char**) {
    cpu_set_t allowed;
    if (sched_getaffinity(0, sizeof allowed, &allowed) < 0) return -1;
    const int cpu = sched_getcpu();
    return cpu >= 0 && CPU_ISSET(cpu, &allowed);
}

static void outlive_term(int) {
    sigset_t pending;
    kill(getpid(), SIGTERM);
    sigpending(&pending);
    _exit(sigismember(&pending, SIGTERM));
}

// A handler whose mask holds SIGTERM sends that signal and ends the process. So only a child should make this.
static long do_masked_term(char**) {
    struct sigaction action = {.sa_handler = outlive_term, .sa_flags = SA_RESETHAND};
    sigfillset(&action.sa_mask);
    return sigaction(SIGVTALRM, &action, nullptr) < 0 ? -1 : raise(SIGVTALRM);
}

const Operation kernel_state_operations[] = {
    {"sparse-write", do_sparse_write},     {"sparse-sum", do_sparse_sum},
    {"lock-new-pages", do_lock_new_pages}, {"locks-new-pages", do_locks_new_pages},
    {"cpu-limit", do_cpu_limit},           {"is-on-own-cpu", do_is_on_own_cpu},
    {"masked-term", do_masked_term},       {nullptr, nullptr}};

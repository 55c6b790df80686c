// What the parts of the library of --wide share (docs/internals/wide.md). After its constructor, no function may enter
// the dynamic loader or take a lock that the program can hold.
#pragma once
#define _GNU_SOURCE
#include <pthread.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>

#define EXPORTED __attribute__((visibility("default")))
#define CALLER __builtin_return_address(0)
#define PER_THREAD __attribute__((tls_model("initial-exec"))) _Thread_local

struct wide_settings {
    unsigned cpus, pinnable_cpus, audience;
    cpu_set_t own;    // The real affinity at the exec.
    cpu_set_t shown;  // The same, with the lowest other numbers added until there are `cpus`.
};
extern struct wide_settings settings;

struct range {
    uintptr_t start, end;
};
static inline bool is_within(struct range range, const void* address) {
    return range.start <= (uintptr_t)address && (uintptr_t)address < range.end;
}

// The functions are those that this library stands in front of. All but sysconf may be NULL.
struct loaded_code {
    struct range program, python, octave;
    long (*sysconf)(int);
    int (*set_affinity)(pthread_t, size_t, const cpu_set_t*);
    int (*set_initial_affinity)(pthread_attr_t*, size_t, const cpu_set_t*);
    unsigned long (*octaves_nproc)(int);
};
const struct loaded_code* loaded_code(void);

// The rest of the text, or NULL if it has another beginning.
const char* after_prefix(const char* text, const char* prefix);
// Whether the code at this address is to see the cluster's CPUs.
bool is_shown_cluster(void* caller);
// These do nothing unless `caller` is Python's interpreter.
bool python_needs_real_count(void* caller);
void adapt_python_packages(void* caller);

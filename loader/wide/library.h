// What the parts of the library of --wide share (docs/internals/wide.md).
#pragma once
#define _GNU_SOURCE
#include <sched.h>
#include <stdbool.h>

#define EXPORTED __attribute__((visibility("default")))
#define CALLER __builtin_return_address(0)
#define PER_THREAD __attribute__((tls_model("initial-exec"))) _Thread_local

struct wide_settings {
    unsigned cpus, audience;
    cpu_set_t own;    // The real affinity at the exec.
    cpu_set_t shown;  // The same, with the lowest other numbers added until there are `cpus`.
};
extern struct wide_settings settings;

long real_sysconf(int name);

// Whether the code at this address is to see the cluster's CPUs.
bool is_shown_cluster(void* caller);
bool are_in_one_file(void* code, void* other_code);
// These do nothing unless `caller` is Python's interpreter.
bool python_needs_real_count(void* caller);
void adapt_python_packages(void* caller);
// The function that `caller` would have reached without this library, or NULL. `version` may be NULL.
void* hidden_function(const char* name, const char* version, void* caller);

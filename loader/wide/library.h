// What the parts of the library of --wide share (docs/tasks.md).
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

// glibc exports its sysconf under this name, too.
long real_sysconf(int name) __asm__("__sysconf");

// Whether the code at this address is to see the cluster's CPUs.
bool is_shown_cluster(void* caller);
// The function that `caller` would have reached without this library, or NULL. `version` may be NULL.
void* hidden_function(const char* name, const char* version, void* caller);

// Shows the cluster's CPUs to one program of a job with --wide (docs/tasks.md). Its supervisor has it preloaded.
//
// Only the program's own code gets that answer. The libraries that it loads size pools of threads, and get the real
// one.
#define _GNU_SOURCE
#include <errno.h>
#include <link.h>
#include <sched.h>
#include <stdbool.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "loader/wide/wide.h"

#define EXPORTED __attribute__((visibility("default")))

// glibc exports its sysconf under this name, too.
long real_sysconf(int name) __asm__("__sysconf");

static unsigned cluster_cpus;
static int own_cpus;

static int count_cpus(size_t bytes, const cpu_set_t* set) { return CPU_COUNT_S(bytes, set); }

static int read_affinity(pid_t pid, size_t bytes, cpu_set_t* set) {
    long written = syscall(SYS_sched_getaffinity, pid, bytes, set);
    if (written < 0) return -1;
    for (size_t i = (size_t)written; i < bytes; i++) ((char*)set)[i] = 0;
    return 0;
}

static char* value_of(char* variable, const char* name) {
    return strncmp(variable, name, strlen(name)) == 0 ? variable + strlen(name) : NULL;
}

// The program and its children see the environment as it was given.
__attribute__((constructor)) static void take_settings(void) {
    cpu_set_t set;
    if (read_affinity(0, sizeof set, &set) == 0) own_cpus = count_cpus(sizeof set, &set);
    char** kept = environ;
    for (char** each = environ; *each; each++) {
        const char* digits = value_of(*each, OMX_WIDE_VARIABLE);
        const char* libraries = value_of(*each, "LD_PRELOAD=");
        char* ours = libraries ? strrchr(libraries, ':') : NULL;
        if (ours) *ours = '\0';
        if (!digits && (!libraries || ours)) *kept++ = *each;
        for (; digits && *digits; digits++) cluster_cpus = cluster_cpus * 10 + (unsigned)(*digits - '0');
    }
    *kept = NULL;
}

// Ends the search with 1 if the address is the program's, and with 2 if it is a library's.
static int find_caller(struct dl_phdr_info* object, size_t size, void* address) {
    (void)size;
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr)* part = &object->dlpi_phdr[i];
        if (part->p_type == PT_LOAD && (ElfW(Addr))address - object->dlpi_addr - part->p_vaddr < part->p_memsz)
            return !object->dlpi_name[0] || strstr(object->dlpi_name, "/libpython") ? 1 : 2;
    }
    return 0;
}

static bool is_asked_by_program(void* caller) { return cluster_cpus && dl_iterate_phdr(find_caller, caller) == 1; }

EXPORTED long sysconf(int name) {
    bool counts_cpus = name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF;
    long real = real_sysconf(name);
    return counts_cpus && real < cluster_cpus && is_asked_by_program(__builtin_return_address(0)) ? cluster_cpus : real;
}

EXPORTED int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t* set) {
    if (read_affinity(pid, bytes, set) < 0) return -1;
    // A program that has chosen its CPUs meanwhile sees its choice.
    if ((pid != 0 && pid != getpid()) || count_cpus(bytes, set) != own_cpus) return 0;
    if (!is_asked_by_program(__builtin_return_address(0))) return 0;
    if (bytes * 8 < cluster_cpus) {
        errno = EINVAL;
        return -1;
    }
    for (size_t cpu = 0, count = (size_t)own_cpus; count < cluster_cpus; cpu++) {
        count += !CPU_ISSET_S(cpu, bytes, set);
        CPU_SET_S(cpu, bytes, set);
    }
    return 0;
}

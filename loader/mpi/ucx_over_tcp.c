// Keeps the UCX of an MPICH program that runs alone from using shared memory (docs/reference/mpi.md). Its supervisor
// has it preloaded. $UCX_TLS would override UCX's own files, and would pass on to ranks that the program starts.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "loader/mpi/ucx_over_tcp.h"

#define EXPORTED __attribute__((visibility("default")))
#define REAL(function) ((__typeof__(&(function)))find_for_caller(caller, #function))

// UCX's headers are not needed for so little. A status is one byte, and 0 means success.
typedef signed char UcxStatus;
UcxStatus ucp_config_modify(void* config, const char* name, const char* value);
void ucp_config_print(const void* config, FILE* stream, const char* title, int flags);
void ucp_get_version(unsigned* major, unsigned* minor, unsigned* release);

// Before glibc 2.34 a program may lack these. One that loads UCX has them.
#pragma weak dlopen
#pragma weak dlsym
#pragma weak dladdr

// Python loads UCX outside the global scope, and a package may have its own copy under another name.
static void* find_for_caller(const void* caller, const char* name) {
    void* found = dlsym(RTLD_NEXT, name);
    Dl_info object;
    if (found || !dladdr(caller, &object)) return found;
    return dlsym(dlopen(object.dli_fname, RTLD_LAZY | RTLD_NOLOAD), name);
}

// The program and its children see $LD_PRELOAD as it was given.
__attribute__((constructor)) static void leave_environment(void) {
    static const char kVariable[] = "LD_PRELOAD=";
    char** entry = environ;
    while (*entry && strncmp(*entry, kVariable, strlen(kVariable)) != 0) entry++;
    if (!*entry) return;
    char *list = *entry + strlen(kVariable), *start = strstr(list, "/" OMX_UCX_LIBRARY_NAME);
    if (!start) return;
    const char* rest = strchrnul(start, ':');
    while (start > list && *start != ':') start--;
    if (*start != ':' && !*rest) {
        for (; *entry; entry++) entry[0] = entry[1];
        return;
    }
    if (*start != ':') rest++;
    memmove(start, rest, strlen(rest) + 1);
}

// This shows the settings from UCX's files as well as those from the environment.
static bool has_default_transports(const void* caller, const void* config) {
    enum { kPrintValues = 1 };
    char* text = nullptr;
    size_t bytes = 0;
    FILE* stream = open_memstream(&text, &bytes);
    if (!stream) return false;
    REAL(ucp_config_print)(config, stream, "", kPrintValues);
    bool is_default = fclose(stream) == 0 && strstr(text, "UCX_TLS=all\n") && strstr(text, "UCX_NET_DEVICES=all\n");
    free(text);
    return is_default && !getenv("UCX_TLS");
}

static bool can_use_tcp(const void* caller) {
    unsigned major = 0, minor = 0, release = 0;
    REAL(ucp_get_version)(&major, &minor, &release);
    return (major > 1 || minor >= 12) && access("/sys/class/net/lo", F_OK) == 0;
}

static bool is_in_mpi(const void* address) {
    Dl_info object;
    return dladdr(address, &object) && strstr(object.dli_fname, "/libmpi");
}

EXPORTED UcxStatus ucp_config_read(const char* prefix, const char* file, void** config) {
    const void* caller = __builtin_return_address(0);
    UcxStatus status = REAL(ucp_config_read)(prefix, file, config);
    if (status == 0 && is_in_mpi(caller) && has_default_transports(caller, *config) && can_use_tcp(caller))
        REAL(ucp_config_modify)(*config, "TLS", "^sm");
    return status;
}

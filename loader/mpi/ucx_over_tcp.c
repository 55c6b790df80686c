// Keeps MPICH's UCX from using shared memory (docs/reference/mpi.md). Its supervisor has it preloaded.
//
// Setting $UCX_TLS would not do, because MPI_Finalize can then hang. Over TCP a rank needs an answer from each peer to
// disconnect, and a peer that is done already waits in the launcher's barrier, where it answers nothing.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <net/if.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "loader/mpi/ucx_over_tcp.h"

#define EXPORTED __attribute__((visibility("default")))
#define REAL(function) ((__typeof__(&(function)))find_in_ucx(#function))

// UCX's headers are not needed for so little. A status is one byte, and 0 means success.
typedef signed char UcxStatus;
UcxStatus ucp_config_modify(void* config, const char* name, const char* value);
void ucp_config_print(const void* config, FILE* stream, const char* title, int flags);
void ucp_get_version(unsigned* major, unsigned* minor, unsigned* release);
unsigned ucp_worker_progress(void* worker);
// glibc exports its read under this name, too.
ssize_t libc_read(int fd, void* buffer, size_t bytes) __asm__("__read");

enum { kMostWorkers = 64 };
static void* _Atomic workers[kMostWorkers];
static _Atomic pthread_t finalizing_thread;
static int launcher_fd = -1;
static __typeof__(&libc_read) next_read = libc_read;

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

static const void* _Atomic user_of_ucx;

static void* find_in_ucx(const char* name) { return find_for_caller(user_of_ucx, name); }

// The program and its children see $LD_PRELOAD as it was given.
static void leave_environment(void) {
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

__attribute__((constructor)) static void begin(void) {
    leave_environment();
    if (dlsym) next_read = (__typeof__(next_read))dlsym(RTLD_NEXT, "read");
    const char* digits = getenv("PMI_FD");
    if (digits) launcher_fd = 0;
    for (; digits && *digits; digits++) launcher_fd = launcher_fd * 10 + (*digits - '0');
}

// This shows the settings from UCX's files as well as those from the environment.
static bool has_default_transports(const void* config) {
    enum { kPrintValues = 1 };
    char* text = NULL;
    size_t bytes = 0;
    FILE* stream = open_memstream(&text, &bytes);
    if (!stream) return false;
    REAL(ucp_config_print)(config, stream, "", kPrintValues);
    bool is_default = fclose(stream) == 0 && strstr(text, "UCX_TLS=all\n") && strstr(text, "UCX_NET_DEVICES=all\n");
    free(text);
    return is_default && !getenv("UCX_TLS");
}

static bool is_loopback_up(void) {
    struct ifreq request = {.ifr_name = "lo"};
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return false;
    bool is_up = ioctl(fd, SIOCGIFFLAGS, &request) == 0 && (request.ifr_flags & IFF_UP);
    close(fd);
    return is_up;
}

static bool can_use_loopback(void) {
    unsigned major = 0, minor = 0, release = 0;
    REAL(ucp_get_version)(&major, &minor, &release);
    return (major > 1 || minor >= 12) && access("/sys/class/net/lo", F_OK) == 0 &&
           (launcher_fd < 0 || is_loopback_up());
}

static bool is_in_mpi(const void* address) {
    Dl_info object;
    return dladdr(address, &object) && strstr(object.dli_fname, "/libmpi");
}

EXPORTED UcxStatus ucp_config_read(const char* prefix, const char* file, void** config) {
    const void* caller = __builtin_return_address(0);
    if (!user_of_ucx) user_of_ucx = caller;
    UcxStatus status = REAL(ucp_config_read)(prefix, file, config);
    if (status != 0 || !is_in_mpi(caller) || !has_default_transports(*config) || !can_use_loopback()) return status;
    REAL(ucp_config_modify)(*config, "TLS", "^sm");
    // All sockets are home's. A program without a launcher has no peers, and may have no network at all.
    if (launcher_fd >= 0) REAL(ucp_config_modify)(*config, "NET_DEVICES", "lo");
    return status;
}

static void replace_worker(const void* former, void* next) {
    for (int i = 0; i < kMostWorkers; i++) {
        if (workers[i] != former) continue;
        workers[i] = next;
        return;
    }
}

EXPORTED UcxStatus ucp_worker_create(void* context, const void* parameters, void** worker) {
    UcxStatus status = REAL(ucp_worker_create)(context, parameters, worker);
    if (status == 0 && is_in_mpi(__builtin_return_address(0))) replace_worker(NULL, *worker);
    return status;
}

EXPORTED void ucp_worker_destroy(void* worker) {
    replace_worker(worker, NULL);
    REAL(ucp_worker_destroy)(worker);
}

EXPORTED void* ucp_disconnect_nb(void* endpoint) {
    finalizing_thread = pthread_self();
    return REAL(ucp_disconnect_nb)(endpoint);
}

static void serve_peers_until_readable(int fd) {
    enum { kPauseMs = 5 };
    for (int ready = 0; ready == 0 || (ready < 0 && errno == EINTR);) {
        unsigned events = 0;
        for (int i = 0; i < kMostWorkers; i++)
            if (workers[i]) events += REAL(ucp_worker_progress)(workers[i]);
        ready = poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, events ? 0 : kPauseMs);
    }
}

EXPORTED ssize_t read(int fd, void* buf, size_t nbytes) {
    if (fd >= 0 && fd == launcher_fd && finalizing_thread == pthread_self()) serve_peers_until_readable(fd);
    return next_read(fd, buf, nbytes);
}

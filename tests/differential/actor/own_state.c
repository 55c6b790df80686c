// Operations on what only the process itself can see. The comment above each gives its words.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "actor.h"

// MASK. It gives the former one.
static long do_umask(char** w) { return umask(number(w[0])); }
// PATH
static long do_enter(char** w) { return chdir(w[0]); }
// SLOT VALUE
static long do_eventfd(char** w) { return slots[number(w[0]) % kSlots] = eventfd(number(w[1]), 0); }

// COUNT. It sets the soft limit of descriptors, and gives the former one.
static long do_file_limit(char** w) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) < 0) return -1;
    const long former = (long)limit.rlim_cur;
    limit.rlim_cur = (rlim_t)number(w[0]);
    return setrlimit(RLIMIT_NOFILE, &limit) < 0 ? -1 : former;
}

// PATH. It creates, writes, renames and removes a file, and fails if either name is taken.
static long do_scratch(char** w) {
    char other[PATH_MAX];
    snprintf(other, sizeof other, "%s~", w[0]);
    const int fd = open(w[0], O_WRONLY | O_CREAT | O_EXCL, 0600);
    if (fd < 0 || close_after(fd, write(fd, &repetition, sizeof repetition)) < 0) return -1;
    return renameat2(AT_FDCWD, w[0], AT_FDCWD, other, RENAME_NOREPLACE) < 0 ? -1 : unlink(other);
}

const Operation own_state_operations[] = {{"umask", do_umask},     {"enter", do_enter},
                                          {"eventfd", do_eventfd}, {"file-limit", do_file_limit},
                                          {"scratch", do_scratch}, {nullptr, nullptr}};

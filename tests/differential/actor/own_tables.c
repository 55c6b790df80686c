// Operations on what threads usually share, apart from memory. The comment above each gives its words.
#define _GNU_SOURCE
#include <limits.h>
#include <sched.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "actor.h"

// directory|descriptors
static long do_unshare(char** w) { return unshare(strcmp(w[0], "directory") ? CLONE_FILES : CLONE_FS); }
// PATH
static long do_chdir(char** w) { return chdir(w[0]); }
// MASK
static long do_umask(char** w) { return umask(number(w[0])); }

// It gives the last name of the working directory, because the others differ from run to run.
static long do_getcwd(char** w) {
    (void)w;
    char path[PATH_MAX];
    return getcwd(path, sizeof path) ? say("%.80s", strrchr(path, '/')) : -1;
}

const Operation own_table_operations[] = {
    {"unshare", do_unshare}, {"chdir", do_chdir}, {"umask", do_umask}, {"getcwd", do_getcwd}, {nullptr, nullptr}};

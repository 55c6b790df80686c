// Operations on the process's CPU time. The comment above each gives its words.
#include <sys/resource.h>
#include <sys/times.h>
#include <time.h>

#include "actor.h"

_Atomic bool uses_only_libc;

// 1|0
static long do_only_libc(char** w) { return uses_only_libc = number(w[0]) != 0; }

// MILLISECONDS that the process has computed. Each way to ask that shows them sets a bit.
static long do_has_used(char** w) {
    struct rusage used;
    if (getrusage(RUSAGE_SELF, &used) < 0) return -1;
    long us = (used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1000000 + used.ru_utime.tv_usec + used.ru_stime.tv_usec;
    return (us / 1000 >= number(w[0])) + 2 * (clock() / (CLOCKS_PER_SEC / 1000) >= number(w[0]));
}

// MILLISECONDS that its children have computed. Each way to ask that shows them sets a bit.
static long do_children_used(char** w) {
    struct rusage used;
    struct tms ticks;
    if (getrusage(RUSAGE_CHILDREN, &used) < 0 || times(&ticks) == -1) return -1;
    long us = (used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1000000 + used.ru_utime.tv_usec + used.ru_stime.tv_usec;
    return (us / 1000 >= number(w[0])) + 2 * (ticks.tms_cutime + ticks.tms_cstime > 0);
}

const Operation usage_operations[] = {
    {"only-libc", do_only_libc}, {"has-used", do_has_used}, {"children-used", do_children_used}, {nullptr, nullptr}};

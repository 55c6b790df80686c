// Takes the supervisor's settings, and removes their traces. This runs before any other library is initialised, so it
// calls none that has state.
#include "loader/wide/library.h"

#include <elf.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "loader/stub/calls.h"
#include "loader/wide/wide.h"

struct wide_settings settings;

const char* after_prefix(const char* text, const char* prefix) {
    while (*prefix)
        if (*text++ != *prefix++) return nullptr;
    return text;
}

static unsigned take_number(const char** text) {
    unsigned number = 0;
    for (; **text >= '0' && **text <= '9'; ++*text) number = number * 10 + (unsigned)(**text - '0');
    if (**text) ++*text;
    return number;
}

// Returns the value of our variable, or NULL.
static const char* remove_our_entries(char** each) {
    const char* value = nullptr;
    while (each[0] && each[1] && !(value = after_prefix(each[1], OMX_WIDE_VARIABLE "="))) each++;
    if (!value) return nullptr;
    while ((each[0] = each[2])) each++;
    // Go's runtime expects the auxiliary vector right behind the environment, so the gap becomes an entry of that.
    each[1] = (char*)AT_IGNORE;
    return value;
}

static void choose_shown_cpus(void) {
    unsigned count = 0;
    for (size_t cpu = 0; cpu < CPU_SETSIZE; cpu++) count += CPU_ISSET(cpu, &settings.own);
    for (size_t cpu = 0; cpu < CPU_SETSIZE; cpu++)
        if (CPU_ISSET(cpu, &settings.own) || count++ < settings.cpus) CPU_SET(cpu, &settings.shown);
}

__attribute__((constructor)) static void take_settings(int count, char** arguments, char** environment) {
    (void)count, (void)arguments;
    loaded_code();
    // musl passes no arguments, and glibc has not set `environ` yet.
    const char* text = remove_our_entries(environ ? environ : environment);
    if (!text) return;
    unsigned cpus = take_number(&text);
    unsigned pinnable_cpus = take_number(&text);
    unsigned audience = take_number(&text);
    unsigned descriptor = take_number(&text);
    if (descriptor) omx_call2(SYS_close, descriptor, 0);
    if (omx_failed(omx_call3(SYS_sched_getaffinity, 0, sizeof settings.own, (uint64_t)&settings.own))) return;
    settings.cpus = cpus;
    settings.pinnable_cpus = pinnable_cpus;
    settings.audience = audience;
    choose_shown_cpus();
}

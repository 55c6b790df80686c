// Operations on a library that makes its own system calls. The comment above each gives its words.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <sys/mman.h>

#include "actor.h"

enum { kPageBytes = 4096, kRecordBytes = 16 };

typedef long Fetch(long shape, long fd, char* record, long bytes);

static void* library;
static Fetch* fetch;
// The page in which the library had its code, and the memory that has taken that place.
static char *code, *successor;

// PATH
static long do_load(char** w) {
    library = dlopen(w[0], RTLD_NOW);
    if (!library) return say("not loaded");
    fetch = (Fetch*)dlsym(library, "fetch");
    code = (char*)fetch - (uintptr_t)fetch % kPageBytes;
    return 0;
}

// SLOT SHAPE. The library reads a record, through its call site of that shape.
static long do_fetch(char** w) {
    char record[kRecordBytes] = "";
    long bytes = library ? fetch(number(w[1]), descriptor(w[0]), record, sizeof record) : 0;
    return say("%ld bytes %08x", bytes, checksum(0, record, sizeof record));
}

// LETTER. New memory that is full of this letter takes the place of the library's code.
static long do_unload(char** w) {
    if (!library) return 0;
    dlclose(library);
    library = NULL;
    char* memory = mmap(code, kPageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON | MAP_FIXED_NOREPLACE, -1, 0);
    if (memory == MAP_FAILED) return -1;
    successor = memset(memory, w[0][0], kPageBytes);
    return 0;
}

static long do_sum_successor(char** w) {
    (void)w;
    return successor ? checksum(0, successor, kPageBytes) : 0;
}

const Operation library_operations[] = {{"load", do_load},
                                        {"fetch", do_fetch},
                                        {"unload", do_unload},
                                        {"sum-successor", do_sum_successor},
                                        {nullptr, nullptr}};

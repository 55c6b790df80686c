// Operations on views, which are mappings of whole files that outlast a line. The comment above each gives its words.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "actor.h"

enum { kViews = 4, kPageBytes = 4096, kMostShards = 5000, kPathBytes = 300 };
// A sum reads each page at the beginning of a view, and then one in each stride.
enum { kBeginningBytes = 1 << 20, kStrideBytes = 4 << 20 };

typedef struct {
    char* memory;
    size_t bytes;
    bool is_writable, is_shared;
} View;

static View views[kViews];
static char* shards[kMostShards];
static size_t shard_count;

static View* view_of(char** w) { return &views[number(w[0]) % kViews]; }
static size_t least(size_t one, size_t other) { return one < other ? one : other; }

// VIEW SLOT private|shared r|b
static long do_view(char** w) {
    struct stat facts;
    if (fstat(descriptor(w[1]), &facts) < 0) return -1;
    bool is_writable = w[3][0] == 'b';
    int sharing = w[2][0] == 's' ? MAP_SHARED : MAP_PRIVATE;
    char* memory = mmap(NULL, facts.st_size, PROT_READ | (is_writable ? PROT_WRITE : 0), sharing, descriptor(w[1]), 0);
    if (memory == MAP_FAILED) return -1;
    *view_of(w) = (View){memory, facts.st_size, is_writable, sharing == MAP_SHARED};
    return facts.st_size;
}

// VIEW. Of a shared page it reads only the first byte, because each access to remote memory is a round trip.
static long do_sum(char** w) {
    View view = *view_of(w);
    uint32_t sum = 0;
    for (size_t at = 0; at < view.bytes; at += kPageBytes)
        if (at < kBeginningBytes || at % kStrideBytes == 0)
            sum = checksum(sum, view.memory + at, view.is_shared ? 1 : least(view.bytes - at, kPageBytes));
    return say("%zu bytes %08x", view.bytes, sum);
}

// VIEW LETTER PAGE
static long do_store(char** w) {
    View view = *view_of(w);
    if (view.is_writable) view.memory[number(w[2]) * kPageBytes % view.bytes] = w[1][0];
    return view.is_writable;
}

// VIEW BYTES to lock at its beginning.
static long do_lock(char** w) { return mlock(view_of(w)->memory, least(view_of(w)->bytes, number(w[1]))); }

// VIEW PATH. The view gets the present size of that file.
static long do_grow(char** w) {
    View* view = view_of(w);
    struct stat facts;
    if (stat(w[1], &facts) < 0) return -1;
    char* memory = mremap(view->memory, view->bytes, facts.st_size, MREMAP_MAYMOVE);
    if (memory == MAP_FAILED) return -1;
    view->memory = memory;
    view->bytes = facts.st_size;
    return facts.st_size;
}

// VIEW
static long do_end(char** w) {
    View view = *view_of(w);
    *view_of(w) = (View){};
    return munmap(view.memory, view.bytes);
}

// DIRECTORY COUNT. It maps or unmaps the numbered files of that directory, until it has so many.
static long do_shards(char** w) {
    size_t wanted = least(number(w[1]), kMostShards);
    for (size_t i = wanted; i < least(shard_count, kMostShards); i++) munmap(shards[i], kPageBytes);
    shard_count = least(shard_count, wanted);
    for (; shard_count < wanted; shard_count++) {
        char path[kPathBytes];
        snprintf(path, sizeof path, "%s/%zu", w[0], shard_count);
        int fd = open(path, O_RDONLY);
        if (fd < 0) return -1;
        shards[shard_count] = mmap(NULL, kPageBytes, PROT_READ, MAP_PRIVATE, fd, 0);
        if (close_after(fd, shards[shard_count] == MAP_FAILED ? -1 : 0) < 0) return -1;
    }
    return (long)shard_count;
}

// Each shard holds one short text.
static long do_sum_shards(char** w) {
    (void)w;
    uint32_t sum = 0;
    for (size_t i = 0; i < shard_count; i++) sum = checksum(sum, shards[i], strlen(shards[i]));
    return sum;
}

const Operation view_operations[] = {{"view", do_view},      {"view-sum", do_sum},          {"view-store", do_store},
                                     {"view-lock", do_lock}, {"view-grow", do_grow},        {"view-end", do_end},
                                     {"shards", do_shards},  {"sum-shards", do_sum_shards}, {nullptr, nullptr}};

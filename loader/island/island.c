/* The island's C part. It runs on the island's stack with the guest's registers saved, and uses general registers only.
 *
 * It may be stopped at any instruction. It changes nothing but the call's output, so the worker then lets the call begin anew
 * (remote/fastpath/fast_path.cc). After a fault at a bad pointer, the call is made by notification. */
#include "loader/island/island.h"
#include <stddef.h>

enum { page = 4096 };

#define data ((volatile struct omx_island_data*)OMX_ISLAND_DATA)
#define news ((const volatile struct omx_news*)OMX_ISLAND_NEWS)

static inline void copy(void* to, const void* from, size_t n) {
    __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(n) : : "memory");
}

/* Makes sure that every page of it can be written, without changing anything: else a fault, before the call is made. */
static inline void must_be_writable(uint64_t at, uint64_t bytes) {
    for (uint64_t p = at; p < at + bytes; p = (p & ~(uint64_t)(page - 1)) + page)
        __asm__ volatile("lock orb $0, (%0)" : : "r"(p) : "memory");
}

/* The name's error; -1: it isn't known. The worker may write there meanwhile. */
static int find_name(const char* path, struct omx_facts* facts) {
    uint32_t hash = OMX_HASH_BEGIN;
    uint16_t length = 0;
    if (path[0] != '/') return -1;
    for (; path[length]; length++) {
        if (length == OMX_NAME_LONGEST) return -1;
        hash = omx_hash(hash, path[length]);
    }
    for (unsigned i = 0; i < 2; i++) {
        const volatile struct omx_name* name = &news->names[(hash ^ i) % OMX_NAMES];
        uint32_t changes = name->changes;
        if ((changes & 1) || name->hash != hash || name->length != length) continue;
        uint16_t same = 0;
        while (same < length && name->path[same] == path[same]) same++;
        int error = name->error;
        if (facts) copy(facts, (const void*)&name->facts, sizeof *facts);
        if (same == length && name->changes == changes) return error;
    }
    return -1;
}

static void give(uint64_t to, const void* from, size_t bytes) {
    must_be_writable(to, bytes);
    copy((void*)to, from, bytes);
}

/* Questions that what lies at a name answers, as NameQuestion (protocol/metadata/names.h) has them. 0: this one, it doesn't. */
static int look_up(const struct omx_island_frame* f, int64_t* result) {
    enum { nr_open = 2, nr_stat = 4, nr_lstat = 6, nr_access = 21, nr_readlink = 89, nr_openat = 257, nr_newfstatat = 262 };
    enum { makes_files = 020000100, flags_of_stat = 0x900, modes = 7, einval = 22 };
    uint64_t path = f->rdi, facts_to = f->rsi;
    enum omx_look look = OMX_LOOK_STAT;
    int if_there = 0; /* what it ends with then; 0: there is more to say */
    switch (f->rax) {
        case nr_readlink:
            if ((int32_t)f->rdx <= 0) return 0;
            look = OMX_LOOK_READLINK, if_there = -einval;
            break;
        case nr_access:
            if ((uint32_t)f->rsi & ~(uint32_t)modes) return 0;
            look = OMX_LOOK_ACCESS;
            break;
        case nr_stat: case nr_lstat: break;
        case nr_newfstatat:
            if ((uint32_t)f->r10 & ~(uint32_t)flags_of_stat) return 0;
            path = f->rsi, facts_to = f->rdx;
            break;
        case nr_open:
            if (f->rsi & makes_files) return 0;
            look = OMX_LOOK_OPEN;
            break;
        case nr_openat:
            if (f->rdx & makes_files) return 0;
            path = f->rsi, look = OMX_LOOK_OPEN;
            break;
        default: return 0;
    }
    struct omx_facts facts;
    int error = find_name((const char*)path, look == OMX_LOOK_STAT ? &facts : 0);
    if (error < 0) return 0;
    if (error == 0 && look == OMX_LOOK_STAT && facts.words[1]) give(facts_to, &facts, sizeof facts);
    else if (error == 0 && !if_there && !(look == OMX_LOOK_ACCESS && (uint32_t)f->rsi == 0)) return 0;
    *result = error ? -error : if_there;
    data->looked_up[look]++;
    return 1;
}

/* 0: the call has to be made by notification. */
long omx_island_call(const struct omx_island_frame* f) __attribute__((used));
long omx_island_call(const struct omx_island_frame* f) {
    int64_t result;
    if (!look_up(f, &result)) return 0;
    data->result = result;
    return 1;
}

/* The island's C part. It runs on the island's stack with the guest's registers saved, and uses general registers only.
 *
 * It may be stopped at any instruction. Nothing that it does counts before entry.S commits it, so the worker then lets the call
 * begin anew (remote/forwarding/island/fast_path.cc). After a fault at a bad pointer, the call is made by notification. */
#include "loader/island/call.h"
#include "loader/stub/calls.h"
#include <asm/errno.h>
#include <linux/fcntl.h>
#include <linux/mman.h>

enum { page = 4096 };

#define news ((const volatile struct omx_news*)OMX_ISLAND_NEWS)

_Static_assert(sizeof(struct omx_private) <= page, "the island's data reaches into its stack");
_Static_assert(sizeof(struct omx_journal) <= OMX_JOURNAL_BYTES, "the journal has outgrown its pages");
_Static_assert(OMX_ISLAND_NEWS + sizeof(struct omx_news) <= OMX_ISLAND_BASE + OMX_ISLAND_BYTES, "the names have outgrown the island");

/* Makes sure that every page of it can be written, without changing anything: else a fault, before the call is made. */
static inline void must_be_writable(uint64_t at, uint64_t bytes) {
    for (uint64_t p = at; p < at + bytes; p = (p & ~(uint64_t)(page - 1)) + page)
        __asm__ volatile("lock orb $0, (%0)" : : "r"(p) : "memory");
}

int omx_give_facts(struct omx_call* call, uint64_t to, const void* facts) {
    must_be_writable(to, sizeof(struct omx_facts));
    omx_copy((void*)to, facts, sizeof(struct omx_facts));
    omx_shared->queries[OMX_QUERY_STAT]++;
    call->result = 0;
    return 1;
}

/* 0: it isn't known. The worker may write there meanwhile. */
static int find_name(int directory, const char* given, struct omx_name* found) {
    const struct omx_loans* loans = &omx_own->loans;
    char path[OMX_NAME_LONGEST];
    int length = 0;
    if (given[0] != '/') {
        if (directory != AT_FDCWD || loans->directory_bytes < 0 || loans->directory_bytes >= OMX_NAME_LONGEST) return 0;
        omx_copy(path, loans->directory, length = loans->directory_bytes);
        path[length++] = '/';
    }
    for (; *given; given++) {
        if (length == OMX_NAME_LONGEST) return 0;
        path[length++] = *given;
    }
    uint32_t hash = OMX_HASH_BEGIN;
    for (int i = 0; i < length; i++) hash = omx_hash(hash, path[i]);
    for (unsigned i = 0; i < 2; i++) {
        const volatile struct omx_name* name = &news->names[(hash ^ i) % OMX_NAMES];
        uint32_t changes = name->changes;
        if ((changes & 1) || name->hash != hash || name->length != length) continue;
        omx_copy(found, name, sizeof *found);
        int same = 0;
        while (same < length && found->path[same] == path[same]) same++;
        if (same == length && found->length == length && name->changes == changes) return 1;
    }
    return 0;
}

/* Questions that what lies at a name answers, as NameQuestion (protocol/metadata/names.h) has them. */
static int serve(struct omx_call* call) {
    enum { makes_files = 020000100, flags_of_stat = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, modes = 7 };
    const struct omx_island_frame* f = call->frame;
    int has_directory = f->rax == __NR_openat || f->rax == __NR_newfstatat;
    uint64_t path = has_directory ? f->rsi : f->rdi, second = has_directory ? f->rdx : f->rsi;
    enum omx_query query = OMX_QUERY_STAT;
    switch (f->rax) {
        case __NR_readlink:
            if ((int32_t)f->rdx <= 0) return 0;
            query = OMX_QUERY_READLINK;
            break;
        case __NR_access:
            if ((uint32_t)second & ~(uint32_t)modes) return 0;
            query = OMX_QUERY_ACCESS;
            break;
        case __NR_stat: case __NR_lstat: break;
        case __NR_newfstatat:
            if ((uint32_t)f->r10 == AT_EMPTY_PATH && path) return omx_use_descriptor(call);
            if ((uint32_t)f->r10 & ~(uint32_t)flags_of_stat) return 0;
            break;
        case __NR_open: case __NR_openat:
            if (second & makes_files) return 0;
            query = OMX_QUERY_OPEN;
            break;
        default: return omx_use_descriptor(call);
    }
    struct omx_name name;
    if (!(call->state & OMX_STATE_LOOKS_UP) || !find_name(has_directory ? (int32_t)f->rdi : AT_FDCWD, (const char*)path, &name)) return 0;
    if (!name.error && query == OMX_QUERY_OPEN) return omx_open(call, &name, second);
    if (name.reader != OMX_ANY_READER && name.reader != omx_shared->pid) return 0;
    if (!name.error && query == OMX_QUERY_STAT) return name.facts.words[1] && omx_give_facts(call, second, &name.facts);
    if (!name.error && query == OMX_QUERY_ACCESS && (uint32_t)second != 0) return 0;
    call->result = name.error ? -name.error : query == OMX_QUERY_READLINK ? -EINVAL : 0;
    omx_shared->queries[query]++;
    return 1;
}

static int map_journal(volatile struct omx_island_data* data) {
    uint64_t at = data->journal_at;
    if (at == data->mapped_at) return 1;
    long mapped = omx_call6(__NR_mmap, OMX_ISLAND_JOURNAL, OMX_JOURNAL_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED,
                            OMX_JOURNAL_FD, (long)at);
    if (mapped != OMX_ISLAND_JOURNAL) return data->on = 0;
    data->mapped_at = at;
    return 1;
}

/* 0: the worker has changed them meanwhile. */
static int take_loans(uint64_t state) {
    uint64_t generation = state >> OMX_STATE_GENERATION_SHIFT;
    uint32_t count = omx_shared->loans.count;
    if (omx_own->generation == generation) return 1;
    if (count > OMX_LOANS) return 0;
    omx_own->generation = 0;
    omx_copy(&omx_own->loans, &omx_shared->loans, offsetof(struct omx_loans, files) + count * sizeof(struct omx_loan));
    if (omx_shared->state != state) return 0;
    omx_own->generation = generation;
    return 1;
}

/* 0: the call has to be made by notification. */
int omx_island_call(const struct omx_island_frame* f) __attribute__((used));
int omx_island_call(const struct omx_island_frame* f) {
    struct omx_island_data* data = &omx_own->data;
    /* A futex wait may share its site with read and write, and must not pay for the calls below. */
    if (f->rax == __NR_futex || !map_journal(data)) return 0;
    uint64_t state = omx_shared->state;
    if (!(state & (OMX_STATE_RECORDS | OMX_STATE_LOOKS_UP))) return 0;
    struct omx_call call = {f, state, data->sole_thread ? data->sole_thread : (int32_t)omx_call2(__NR_gettid, 0, 0), 0};
    if (call.tid != omx_shared->pid && omx_call2(__NR_getpid, 0, 0) != omx_shared->pid) return 0;
    if (!take_loans(state) || !serve(&call)) return 0;
    data->result = call.result, data->old_state = state, data->new_state = call.state;
    return 1;
}

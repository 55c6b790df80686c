// Operations on big private mappings, which forks inherit. The comment above each gives its words. Places and lengths
// are in pages, and are cut down to what the table has.
#define _GNU_SOURCE
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "actor.h"

enum { kTables = 3, kPageBytes = 4096, kPageWords = kPageBytes / 8 };

typedef struct {
    uint64_t* words;
    size_t pages;
} Table;
static Table tables[kTables];

static Table* table_of(char** w) { return &tables[number(w[0]) % kTables]; }

static Table part_of(char** w) {
    Table whole = *table_of(w);
    if (!whole.pages) return whole;
    size_t first = (size_t)number(w[1]) % whole.pages, count = (size_t)number(w[2]);
    return (Table){whole.words + first * kPageWords, count < whole.pages - first ? count : whole.pages - first};
}

// TABLE PAGES. mremap fails if the table is no longer one mapping.
static long do_size(char** w) {
    Table* table = table_of(w);
    size_t pages = (size_t)number(w[1]), old_bytes = table->pages * kPageBytes;
    void* at = NULL;
    if (pages && old_bytes) at = mremap(table->words, old_bytes, pages * kPageBytes, MREMAP_MAYMOVE);
    if (pages && !old_bytes) at = mmap(NULL, pages * kPageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0);
    if (at == MAP_FAILED || (!pages && old_bytes && munmap(table->words, old_bytes) < 0)) return -1;
    *table = (Table){at, pages};
    return 0;
}

// TABLE FIRST COUNT VALUE
static long do_write(char** w) {
    Table part = part_of(w);
    uint64_t value = (uint64_t)number(w[3]);
    for (size_t i = 0; i < part.pages * kPageWords; i++) part.words[i] = value * (i + 1);
    return 0;
}

// TABLE FIRST COUNT
static long do_discard(char** w) {
    Table part = part_of(w);
    return madvise(part.words, part.pages * kPageBytes, MADV_DONTNEED);
}

// TABLE COUNT to unmap at its beginning.
static long do_trim(char** w) {
    Table* table = table_of(w);
    size_t count = (size_t)number(w[1]);
    if (count >= table->pages || munmap(table->words, count * kPageBytes) < 0) return 0;
    *table = (Table){table->words + count * kPageWords, table->pages - count};
    return 1;
}

// TABLE TABLE. They exchange their addresses, and no page is written.
static long do_swap(char** w) {
    Table *one = table_of(w), *other = table_of(w + 1);
    size_t bytes = one->pages * kPageBytes;
    if (!bytes || one->pages != other->pages) return 0;
    void* places[] = {mmap(NULL, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANON, -1, 0), one->words, other->words};
    for (int i = 0; i < 3; i++)
        if (mremap(places[(i + 1) % 3], bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, places[i]) == MAP_FAILED)
            return -1;
    return 1;
}

// KIND VALUE. It adds to a word in a page that is "shared" or "locked", and gives the sum.
static long do_small(char** w) {
    static long* pages[2];
    int is_locked = w[0][0] == 'l';
    if (!pages[is_locked]) {
        void* at =
            mmap(NULL, kPageBytes, PROT_READ | PROT_WRITE, (is_locked ? MAP_PRIVATE : MAP_SHARED) | MAP_ANON, -1, 0);
        if (at == MAP_FAILED || (is_locked && mlock(at, kPageBytes) < 0)) return -1;
        pages[is_locked] = at;
    }
    return *pages[is_locked] += number(w[1]);
}

// TABLE
static long do_sum(char** w) {
    Table table = *table_of(w);
    uint64_t sum = 0;
    for (size_t i = 0; i < table.pages * kPageWords; i++) sum = (sum ^ sum >> 31) * 33 + table.words[i];
    return (long)(sum >> 1);
}

// Only home can make this call, so a guest returns without a pre-copy.
static long do_call_home(char** w) {
    (void)w;
    return syscall(SYS_io_uring_setup, 0, NULL);
}

const Operation table_operations[] = {
    {"table-size", do_size}, {"table-write", do_write},   {"table-discard", do_discard},
    {"table-trim", do_trim}, {"table-swap", do_swap},     {"small", do_small},
    {"table-sum", do_sum},   {"call-home", do_call_home}, {nullptr, nullptr}};

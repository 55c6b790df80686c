// Looks at the files that the program has been started with. Later the library never asks the dynamic loader, because
// a thread that holds the loader's lock may be waiting for one that our caller holds.
#include "loader/wide/library.h"

#include <link.h>

static struct loaded_code found;

struct tables {
    const ElfW(Sym) * symbols;
    const ElfW(Half) * versions;
    const uint32_t* hashes;
    const char* names;
};

static struct tables tables_in(const ElfW(Dyn) * entry, uintptr_t base) {
    struct tables tables = {};
    for (; entry && entry->d_tag != DT_NULL; entry++) {
        // glibc relocates these addresses, and musl does not.
        const void* address = (const void*)(entry->d_un.d_ptr + (entry->d_un.d_ptr < base ? base : 0));
        if (entry->d_tag == DT_SYMTAB) tables.symbols = address;
        if (entry->d_tag == DT_VERSYM) tables.versions = address;
        if (entry->d_tag == DT_GNU_HASH) tables.hashes = address;
        if (entry->d_tag == DT_STRTAB) tables.names = address;
    }
    return tables;
}

// The default version of a function that the file defines, or NULL. dlsym would call malloc, which is not ready yet.
static void* function_in(const struct tables* tables, uintptr_t base, const char* name) {
    enum { kOldVersion = 0x8000 };
    if (!tables->hashes || !tables->hashes[0]) return NULL;
    uint32_t hash = 5381;
    for (const char* letter = name; *letter; letter++) hash = hash * 33 + (uint32_t)*letter;
    const uint32_t* buckets = tables->hashes + 4 + 2 * tables->hashes[2];
    const uint32_t* chain = buckets + tables->hashes[0] - tables->hashes[1];
    for (uint32_t i = buckets[hash % tables->hashes[0]]; i; i = chain[i] & 1 ? 0 : i + 1) {
        const ElfW(Sym)* symbol = &tables->symbols[i];
        const char* rest = after_prefix(tables->names + symbol->st_name, name);
        bool is_old = tables->versions && (tables->versions[i] & kOldVersion);
        if (rest && !*rest && !is_old && symbol->st_shndx != SHN_UNDEF) return (void*)(base + symbol->st_value);
    }
    return NULL;
}

#define FIND_NEXT(field, name) \
    if (!found.field) found.field = __extension__(__typeof__(found.field)) function_in(&tables, base, name)

static int note_file(struct dl_phdr_info* file, size_t size, void* data) {
    (void)size;
    const uintptr_t base = file->dlpi_addr;
    struct range range = {UINTPTR_MAX, 0};
    struct tables tables = {};
    for (const ElfW(Phdr)* part = file->dlpi_phdr; part < file->dlpi_phdr + file->dlpi_phnum; part++) {
        const uintptr_t start = base + part->p_vaddr;
        if (part->p_type == PT_DYNAMIC) tables = tables_in((const ElfW(Dyn)*)start, base);
        if (part->p_type == PT_LOAD && start < range.start) range.start = start;
        if (part->p_type == PT_LOAD) range.end = start + part->p_memsz;
    }
    if (!found.program.end) found.program = range;
    if (!found.python.end && function_in(&tables, base, "PyRun_StringFlags")) found.python = range;
    bool* is_behind_us = data;
    if (*is_behind_us) {
        FIND_NEXT(sysconf, "sysconf");
        FIND_NEXT(set_affinity, "pthread_setaffinity_np");
        FIND_NEXT(set_initial_affinity, "pthread_attr_setaffinity_np");
        FIND_NEXT(octaves_nproc, "octave_num_processors_wrapper");
        if (found.octaves_nproc && !found.octave.end) found.octave = range;
    }
    *is_behind_us |= is_within(range, &found);
    return 0;
}

// Under musl, another library's constructor may come before ours.
const struct loaded_code* loaded_code(void) {
    bool is_behind_us = false;
    if (!found.program.end) dl_iterate_phdr(note_file, &is_behind_us);
    return &found;
}

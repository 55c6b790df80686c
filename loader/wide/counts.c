// Gives the cluster's number of CPUs to code that sizes a pool of processes. Most libraries size pools of threads, and
// get the real number.
#include "loader/wide/library.h"

#include <link.h>
#include <string.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "loader/wide/wide.h"

static const char* const parts_of_programs[] = {"libpython", "_psutil_linux", NULL};
static const char* const thread_pools[] = {"libgomp", "libomp", "libiomp", "blas", "libblis", "libmkl", "libtbb", NULL};
static const char* const octaves_numerics[] = {"liboctave.", NULL};

static PER_THREAD bool is_in_octaves_nproc;

struct search {
    ElfW(Addr) address;
    const char* path;
    unsigned objects;
};

static int match_object(struct dl_phdr_info* object, size_t size, void* data) {
    (void)size;
    struct search* search = data;
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr)* part = &object->dlpi_phdr[i];
        if (part->p_type == PT_LOAD && search->address - object->dlpi_addr - part->p_vaddr < part->p_memsz)
            search->path = search->objects ? object->dlpi_name : "";
    }
    search->objects++;
    return search->path != NULL;
}

// The name is empty for the program itself, which comes first.
static const char* file_name_at(void* address) {
    struct search search = {(ElfW(Addr))address, NULL, 0};
    if (!dl_iterate_phdr(match_object, &search)) return "generated code";
    const char* slash = strrchr(search.path, '/');
    return slash ? slash + 1 : search.path;
}

bool are_in_one_file(void* code, void* other_code) { return strcmp(file_name_at(code), file_name_at(other_code)) == 0; }

static bool is_among(const char* name, const char* const* parts) {
    for (; *parts; parts++)
        if (strstr(name, *parts)) return true;
    return false;
}

bool is_shown_cluster(void* caller) {
    if (settings.audience == OMX_WIDE_NO_CODE) return false;
    const char* name = file_name_at(caller);
    if (settings.audience == OMX_WIDE_ALL_BUT_THREAD_POOLS) return !is_among(name, thread_pools);
    return !*name || is_in_octaves_nproc || is_among(name, parts_of_programs);
}

static long sysconf_for(int name, void* caller) {
    bool counts_cpus = name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF;
    // psutil asks for the clock's rate when it is imported.
    if (counts_cpus || name == _SC_CLK_TCK) adapt_python_packages(caller);
    long real = real_sysconf(name);
    return counts_cpus && real < settings.cpus && is_shown_cluster(caller) && !python_needs_real_count(caller)
               ? settings.cpus
               : real;
}

EXPORTED long sysconf(int name) { return sysconf_for(name, CALLER); }
EXPORTED int get_nprocs(void) { return (int)sysconf_for(_SC_NPROCESSORS_ONLN, CALLER); }
EXPORTED int get_nprocs_conf(void) { return (int)sysconf_for(_SC_NPROCESSORS_CONF, CALLER); }

// Octave's interpreter and packages count through this function of liboctave, which uses it itself for FFTW's threads.
EXPORTED unsigned long octave_num_processors_wrapper(int query) {
    unsigned long (*real)(int) = hidden_function(__func__, NULL, CALLER);
    is_in_octaves_nproc = !is_among(file_name_at(CALLER), octaves_numerics);
    unsigned long count = real ? real(query) : 1;
    is_in_octaves_nproc = false;
    return count;
}

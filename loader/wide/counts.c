// Gives the cluster's number of CPUs to code that sizes a pool of processes. Most libraries size pools of threads, and
// get the real number.
#include "loader/wide/library.h"

#include <fcntl.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "loader/stub/calls.h"
#include "loader/wide/wide.h"

static PER_THREAD bool is_in_octaves_nproc;

// A line of /proc/self/maps.
struct mapping {
    uintptr_t bounds[2];
    size_t field, length;
    char name[256];  // What follows the last slash.
};

static void add_letter(struct mapping* mapping, char letter) {
    if (letter == '-' || letter == ' ') mapping->field++;
    if (mapping->field < 2 && letter != '-')
        mapping->bounds[mapping->field] =
            mapping->bounds[mapping->field] * 16 + (uintptr_t)(letter <= '9' ? letter - '0' : letter - 'a' + 10);
    if (letter == '/') mapping->length = 0;
    if (mapping->length + 1 < sizeof mapping->name) mapping->name[mapping->length++] = letter;
    mapping->name[mapping->length] = '\0';
}

static bool find_mapping(const void* address, struct mapping* mapping) {
    const long maps = omx_call2(SYS_open, (uint64_t)"/proc/self/maps", O_RDONLY | O_CLOEXEC);
    if (omx_failed(maps)) return false;
    bool is_found = false;
    char text[1024] = {0};
    for (long bytes = 1; bytes > 0 && !is_found;) {
        bytes = omx_call3(SYS_read, (uint64_t)maps, (uint64_t)text, sizeof text);
        for (long i = 0; i < bytes && !is_found; i++) {
            add_letter(mapping, text[i]);
            is_found = text[i] == '\n' && is_within((struct range){mapping->bounds[0], mapping->bounds[1]}, address);
            if (text[i] == '\n' && !is_found) *mapping = (struct mapping){0};
        }
    }
    omx_call2(SYS_close, (uint64_t)maps, 0);
    return is_found;
}

static bool may_size_threads(const void* caller) {
    static const char* const libraries[] = {"libgomp", "libomp", "libiomp", "blas", "libblis", "libmkl", "libtbb"};
    struct mapping mapping = {0};
    if (!find_mapping(caller, &mapping)) return true;
    for (size_t i = 0; i < sizeof libraries / sizeof *libraries; i++)
        if (strstr(mapping.name, libraries[i])) return true;
    return false;
}

bool is_shown_cluster(void* caller) {
    if (settings.audience == OMX_WIDE_NO_CODE) return false;
    const struct loaded_code* code = loaded_code();
    if (is_in_octaves_nproc || is_within(code->program, caller) || is_within(code->python, caller)) return true;
    return settings.audience == OMX_WIDE_ALL_BUT_THREAD_POOLS && !may_size_threads(caller);
}

static long sysconf_for(int name, void* caller) {
    bool counts_cpus = name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF;
    // psutil asks for the clock's rate when it is imported.
    if (counts_cpus || name == _SC_CLK_TCK) adapt_python_packages(caller);
    long real = loaded_code()->sysconf(name);
    return counts_cpus && real < settings.cpus && is_shown_cluster(caller) && !python_needs_real_count(caller)
               ? settings.cpus
               : real;
}

EXPORTED long sysconf(int name) { return sysconf_for(name, CALLER); }
EXPORTED int get_nprocs(void) { return (int)sysconf_for(_SC_NPROCESSORS_ONLN, CALLER); }
EXPORTED int get_nprocs_conf(void) { return (int)sysconf_for(_SC_NPROCESSORS_CONF, CALLER); }

// Octave's interpreter and packages count through this function of liboctave, which uses it itself for FFTW's threads.
EXPORTED unsigned long octave_num_processors_wrapper(int query) {
    const struct loaded_code* code = loaded_code();
    if (!code->octaves_nproc) return (unsigned long)CPU_COUNT(&settings.own);
    is_in_octaves_nproc = !is_within(code->octave, CALLER);
    unsigned long count = code->octaves_nproc(query);
    is_in_octaves_nproc = false;
    return count;
}

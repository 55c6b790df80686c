// Adds the cluster's CPUs to a program's affinity, and lets it pin itself to them. An added CPU stands for a real one.
#include "loader/wide/library.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

// What this thread has last asked for, and the affinity that this gave it.
static PER_THREAD cpu_set_t chosen, granted;

static int read_affinity(pid_t pid, size_t bytes, cpu_set_t* set) {
    long written = syscall(SYS_sched_getaffinity, pid, bytes, set);
    if (written < 0) return -1;
    for (size_t i = (size_t)written; i < bytes; i++) ((char*)set)[i] = 0;
    return 0;
}

static cpu_set_t in_usual_size(size_t bytes, const cpu_set_t* set) {
    cpu_set_t copy = {0};
    for (size_t i = 0; i < bytes && i < sizeof copy; i++) ((char*)&copy)[i] = ((const char*)set)[i];
    return copy;
}

// Scripts count from 0, whichever CPUs they really have.
static bool is_in_cluster(size_t cpu) { return cpu < settings.pinnable_cpus || CPU_ISSET(cpu, &settings.shown); }

// Deals the cluster's CPUs out to the real ones. Returns false if the set has none of them.
static bool fold(size_t bytes, const cpu_set_t* set, cpu_set_t* folded) {
    cpu_set_t wanted = in_usual_size(bytes, set);
    CPU_ZERO(folded);
    for (size_t cpu = 0, real = 0; cpu < settings.pinnable_cpus; cpu++, real++) {
        while (!CPU_ISSET(real, &settings.own)) real = (real + 1) % CPU_SETSIZE;
        if (CPU_ISSET(cpu, &wanted)) CPU_SET(real, folded);
    }
    return CPU_COUNT(folded) > 0;
}

static bool is_this_thread(pid_t pid) { return pid == 0 || pid == syscall(SYS_gettid); }

static void remember_choice(size_t bytes, const cpu_set_t* set) {
    if (read_affinity(0, sizeof granted, &granted) < 0) return;
    chosen = in_usual_size(bytes, set);
    for (size_t cpu = 0; cpu < CPU_SETSIZE; cpu++)
        if (!is_in_cluster(cpu) && !CPU_ISSET(cpu, &granted)) CPU_CLR(cpu, &chosen);
}

EXPORTED int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t* set) {
    if (read_affinity(pid, bytes, set) < 0) return -1;
    if (!is_shown_cluster(CALLER) || (!is_this_thread(pid) && pid != getpid())) return 0;
    adapt_python_packages(CALLER);
    cpu_set_t real = in_usual_size(bytes, set);
    bool has_chosen = CPU_EQUAL(&real, &granted);
    if (!has_chosen && !CPU_EQUAL(&real, &settings.own)) return 0;
    // The caller tries again with a larger set, as on a large machine.
    if (bytes * 8 < settings.cpus) {
        errno = EINVAL;
        return -1;
    }
    const cpu_set_t* seen = has_chosen ? &chosen : &settings.shown;
    for (size_t i = 0; i < bytes && i < sizeof *seen; i++) ((char*)set)[i] = ((const char*)seen)[i];
    return 0;
}

// A set that the kernel takes keeps its native meaning.
EXPORTED int sched_setaffinity(pid_t pid, size_t bytes, const cpu_set_t* set) {
    cpu_set_t folded;
    long result = syscall(SYS_sched_setaffinity, pid, bytes, set);
    if (result < 0 && errno == EINVAL && fold(bytes, set, &folded))
        result = syscall(SYS_sched_setaffinity, pid, sizeof folded, &folded);
    if (result == 0 && is_shown_cluster(CALLER) && is_this_thread(pid)) remember_choice(bytes, set);
    return (int)result;
}

EXPORTED int pthread_setaffinity_np(pthread_t thread, size_t bytes, const cpu_set_t* set) {
    int (*real)(pthread_t, size_t, const cpu_set_t*) = loaded_code()->set_affinity;
    if (!real) return ENOSYS;
    cpu_set_t folded;
    int error = real(thread, bytes, set);
    return error == EINVAL && fold(bytes, set, &folded) ? real(thread, sizeof folded, &folded) : error;
}

static bool has_real_cpu(size_t bytes, const cpu_set_t* set) {
    cpu_set_t wanted = in_usual_size(bytes, set);
    long machines = loaded_code()->sysconf(_SC_NPROCESSORS_ONLN);
    for (long cpu = 0; cpu < CPU_SETSIZE; cpu++)
        if (CPU_ISSET(cpu, &wanted) && (cpu < machines || CPU_ISSET(cpu, &settings.own))) return true;
    return false;
}

// The kernel judges this set only inside pthread_create, which is too late for a second attempt.
EXPORTED int pthread_attr_setaffinity_np(pthread_attr_t* attributes, size_t bytes, const cpu_set_t* set) {
    int (*real)(pthread_attr_t*, size_t, const cpu_set_t*) = loaded_code()->set_initial_affinity;
    if (!real) return ENOSYS;
    cpu_set_t folded;
    bool is_folded = !has_real_cpu(bytes, set) && fold(bytes, set, &folded);
    return is_folded ? real(attributes, sizeof folded, &folded) : real(attributes, bytes, set);
}

// Pins threads in three ways to each CPU below its argument, and then prints the number of CPUs that it counts itself.
#define _GNU_SOURCE
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sysinfo.h>

static void* check_pinned(void* how) {
    cpu_set_t set;
    if (sched_getaffinity(0, sizeof set, &set) != 0 || CPU_COUNT(&set) != 1) printf("not pinned by %s\n", (char*)how);
    return NULL;
}

int main(int count, char** words) {
    int cpus = count > 1 ? atoi(words[1]) : 0;
    cpu_set_t all, one;
    sched_getaffinity(0, sizeof all, &all);
    for (int cpu = 0; cpu < cpus; cpu++) {
        CPU_ZERO(&one);
        CPU_SET(cpu, &one);
#ifdef __GLIBC__
        pthread_t thread;
        pthread_attr_t attributes;
        pthread_attr_init(&attributes);
        pthread_attr_setaffinity_np(&attributes, sizeof one, &one);
        if (pthread_create(&thread, &attributes, check_pinned, "attributes") != 0) return 1;
        pthread_join(thread, nullptr);
#endif
        if (pthread_setaffinity_np(pthread_self(), sizeof one, &one) != 0) return 2;
        check_pinned("pthread_setaffinity_np");
        sched_setaffinity(0, sizeof all, &all);
        if (sched_setaffinity(0, sizeof one, &one) != 0) return 3;
        check_pinned("sched_setaffinity");
        sched_setaffinity(0, sizeof all, &all);
    }
    printf("%d\n", get_nprocs());
    return 0;
}

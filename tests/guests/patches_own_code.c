// Writes to read-only pages through /proc/self/mem, as Julia's compiler does, and checks each write. With an argument,
// it goes on until that file exists.
#define _GNU_SOURCE
#include <sys/epoll.h>

#include "guest.h"

static void* run_event_loop(void* unused) {
    int events = epoll_create1(0);
    while (epoll_wait(events, &(struct epoll_event){0}, 1, -1) >= 0 || errno == EINTR) continue;
    return unused;
}

int main(int count, char** words) {
    enum { kPages = 2000, kPageWords = 512 };
    volatile long(*pages)[kPageWords] =
        mmap(NULL, kPages * sizeof *pages, PROT_READ | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    int memory = open("/proc/self/mem", O_RDWR);
    if (pages == MAP_FAILED || memory < 0) return 1;
    pthread_create(&(pthread_t){0}, nullptr, run_event_loop, nullptr);
    SAY("ready\n");
    long round = 0;
    do {
        round++;
        for (int i = 0; i < kPages; i++) {
            if (pages[i][0] != round - 1) return printf("page %d has %ld in round %ld\n", i, pages[i][0], round), 1;
            if (pwrite(memory, &round, sizeof round, (off_t)(uintptr_t)pages[i]) < 0) return perror("pwrite"), 1;
        }
    } while (round < 2 || (count > 1 && access(words[1], F_OK) != 0));
    SAY("whole\n");
}

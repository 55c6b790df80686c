/* libomxsup lets a program that runs under omxsup see and steer where processes run. See libomxsup(3).
 *
 * A pid of 0 is the calling process. On failure a function returns -1 and sets errno, and omxsup_error() says why.
 * Outside a job errno is ENOTCONN. All functions are thread-safe, and work at home and on a node alike. */
#ifndef OMXSUP_H
#define OMXSUP_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Enough for any name or address, with its NUL. */
#define OMXSUP_NAME_SIZE 264

struct omxsup_node {
    char name[OMXSUP_NAME_SIZE];
    char address[OMXSUP_NAME_SIZE];
    int32_t is_home;
    int32_t is_usable;
    int32_t cpus;
    int32_t guests;
    double load;  /* Runnable threads. */
    double speed; /* Of one CPU, relative to home. */
    uint64_t free_bytes;
    uint64_t reserved[4];
};

enum omxsup_use { OMXSUP_MEASURED = 0, OMXSUP_CPU_BOUND = 1, OMXSUP_IO_BOUND = 2 };

/* Stores "home" or a node's name. */
int omxsup_where(pid_t pid, char* place, size_t size);

/* Stores up to `capacity` nodes, home first, and returns how many there are. */
int omxsup_nodes(struct omxsup_node* nodes, size_t capacity);

/* Moves a process to "home" or a node, pins it there, and returns when it has arrived. "balance" unpins it. */
int omxsup_migrate(pid_t pid, const char* place);

/* The balancer moves no locked process. Children inherit the lock. */
int omxsup_lock(pid_t pid);
int omxsup_unlock(pid_t pid);

/* Tells the balancer what a process will do from now on. */
int omxsup_hint(pid_t pid, enum omxsup_use use);

/* Tells it how much memory the process will have in all, so that room is found first. 0 withdraws that. */
int omxsup_expect_memory(pid_t pid, uint64_t bytes);

/* One line about the calling thread's last failure. */
const char* omxsup_error(void);

#ifdef __cplusplus
}
#endif

#endif

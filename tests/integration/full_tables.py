"""A worker's table of deadlines is full (docs/internals/fixed-tables.md)."""
import os
import pathlib

from attaching import refused
from context import read_line, wait_until
from programs import compiled

THREADS = 970
# Its threads wait for an hour, until a moment of CLOCK_REALTIME or in a relative sleep. At each byte of its input, the
# main thread waits until a moment that is over.
WAITS_IN_MANY_THREADS = r"""
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
static void wait_for(int seconds) {
    sem_t never;
    sem_init(&never, 0, 0);
    sem_timedwait(&never, &(struct timespec){time(0) + seconds});
}
static void *idle(void *is_relative) {
    is_relative ? (void)nanosleep(&(struct timespec){3600}, 0) : wait_for(3600);
}
int main(int argc, char **argv) {
    pthread_t thread;
    pthread_attr_t small;
    pthread_attr_init(&small);
    pthread_attr_setstacksize(&small, 65536);
    for (int i = 0; i < atoi(argv[1]); i++)
        if (pthread_create(&thread, &small, idle, argv[2])) return 1;
    write(1, "\n", 1);
    for (char byte; read(0, &byte, 1) == 1; write(1, &byte, 1)) wait_for(0);
}"""


def start_pool(ctx, mode, *arguments):
    program = compiled(ctx, WAITS_IN_MANY_THREADS, "-w", "-pthread")
    job = ctx.start(ctx.stage.words(mode, [program, str(THREADS), *arguments], ["--stats=stats"] * (mode != "native")))
    read_line(job.stdout.fileno(), 3 * ctx.stage.timeout_s)
    return job


def case_a_timed_wait_ends_although_many_threads_are_in_others(ctx):
    job = start_pool(ctx, "remote")
    ctx.expect((ended := ctx.end(job, b"x")) == (0, b"x", b""), f"it has ended with {ended}")
    stats = pathlib.Path(ctx.stage.work, "stats").read_text()
    ctx.expect("are in timed waits" in stats, "the table was not full")


def case_a_process_stays_if_its_sleeps_could_not_go_on_at_the_node(ctx):
    job = start_pool(ctx, "native", "relative")

    def sleepers():
        calls = (pathlib.Path(f"/proc/{job.pid}/task/{tid}/syscall") for tid in os.listdir(f"/proc/{job.pid}/task"))
        return sum(call.read_text().startswith("230 ") for call in calls)
    wait_until(ctx, lambda: sleepers() == THREADS, "its threads do not sleep")
    said = refused(ctx, "migrate", job.pid, ctx.stage.node().address)
    ctx.expect(b"are in timed waits" in said, f"migrate says {said!r}")
    ctx.expect((ended := ctx.end(job, b"x")) == (0, b"x", b""), f"it has ended with {ended}")

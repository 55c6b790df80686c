"""What only works at home, and what a process must not notice there of its supervisor or of its earlier stays."""
import json
import os
import pathlib
import subprocess

from attaching import ask, refused
from context import read_line
from delegations import Guest
from harness.mortal_nodes import mortal_cluster
from unharmed import built

IGNORED_SIGNALS = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/io_uring.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <errno.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
static void say(const char *what, long result) { printf("%s: %ld\n", what, result < 0 ? -errno : result); }
int main(void) {
    vmsplice(-1, 0, 0, 0);  // Only home makes this call.
    int parent = getpid(), child = fork();
    while (!child) { kill(parent, SIGWINCH); usleep(3000); }
    long bytes = 50 << 20;
    char *big = malloc(bytes);
    struct timespec time = {0, 50000000};
    struct io_uring_params parameters = {0};
    struct io_uring_getevents_arg wait = {.ts = (long)&time};
    int ring = syscall(SYS_io_uring_setup, 4, &parameters);
    say("ring", syscall(SYS_io_uring_enter, ring, 0, 1, IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG, &wait, 24));
    aio_context_t aio = 0;
    struct io_event event;
    syscall(SYS_io_setup, 4, &aio);
    say("aio", syscall(SYS_io_getevents, aio, 1, 1, &event, &time));
    say("getrandom", syscall(SYS_getrandom, big, bytes, 0));
    say("pread", pread(open("/dev/urandom", O_RDONLY), big, bytes, 0));
    kill(child, SIGKILL);
    wait4(child, 0, 0, 0);
}"""
IGNORED_TRAP = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <sys/time.h>
#include <time.h>
static volatile int ticks;
static void tick(int number) { ticks++; }
int main(void) {
    struct timespec now;
    vmsplice(-1, 0, 0, 0);  // Only home makes this call.
    signal(SIGTRAP, SIG_IGN);
    signal(SIGALRM, tick);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 2000}, {0, 2000}}, 0);
    while (ticks < 50) clock_gettime(CLOCK_MONOTONIC, &now);
    return raise(SIGTRAP);
}"""
READS_ITS_CLOCK_AT_HOME = r"""
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int main(void) {
    struct timespec used;
    for (volatile long step = 0; step < 500000000; step++) {}
    syscall(SYS_vmsplice, -1, 0, 0, 0);  // Only home makes this call.
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    printf("%d\n", used.tv_sec > 0 || used.tv_nsec > 50000000);
}"""


def expect_native_at_home(ctx, words):
    """The program begins on a node, and comes home by itself."""
    native = ctx.run(words)
    got = ctx.run(ctx.stage.words("remote", words))
    ctx.expect(got == native and native[0] == 0, f"it gives {got}, natively {native}")


def case_an_ignored_signal_interrupts_no_call_at_home(ctx):
    expect_native_at_home(ctx, [built(ctx, IGNORED_SIGNALS)])


def case_an_ignored_trap_stays_ignored_at_home(ctx):
    expect_native_at_home(ctx, [built(ctx, IGNORED_TRAP)])


def case_a_cpu_clock_keeps_the_time_on_nodes(ctx):
    expect_native_at_home(ctx, [built(ctx, READS_ITS_CLOCK_AT_HOME)])


def case_a_preloaded_sanitizer_runs_untraced_in_a_job_that_begins_at_home(ctx):
    library = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip()
    if not os.path.exists(library):
        ctx.skip("libasan is not installed")
    program = built(ctx, "int main(void) { return 0; }")
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run("sh", "-c", f"LD_PRELOAD={library} {program}; echo $?")
        ctx.expect((got := job.communicate(b"", timeout=ctx.stage.timeout_s)) == (b"0\n", b""), f"it gives {got}")


def case_a_named_pipe_has_all_that_a_write_has_accepted(ctx):
    path = os.path.join(ctx.stage.work, "fifo")
    os.mkfifo(path)
    ctx.user.give(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    guest = Guest(ctx)
    guest.does("fifo = os.open('fifo', os.O_WRONLY)")
    guest.gives("sum(os.write(fifo, b'x') for _ in range(500))", 500)
    os.close(reader)
    guest.gives("os.write(fifo, b'y')", "EPIPE")
    guest.has_served("write", 0)
    calls = json.loads(pathlib.Path(ctx.stage.work, "stats").read_text())["calls"]
    ctx.expect(calls["write"]["forwarded"] > 500, f"the node has answered writes to the pipe: {calls['write']}")


def case_a_long_write_from_a_rewritten_site_ends_on_its_node_or_at_home(ctx):
    path, size, beyond_a_frame = os.path.join(ctx.stage.work, "fifo"), 80 << 20, 70 << 20
    os.mkfifo(path)
    ctx.user.give(path)
    for comes_home in False, True:
        guest = Guest(ctx, "--lanes=always")
        guest.does("log = os.open('log', os.O_WRONLY | os.O_CREAT); [os.write(log, b'x') for _ in range(200)]")
        guest.process.stdin.write(f"os.write(os.open('fifo', os.O_WRONLY), bytes({size}))\n".encode())
        guest.process.stdin.flush()
        with open(path, "rb") as reader:
            reader.read(beyond_a_frame)
            if comes_home:
                ask(ctx, "migrate", guest.pid, "home")
            reader.read(size - beyond_a_frame)
        said = read_line(guest.process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(said == b"%d\n" % size, f"the write has returned {said}")
        guest.has_served("write", 100)


def case_a_thread_with_its_own_directory_keeps_its_process_at_home(ctx):
    guest = Guest(ctx)
    guest.does("import threading; apart, done = threading.Event(), threading.Event()\n"
               "def work(): ctypes.CDLL(None).unshare(0x200); apart.set(); done.wait()\n"
               "thread = threading.Thread(target=work); thread.start(); apart.wait()")
    said = refused(ctx, "migrate", guest.pid, ctx.stage.node().address)
    ctx.expect(b"a thread has its own" in said, f"the move has said {said}")
    guest.does("done.set(); thread.join()")
    guest.has_served("write", 0)

"""A restored process is no worse off than the saved one: its capabilities, pids, stack and speed."""
import math
import os
import signal

from harness import file_server, processes
from harness.cluster import await_value
from hosts import as_user
from saving import QUIET, TWO_CHILDREN, Saves

# glibc installs a handler for this signal when a process starts its first thread, and children inherit it.
SIGSETXID = 33
SERVED = "os.chdir('m'); data = open('data', 'rb'); view = mmap.mmap(data.fileno(), 0, access=mmap.ACCESS_COPY)\n"
# It answers each line with its CPU times in ms, and with the number of its stops during 20,000 calls.
STATIC = r"""
#include <stdio.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
int main(void) {
    struct rusage before, after;
    struct timespec thread, raw;
    struct tms ticks;
    while (clock() < CLOCKS_PER_SEC / 2) {}
    for (puts("ready"), fflush(stdout); getchar() == '\n'; fflush(stdout)) {
        if (fork() == 0) _exit(clock() > CLOCKS_PER_SEC / 4);
        int childs_status;
        wait(&childs_status);
        getrusage(RUSAGE_SELF, &before);
        for (int i = 0; i < 20000; i++) getppid();
        getrusage(RUSAGE_SELF, &after);
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &thread);
        syscall(SYS_clock_gettime, CLOCK_PROCESS_CPUTIME_ID, &raw);
        times(&ticks);
        printf("%d %ld %ld %ld %ld %ld %ld\n", childs_status, after.ru_nvcsw - before.ru_nvcsw, clock() / 1000,
               thread.tv_sec * 1000 + thread.tv_nsec / 1000000, raw.tv_sec * 1000 + raw.tv_nsec / 1000000,
               (ticks.tms_utime + ticks.tms_stime) * 10, (after.ru_utime.tv_sec + after.ru_stime.tv_sec) * 1000
               + (after.ru_utime.tv_usec + after.ru_stime.tv_usec) / 1000);
    }
    return 7;
}
"""
# Its child has computed before the save.
STATIC_PARENT = r"""
#include <stdio.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
int main(void) {
    struct rusage used;
    int go[2];
    if (pipe(go) || fork() == 0) {
        while (clock() < CLOCKS_PER_SEC / 2) {}
        puts("ready"), fflush(stdout);
        return read(go[0], &used, 1) != 1;
    }
    getchar();
    for (int i = 0; i < 2000; i++) getppid();
    if (write(go[1], "", 1) != 1 || wait3(0, 0, &used) < 0) return 1;
    printf("%d\n", used.ru_utime.tv_usec + used.ru_stime.tv_usec > 450000 || used.ru_utime.tv_sec);
}
"""
DEEP = r"""
#include <stdio.h>
#include <stdlib.h>
static long deep(long n) { volatile char pad[1000]; pad[0] = 1; return n ? deep(n - 1) + pad[0] : 0; }
int main(void) {
    puts("ready"), fflush(stdout), getchar();
    char *volatile array = malloc(64 << 20);
    array[0] = 1;
    printf("%ld\n", deep(200000));
}
"""


def compiled(saves, source, *options):
    saves.ends(saves.ctx.start(["cc", "-O1", *options, "-o", "program", saves.write("program.c", source)]), 0)
    return saves.work / "program"


def case_a_restored_static_program_keeps_its_cpu_time_without_stops(ctx):
    saves = Saves(ctx)

    def expect_figures(job, when, most_stops=2000):
        childs_status, stops, *times_ms = map(int, saves.ask(job, "").split())
        ctx.expect(childs_status == 0 and stops < most_stops and min(times_ms) >= 450,
                   f"{when}: its child's status is {childs_status}, it stops {stops} times, and has used {times_ms} ms")
    for linking, place in ("-static", ("--home",)), ("-static-pie", ("--home",)), ("-static", saves.on_node()):
        job = saves.ready(saves.start("run", *place, "--", compiled(saves, STATIC, linking)))
        for round_ in "first", "second":
            saves.save_and_end(job)
            job = saves.restored("--home")
            expect_figures(job, f"{linking} {place[0]}, after the {round_} restore")
        [row] = saves.rows()
        saves.call("migrate", row["pid"], ctx.stage.node().address)
        saves.call("migrate", row["pid"], "home")
        expect_figures(job, f"{linking} {place[0]}, back from a node", math.inf)
        saves.finish(job, QUIET)
        ctx.complaints += ctx.stage.leftover_processes()


def case_a_restored_static_program_learns_what_its_child_has_used(ctx):
    saves = Saves(ctx)
    saves.save_and_end(saves.ready(ctx.start([compiled(saves, STATIC_PARENT, "-static")])))
    saves.ends(saves.restore(), 0, out=r"\A1\n\Z", err=QUIET, given=b"\n")


def case_a_restored_childs_unlimited_stack_grows(ctx):
    saves, fixed = Saves(ctx), {"before": ["setarch", "-R"]}
    script = f"(ulimit -s unlimited && exec {compiled(saves, DEEP)}); exit"
    saves.save_and_end(saves.ready(saves.start("run", "--home", "sh", "-c", script, **fixed)))
    saves.ends(saves.restore(**fixed), 0, out=r"\A200000\n\Z", err=QUIET, given=b"\n")


def case_a_job_with_an_ambient_capability_is_restored(ctx):
    if os.getuid() != 0 or not as_user(ctx.user):
        ctx.skip("root has to give the capability to an ordinary user")
    saves = Saves(ctx)
    desktop = {"before": [*as_user(ctx.user), "--inh-caps=+wake_alarm", "--ambient-caps=+wake_alarm"],
               "preexec_fn": None}
    question = "[line.split()[1] for line in open('/proc/self/status') if line[:6] in ('CapPrm', 'CapEff', 'CapAmb')]"
    job = saves.answerer("", "--home", "--name=job", **desktop)
    for _ in range(2):
        saves.answers(job, question, ["0000000800000000"] * 3)
        saves.save_and_end(job, **desktop)
        job = saves.restore(**desktop)
    saves.answers(job, question, ["0000000800000000"] * 3)
    saves.finish(job, QUIET)


def case_a_restored_job_does_not_get_its_earlier_pids(ctx):
    saves = Saves(ctx)
    job = saves.answerer("def workers(): return [os.waitpid(os.fork() or os._exit(0), 0)[0] for _ in range(40)]",
                         "--home", "--save-to", saves.file)
    pids = []
    for _ in range(3):
        pids += eval(saves.ask(job, "workers()"))
        job.terminate()
        job.wait(ctx.stage.timeout_s)
        saves.ends(job, -signal.SIGKILL)
        job = saves.restore()
    saves.finish(job, QUIET)
    ctx.expect(len(set(pids)) == len(pids), f"the workers have had the pids {pids}")


def case_no_thread_takes_a_pid_of_a_job_that_is_restored_beside_a_file_server(ctx):
    if not file_server.prepare(ctx.stage.directory):
        ctx.skip("a private /dev/fuse needs root")
    saves = Saves(ctx)
    for directory in saves.work / "source", saves.work / "m":
        directory.mkdir()
        ctx.user.give(directory)
    saves.write("source/data", "served")
    server = file_server.FileServer(ctx.stage.directory, saves.work / "source", saves.work / "m")
    serving = ctx.start(server.words)
    try:
        await_value(lambda: server.pid, bool, "the mount")
        saves.save_and_end(saves.answerer(SERVED + TWO_CHILDREN, "--home", "--name=job"))
        job = saves.restored()
        saves.answers(job, "data.read(), view[:]", (b"served", b"served"))
        inits = [pid for pid in processes.descendants(job.pid) if processes.name_of(pid) == "omxsup-init"]
        ctx.expect(inits and not any(processes.handles(pid, SIGSETXID) for pid in inits),
                   f"one of {inits}, or the command before it forked them, has started a thread")
        saves.ask(job, "[os.kill(child, 9) for child in children]")
        saves.finish(job, QUIET)
    finally:
        server.close()
        serving.wait()

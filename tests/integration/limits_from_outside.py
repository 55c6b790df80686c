"""Another process lowers a guest's limits, or home's kernel refuses a call that the node has answered already."""
import os
import pathlib
import re
import resource
import signal

from attaching import ask
from context import read_line, supervisor_of, wait_until
from harness.mortal_nodes import mortal_cluster
from unharmed import HEADERS, built, started

LIMIT = 16

# Each argument is a step. "spin" ends at a signal, so that no reply precedes its end.
STEPS = HEADERS + r"""
#include <errno.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
static volatile int is_signalled, is_told_to_end;
static int fds[64], count, flags;
static void note(int number) { *(number == SIGUSR1 ? &is_signalled : &is_told_to_end) = 1; }
static void say(const char *line) { write(1, line, strlen(line)); }
/* "r" for the right byte, "b" for EBADF. The first call goes home in any case. */
static char tried(int fd, char wanted) {
    char byte = 0;
    if (fcntl(fd, F_GETOWN) < 0 || read(fd, &byte, 1) < 0) return errno == EBADF ? 'b' : '?';
    return byte == wanted ? 'r' : '!';
}
static void step(char *name, char **rest) {
    char line[80] = "";
    int status = -1;
    struct rlimit limit;
    if (!strcmp(name, "nonblock")) flags = O_NONBLOCK;
    if (!strcmp(name, "warm"))
        for (int i = 0; i < 50; i++) status = open("f", O_RDONLY), read(status, line, 1), close(status);
    if (!strcmp(name, "wait")) say("waits\n"), read(0, line, 1);
    if (!strcmp(name, "spin")) for (is_signalled = 0, say("waits\n"); !is_signalled;) sched_yield();
    if (!strcmp(name, "open"))
        while (count < 30 && (fds[count] = count % 5 == 4 ? dup(fds[count - 1]) : open("f", O_RDONLY | flags)) >= 0)
            count++;
    if (!strcmp(name, "skip")) read(fds[0], line, 1);
    if (!strcmp(name, "redirect")) dup2(fds[count - 2], 0);
    if (!strcmp(name, "input")) dprintf(1, "%c\n", tried(0, 'a'));
    if (!strcmp(name, "read")) {
        for (int i = 0; i < count; i++) line[i] = tried(fds[i], i % 5 == 4 ? 'b' : 'a');
        dprintf(1, "%s\n", line);
    }
    if (!strcmp(name, "last")) {
        for (status = close(30); !is_told_to_end;) sched_yield();
        getrlimit(RLIMIT_NOFILE, &limit);
        dprintf(1, "%d %lu\n", status, limit.rlim_cur);
    }
    if (!strcmp(name, "free")) close(fds[0]);
    if (!strcmp(name, "close")) while (count) if (close(fds[--count])) say("close fails\n");
    if (!strcmp(name, "other")) dprintf(1, "%d\n", (status = open("/dev/null", O_RDONLY)) < 0 ? -errno : status);
    if (!strcmp(name, "limit")) getrlimit(RLIMIT_NOFILE, &limit), dprintf(1, "%lu\n", limit.rlim_cur);
    if (!strcmp(name, "fork")) {
        if (!fork()) _exit(fcntl(1, F_GETFD) || dup(1) >= 0 ? 1 : 7);
        wait(&status), dprintf(1, "child %#x\n", status);
    }
    if (!strcmp(name, "exec")) execv("/proc/self/exe", rest);
    if (!strcmp(name, "write")) {
        static char page[4096];
        int fd = open("out", O_WRONLY | O_CREAT | O_TRUNC, 0600), pages = 0;
        for (; pages < 20000 && write(fd, page, sizeof page) > 0; pages++)
            if (pages == 50) step("spin", rest);
        say(pages < 20000 && errno == EFBIG ? "too large\n" : "no limit\n");
    }
}
int main(int argc, char **words) {
    signal(SIGUSR1, note), signal(SIGUSR2, note), signal(SIGXFSZ, SIG_IGN);
    while (*++words) step(*words, words);
}"""

# Runs a command in which a deputy finds no room for the file that a one-way open asks for.
WITHOUT_FILES = HEADERS + r"""
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>
#define LOAD(field, more) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field) + more)
int main(int argc, char **words) {
    struct sock_filter code[] = {
        LOAD(nr, 0), BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_openat, 0, 5),
        LOAD(args[1], 4), BPF_JUMP(BPF_JMP | BPF_JEQ, 0x6000, 0, 3),
        LOAD(args[2], 0), BPF_JUMP(BPF_JMP | BPF_JSET, O_NONBLOCK | O_PATH, 0, 1),
        BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | ENFILE), BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){8, code});
    execv(words[1], words + 1);
}"""

COMPLAINT = re.compile(rb"omxsup: .* it got descriptor \d+ on its node, but home could not make it: .*\n")


def stepper(ctx):
    path = pathlib.Path(ctx.stage.work, "f")
    path.write_text("abc")
    ctx.user.give(path)
    return built(ctx, STEPS, "-static")


def set_limit(ctx, pid, soft, hard=None, kind=resource.RLIMIT_NOFILE):
    """As the job's user, because root may lack the capability."""
    name = "nofile" if kind == resource.RLIMIT_NOFILE else "fsize"
    result = ctx.run_beside(["prlimit", f"--pid={pid}", f"--{name}={soft}:{'' if hard is None else hard}"])
    ctx.expect(result[0] == 0, f"prlimit: {result}")


def lowered(ctx, program, steps, soft=LIMIT, hard=None, **kind):
    """The guest, after its first "wait" or "spin"."""
    process, _ = started(ctx, ctx.stage.words("remote", [program, *steps.split()]))
    set_limit(ctx, process.pid, soft, hard, **kind)
    go_on(process, steps)
    return process


def go_on(process, steps):
    if "spin" in steps or "write" in steps:
        return process.send_signal(signal.SIGUSR1)
    os.write(process.stdin.fileno(), b"x")


def next_line(ctx, process):
    return read_line(process.stdout.fileno(), ctx.stage.timeout_s)


def expect_end(ctx, process, pattern, may_complain=False):
    status, out, err = ctx.end(process, b"x")
    rest = COMPLAINT.sub(b"", err, 1) if may_complain else err
    is_silent = b"rb" in out and not err
    ctx.expect(status == 0 and re.fullmatch(pattern, out) and not rest and not is_silent,
               f"{process.args[-8:]}: {status} {out!r} {err!r}")


def case_a_guest_meets_a_lowered_limit_of_descriptors_after_its_next_reply(ctx):
    program = stepper(ctx)
    for hard in None, LIMIT:
        expect_end(ctx, lowered(ctx, program, "warm wait open read", hard=hard), rb"r{13}\n")


def case_descriptors_beyond_a_soft_limit_that_is_met_late_work(ctx):
    program = stepper(ctx)
    expect_end(ctx, lowered(ctx, program, "warm spin open read limit fork other"), rb"r{13,30}\n16\nchild 0x700\n-24\n")
    process = lowered(ctx, program, "warm spin open wait read limit")
    next_line(ctx, process)
    ask(ctx, "migrate", process.pid, "home")
    expect_end(ctx, process, rb"r{13,30}\n16\n")


def case_descriptors_beyond_a_hard_limit_that_is_met_late_give_errors(ctx):
    program = stepper(ctx)
    for steps, pattern in (("read fork close other", rb"r{13}b*\nchild 0x700\n3\n"),
                           ("redirect input free other", rb"[rb]\n3\n"),
                           ("redirect exec input limit fork", rb"[rb]\n16\nchild 0x700\n")):
        expect_end(ctx, lowered(ctx, program, "warm spin open " + steps, hard=LIMIT), pattern, may_complain=True)
    process = lowered(ctx, program, "warm spin open wait read", hard=LIMIT)
    next_line(ctx, process)
    ask(ctx, "migrate", process.pid, "home")
    expect_end(ctx, process, rb"r{13}b*\n", may_complain=True)


def case_a_guest_beyond_its_limit_of_descriptors_is_recovered(ctx):
    program = stepper(ctx)
    with mortal_cluster(ctx, lab7=()) as site:
        jobs = {}
        for hard in None, LIMIT:
            job = jobs[hard] = site.run(program, *"wait warm open close spin open wait read".split())
            next_line(ctx, job)
            site.send(job.pid, "lab7")
            go_on(job, "wait")
            next_line(ctx, job)
            set_limit(ctx, job.pid, LIMIT, hard)
            go_on(job, "spin")
            next_line(ctx, job)
            site.cluster.omxsup("checkpoint", job.pid)
        site.nodes["lab7"].fail("killed")
        for hard, job in jobs.items():
            site.await_row(job.pid, "the recovery", place="home")
            out, err = job.communicate(b"x", timeout=ctx.stage.timeout_s)
            ctx.expect(job.returncode == 0 and re.fullmatch(rb"r{13}b*\n" if hard else rb"r{13,30}\n", out),
                       f"hard limit {hard}: {job.returncode} {out!r} {err!r}")


def case_a_rollback_restores_descriptors_beyond_a_lowered_soft_limit(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run(stepper(ctx), *"wait open spin last".split())
        next_line(ctx, job)
        site.send(job.pid, "lab7")
        go_on(job, "wait")
        next_line(ctx, job)
        site.cluster.omxsup("checkpoint", job.pid)
        go_on(job, "spin")
        wait_until(ctx, lambda: not os.path.lexists(f"/proc/{job.pid}/fd/30"), "it does not close its descriptor")
        set_limit(ctx, job.pid, LIMIT)
        site.nodes["lab7"].fail("killed")
        site.await_row(job.pid, "the recovery", place="home")
        job.send_signal(signal.SIGUSR2)
        out, err = job.communicate(b"", timeout=ctx.stage.timeout_s)
        ctx.expect((job.returncode, out) == (0, b"0 16\n"), f"{job.returncode} {out!r} {err!r}")


def case_a_guest_with_no_descriptor_left_forks_and_executes(ctx):
    program = stepper(ctx)
    for soft, hard in (3, 3), (2, None), (2, 2), (0, 0):
        process = lowered(ctx, program, "wait fork exec fork limit", soft, hard)
        expect_end(ctx, process, b"child 0x700\nchild 0x700\n%d\n" % soft)
    expect_end(ctx, lowered(ctx, program, "wait exec limit", 0, 0), b"0\n")


def case_a_number_that_home_cannot_open_is_not_given_to_another_file(ctx):
    program, wrapper = stepper(ctx), built(ctx, WITHOUT_FILES)
    steps = "warm nonblock open read other close other".split()
    process = ctx.start([wrapper, *ctx.stage.words("remote", [program, *steps])])
    expect_end(ctx, process, rb"b*\n(-23|3)\n[34]\n", may_complain=True)


def case_an_offset_reaches_home_when_the_supervisor_has_no_descriptor_left(ctx):
    process, _ = started(ctx, ctx.stage.words("remote", [stepper(ctx), *"warm open spin skip wait".split()]))
    supervisor = supervisor_of(process.pid)
    before = re.search(r"open files\s+(\d+)", pathlib.Path(f"/proc/{supervisor}/limits").read_text())[1]
    set_limit(ctx, supervisor, 0)
    go_on(process, "spin")
    next_line(ctx, process)
    info = pathlib.Path(f"/proc/{process.pid}/fdinfo/3").read_text()
    set_limit(ctx, supervisor, before)
    ctx.expect(info.startswith("pos:\t1\n"), f"its descriptor at home has {info!r}")
    expect_end(ctx, process, b"")


def case_a_guest_that_writes_meets_a_lowered_limit_of_file_sizes(ctx):
    process = lowered(ctx, stepper(ctx), "write", 1 << 20, kind=resource.RLIMIT_FSIZE)
    expect_end(ctx, process, b"too large\n")

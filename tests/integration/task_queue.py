"""Tasks that wait until a machine has room for them. Home's cgroup kills those that begin too soon."""
import os
import pathlib
import pty
import signal

from context import read_line
from harness.cluster import await_value
from spreading import output_of
from ushering import tight_home

# It takes 100 MiB, says so, and computes until it gets a signal.
LARGE = "$SIG{USR1} = sub { exit }; vec($memory, 100 << 20, 8) = 1; syswrite STDOUT, qq($$\\n); 1 while 1"


def start_large(ctx, site, redirection=""):
    return site.cluster.start("sh", "-c", f'exec "$@" {redirection}', "sh", ctx.stage.omxsup, "run", "--memory=110M",
                              "perl", "-e", LARGE)


def await_start(ctx, job):
    ctx.expect(read_line(job.stdout.fileno(), ctx.stage.timeout_s) == b"%d\n" % job.pid, "a task has not begun")
    return job


def await_wait(site, job):
    await_value(lambda: {row["pid"]: row["why"] for row in site.cluster.json("ps")}.get(job.pid, ""),
                lambda why: "waits for 110 MiB of memory" in why, "ps to show the wait")
    return job


def end_large(ctx, job):
    job.send_signal(signal.SIGUSR1)
    output_of(ctx, job)


def case_separate_jobs_wait_for_memory_and_say_so(ctx):
    screen, terminal = pty.openpty()
    ctx.user.give(os.ttyname(terminal))
    with tight_home(ctx, 220, there=["--max-memory=280M"]) as site:
        running = [await_start(ctx, start_large(ctx, site)) for _ in range(2)]
        places = site.cluster.places([job.pid for job in running])
        ctx.expect(sorted(places) == ["home", "there"], site.home.log())
        third = await_wait(site, start_large(ctx, site, f"2>{os.ttyname(terminal)}"))
        ctx.expect("waits for 110 MiB" in site.cluster.omxsup("why", third.pid), "why does not tell of the wait")
        ctx.expect(b"has not begun: it waits for 110 MiB" in read_line(screen, ctx.stage.timeout_s), "no notice")
        for number in signal.SIGTERM, signal.SIGKILL:
            job = await_wait(site, start_large(ctx, site))
            job.send_signal(number)
            ctx.expect(job.communicate(timeout=ctx.stage.timeout_s) == (b"", b"") and job.returncode == -number,
                       f"a waiting task has ended with {job.returncode}")
        # Other load on this machine may have closed the node meanwhile.
        end_large(ctx, running.pop(places.index("home")))
        for job in await_start(ctx, third), *running:
            end_large(ctx, job)


def case_a_job_keeps_its_queue_while_the_daemon_is_gone(ctx):
    with tight_home(ctx, 190) as site:
        job = site.cluster.start(ctx.stage.omxsup, "run", "--memory=110M", "--summary", "sh", "-c",
                                 'seq 4 | xargs -P4 -n1 perl -e "$0"', LARGE)
        for disturb in lambda: site.home.stop(signal.SIGKILL), list, site.cluster.daemon, list:
            pid = int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))
            disturb()
            os.kill(pid, signal.SIGUSR1)
        _, err = job.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect(job.returncode == 0 and b"bottleneck: memory" in err, f"status {job.returncode}: {err}")


def case_tasks_that_wait_for_each_other_all_begin(ctx):
    task = "open F, q(>), qq(here$$); select undef, undef, undef, 0.05 until (() = glob q(here*)) == 3; print 1"
    # A stopped bystander must not make the job look suspended.
    script = 'sleep 1000 & kill -STOP $!; seq 3 | xargs -P3 -n1 perl -e "$0"; kill -KILL $!'
    with tight_home(ctx, 300) as site:
        job = site.cluster.start(ctx.stage.omxsup, "run", "--wide", "--memory=200M", "sh", "-c", script, task)
        ctx.expect(output_of(ctx, job) == b"111", "they have not met")


def case_tasks_that_read_pipes_wait_for_memory(ctx):
    work = pathlib.Path(ctx.stage.work)
    (work / "task").write_text("vec($memory, 100 << 20, 8) = 1; 1 until (times)[0] > 0.2; print 1")
    # make gives a pipe to all its jobs but one.
    (work / "Makefile").write_text("all: 1 2 3\n1 2 3:\n\t@perl task\n")
    pipelines = "for i in 1 2 3; do cat Makefile | perl task | perl -pe1 & done; wait"
    with tight_home(ctx, 190) as site:
        for command in ["make", "-j3"], ["sh", "-c", pipelines]:
            job = site.cluster.start(ctx.stage.omxsup, "run", "--memory=110M", *command)
            ctx.expect(output_of(ctx, job) == b"111", f"the kernel has killed tasks of {command}")


def case_forks_wait_for_memory(ctx):
    program = """
        sub task { return if fork; vec($memory, 60 << 20, 8) = 1; 1 until (times)[0] > 0.1; print 1; exit }
        task; wait; task for 1..9; 1 while wait > 0"""
    with tight_home(ctx, 200) as site:
        job = site.cluster.start(ctx.stage.omxsup, "run", "--wide", "perl", "-e", program)
        ctx.expect(output_of(ctx, job) == b"1" * 10, "the kernel has killed some")

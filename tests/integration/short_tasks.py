"""What protects a new program and its waiting parent, and how few round trips its first queries cost."""
import pathlib
import signal

from context import wait_until
from delegations import stats_of, users_file
from harness.mortal_nodes import mortal_cluster
from recovering import finish, in_work

# It computes while it waits, and so earns credit for checkpoints. Its last act before that is to handle SIGBUS, which a
# test can see without touching its file.
TASK = """
import os, signal, sys
former = [signal.signal(signal.SIGFPE, signal.SIG_IGN), signal.signal(signal.SIGILL, print)]
for text in sys.argv[1:]:
    os.write(os.open("result", os.O_WRONLY | os.O_CREAT | os.O_TRUNC), text.encode())
former.append(signal.signal(signal.SIGBUS, print))
while not os.path.exists("go"):
    sum(range(500_000))
print(*map(int, former))"""


def start_task(ctx, site, *texts):
    """It inherits that SIGILL is ignored, and a shell waits for it. Returns the job and the task's pid."""
    job = site.cluster.start("env", "--ignore-signal=ILL", ctx.stage.omxsup, "run", "--on=lab7", "--recover=auto",
                             "--grace=0", "sh", "-c", '"$@"; true', "sh", "/usr/bin/python3", "-BSc", TASK, *texts)

    def is_waiting():
        lines = pathlib.Path(f"/proc/{task}/status").read_text().splitlines()
        return int(dict(line.split(":", 1) for line in lines)["SigCgt"], 16) >> (signal.SIGBUS - 1) & 1
    wait_until(ctx, lambda: {job.pid} < set(site.rows()), "the task is not started")
    task, = set(site.rows()) - {job.pid}
    wait_until(ctx, is_waiting, "the task does not begin")
    return job, task


def expect_recovery(ctx, site, job):
    site.crash("lab7")
    in_work(ctx, "go").touch()
    ctx.expect((out := finish(ctx, job, 2)) == b"0 1 0\n", f"its former actions were {out!r}")


def case_a_task_that_sets_handlers_needs_no_checkpoint_and_pays_for_that_of_its_shell(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, task = start_task(ctx, site)
        stored = site.await_row(task, "its protection", protection="protected")["checkpoint_bytes"]
        ctx.expect(not stored, f"it has a checkpoint of {stored} bytes")
        site.await_row(job.pid, "the protection of its shell", protection="protected")
        expect_recovery(ctx, site, job)


def case_a_task_does_not_empty_a_file_that_has_replaced_its_own(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        users_file(ctx, "result", b"")
        job, task = start_task(ctx, site, "draft")
        users_file(ctx, "new", b"valuable")
        in_work(ctx, "new").replace(in_work(ctx, "result"))
        stored = site.await_row(task, "its protection", protection="protected")["checkpoint_bytes"]
        ctx.expect(stored, "it counts as protected by its image")
        site.await_row(job.pid, "the protection of its shell", protection="protected")
        expect_recovery(ctx, site, job)
        ctx.expect((got := in_work(ctx, "result").read_bytes()) == b"valuable", f"it has written {got!r}")


def case_the_node_answers_queries_about_dev_null(ctx):
    code = """
from os import fstat, isatty, lseek
print({(isatty(0), lseek(0, 5, 0)) for _ in range(1000)}, fstat(0).st_rdev)"""
    calls = stats_of(ctx, ["sh", "-c", 'exec python3 -Sc "$0" </dev/null', code])["calls"]
    for name in "ioctl", "lseek":
        ctx.expect(calls[name]["forwarded"] < 500, f"{name}: {calls[name]}")

"""A new program is protected by its image alone, and its first queries cost few round trips."""
import pathlib
import signal

from context import wait_until
from delegations import stats_of, users_file
from harness.mortal_nodes import mortal_cluster
from recovering import finish, in_work

# Its last act before it waits is to handle SIGBUS, which a test can see without touching its file.
TASK = """
import os, signal, sys, time
def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)
former = [signal.signal(signal.SIGFPE, signal.SIG_IGN), signal.signal(signal.SIGILL, print)]
wait_for("begin")
result = os.open("result", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
for text in sys.argv[1:]:
    os.write(result, text.encode())
former.append(signal.signal(signal.SIGBUS, print))
wait_for("go")
print(*map(int, former))"""
# It runs the task as a compiler's driver runs a pass.
DRIVER = """
import os, sys
if not os.path.exists("result"):
    os.close(os.open("result", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
os.waitpid(os.posix_spawn(sys.executable, [sys.executable, "-BSc", *sys.argv[1:]], os.environ), 0)"""


def start_task(ctx, site, *texts):
    """It inherits that SIGILL is ignored. Returns the job, and the size of the task's checkpoint."""
    job = site.cluster.start("env", "--ignore-signal=ILL", ctx.stage.omxsup, "run", "--on=lab7", "--recover=auto",
                             "--grace=0", "/usr/bin/python3", "-BSc", DRIVER, TASK, *texts)

    def is_in_wait4():
        return pathlib.Path(f"/proc/{job.pid}/syscall").read_text().startswith("61 ")

    def is_waiting():
        lines = pathlib.Path(f"/proc/{task}/status").read_text().splitlines()
        return int(dict(line.split(":", 1) for line in lines)["SigCgt"], 16) >> (signal.SIGBUS - 1) & 1
    wait_until(ctx, lambda: {job.pid} < set(site.rows()), "the task is not started")
    task, = set(site.rows()) - {job.pid}
    wait_until(ctx, is_in_wait4, "the driver does not wait")
    site.cluster.omxsup("checkpoint", job.pid)
    wait_until(ctx, is_in_wait4, "the driver does not wait again")
    in_work(ctx, "begin").touch()
    wait_until(ctx, is_waiting, "the task does not begin")
    return job, site.await_row(task, "its protection", protection="protected")["checkpoint_bytes"]


def expect_recovery(ctx, site, job, result):
    site.nodes["lab7"].kill()
    in_work(ctx, "go").touch()
    ctx.expect((out := finish(ctx, job)) == b"0 1 0\n", f"its former actions were {out!r}")
    ctx.expect((got := in_work(ctx, "result").read_bytes()) == result, f"it has written {got!r}")


def case_a_task_that_sets_handlers_and_fills_a_temporary_file_needs_no_checkpoint(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, stored = start_task(ctx, site, "one", "two")
        ctx.expect(not stored, f"it has a checkpoint of {stored} bytes")
        expect_recovery(ctx, site, job, b"onetwo")


def case_a_task_that_truncates_any_other_file_does_not_do_that_again(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        users_file(ctx, "result", b"")
        job, stored = start_task(ctx, site, "draft")
        ctx.expect(stored, "it counts as protected by its image")
        users_file(ctx, "new", b"valuable")
        in_work(ctx, "new").replace(in_work(ctx, "result"))
        expect_recovery(ctx, site, job, b"valuable")


def case_a_truncation_is_not_repeated_over_what_another_process_has_written(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, _ = start_task(ctx, site)
        site.nodes["lab7"].freeze()
        in_work(ctx, "result").write_bytes(b"other")
        site.nodes["lab7"].kill()
        in_work(ctx, "go").touch()
        err = job.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(in_work(ctx, "result").read_bytes() == b"other", f"the other data is gone: {err!r}")


def case_a_truncation_is_not_repeated_on_a_file_that_has_replaced_the_temporary_one(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, _ = start_task(ctx, site, "draft")
        site.nodes["lab7"].freeze()
        users_file(ctx, "new", b"valuable")
        in_work(ctx, "new").replace(in_work(ctx, "result"))
        site.nodes["lab7"].kill()
        in_work(ctx, "go").touch()
        err = job.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(in_work(ctx, "result").read_bytes() == b"valuable", f"the other data is gone: {err!r}")


def case_the_node_answers_queries_about_dev_null(ctx):
    code = """
from os import fstat, isatty, lseek
print({(isatty(0), lseek(0, 5, 0)) for _ in range(1000)}, fstat(0).st_rdev)"""
    calls = stats_of(ctx, ["sh", "-c", 'exec python3 -Sc "$0" </dev/null', code])["calls"]
    for name in "ioctl", "lseek":
        ctx.expect(calls[name]["forwarded"] < 500, f"{name}: {calls[name]}")

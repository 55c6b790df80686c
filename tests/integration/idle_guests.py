"""Home does not poll guests that only wait, and notices when one of them wakes."""
import os
import pathlib
import re
import signal
import time

from context import guest_of, tracer_of
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from risk_reports import PYTHON, next_line

WORKERS = 30
# A worker that wakes changes so much memory that only its own work can pay for a checkpoint.
POOL = f"""import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print()
input()
for _ in range({WORKERS}):
    if os.fork() == 0:
        os.write(1, b"%d\\n" % os.getpid())
        signal.sigwait([signal.SIGUSR1])
        memory = b"x" * (8 << 20)
        os.write(1, b"awake\\n")
        while True:
            pass
signal.pause()
"""


def reads_in_a_second(pid):
    def reads():
        return int(re.search(r"syscr: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text())[1])
    before = reads()
    time.sleep(1)  # That nothing happens is what is tested.
    return reads() - before


def case_idle_guests_are_not_polled_until_they_wake(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run("--summary", "--grace=0", *PYTHON, POOL)
        next_line(ctx, job.stdout)
        site.send(job.pid, "lab7")
        site.cluster.omxsup("lock", job.pid)
        site.cluster.omxsup("migrate", job.pid, "balance")
        os.write(job.stdin.fileno(), b"\n")
        pids = [int(next_line(ctx, job.stdout)) for _ in range(WORKERS)]
        ctx.expect({site.rows()[pid]["place"] for pid in pids} == {"lab7"}, f"ps shows {site.rows()}")
        worker = tracer_of(guest_of(job.pid))
        await_value(lambda: reads_in_a_second(worker), WORKERS.__gt__, "the node's worker to come to rest")

        os.kill(pids[0], signal.SIGUSR1)
        next_line(ctx, job.stdout)
        site.await_row(pids[0], "the checkpoint that it has earned", protection="protected")
        await_value(lambda: [site.cluster.json("why", pid)["runnable"] for pid in pids[:2]],
                    lambda runnable: runnable[0] > 0.5 and runnable[1] == 0, "the balancer to see who computes")
        site.cluster.omxsup("cancel", "--kill-after=0", job.pid)
        job.communicate(timeout=ctx.stage.timeout_s)

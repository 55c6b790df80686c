"""A cluster of two machines that shows as many CPUs as a real one."""
import contextlib
import os
import subprocess

from context import wait_until
from harness.processes import tracer_of
from interface import Script
from refused_moves import cluster_of_two

CPUS = 136


@contextlib.contextmanager
def big_cluster(ctx, cpus=CPUS, script=None):
    """Yields a Script. strace changes the affinity that beta's daemon reads, so its guests still run on real CPUs."""
    added = cpus - len(os.sched_getaffinity(0))
    if added < cpus // 2:
        ctx.skip("this machine has too many CPUs")
    script = script or Script(ctx)
    cluster_of_two(ctx, script)
    daemon, mask = ctx.stage.nodes["beta"].pid, ((1 << added) - 1).to_bytes(128, "little").hex()
    with subprocess.Popen(["strace", "-qq", "-o/dev/null", f"-p{daemon}", "-etrace=sched_getaffinity",
                           f"-einject=sched_getaffinity:poke_exit=@arg3={mask}"]) as strace:
        try:
            wait_until(ctx, lambda: tracer_of(daemon) or strace.poll() is not None, "strace does not attach")
            if strace.poll() is not None:
                ctx.skip("strace may not attach to the daemon")
            wait_until(ctx, lambda: int(script.call("nodes", "--cpus")[0]) == cpus, f"there are no {cpus} CPUs")
            yield script
        finally:
            strace.terminate()

"""A cluster with keys of home and some hosts, in which nobody runs jobs, and what the benchmarks count there."""
import contextlib
import os
import pathlib
import sys
import threading
import time

from harness import isolation, processes
from harness.mortal_nodes import MortalCluster
from harness.cluster import Cluster
from harness.stage import Stage
from harness.user import User

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def staged(build):
    isolation.enter_private_network()
    if not isolation.is_private() or len(os.sched_getaffinity(0)) < 2:
        sys.exit("the hosts need root and two CPUs")
    processes.adopt_orphans()
    stage = Stage(os.path.abspath(f"{build}/supervisor/omxsup"), User("nobody"), processes.PATIENCE_S)
    stage.fresh_work()
    try:
        yield stage
    finally:
        processes.kill_all(processes.descendants())
        stage.remove()


@contextlib.contextmanager
def cold_site(stage, *names):
    """Home has one CPU, and the nodes share another. Without names there is one, which is called node."""
    home_cpu, node_cpu = sorted(os.sched_getaffinity(0))[:2]
    with Cluster(stage, home_cpu=home_cpu) as cluster:
        yield MortalCluster(cluster, dict.fromkeys(names or ["node"], ()), node_cpu)


def finish(job):
    error = job.communicate()[1]
    if job.returncode:
        sys.exit(f"{job.args} has failed: {error.decode()[-2000:]}")


def seconds_of(start):
    began = time.monotonic()
    finish(start())
    return time.monotonic() - began


def busy_seconds(cpu):
    ticks = [int(word) for word in pathlib.Path("/proc/stat").read_text().split(f"cpu{cpu} ")[1].split()[:7]]
    return (sum(ticks) - ticks[3] - ticks[4]) / TICKS_PER_S


def bytes_of_home():
    """What home's interface has received and sent."""
    counts = pathlib.Path("/proc/net/dev").read_text().split("bridge:")[1].split()
    return int(counts[0]), int(counts[8])


class OwnTime:
    """Adds up the CPU time of omxsup's processes by name, while a `with` statement lasts.

    A job's supervisors are nobody's children when they end, so their time has to be read before that.
    """

    def __init__(self):
        self.latest, self.is_over = {}, threading.Event()
        self.sampler = threading.Thread(target=self._sample_until_over)

    def __enter__(self):
        self._sample()
        self.first = dict(self.latest)
        self.sampler.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.sampler.join()
        self._sample()

    def seconds(self, name=""):
        return sum(ticks - self.first.get(key, 0) for key, ticks in self.latest.items() if name in key[1]) / TICKS_PER_S

    def _sample_until_over(self):
        while not self.is_over.wait(0.25):
            self._sample()

    def _sample(self):
        for pid in processes.descendants():
            with contextlib.suppress(OSError):
                head, _, tail = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")
                if (name := head.partition("(")[2]).startswith("omxsup"):
                    self.latest[pid, name] = sum(map(int, tail.split()[11:13]))

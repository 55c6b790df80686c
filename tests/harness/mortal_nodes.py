"""A cluster with keys whose nodes can lose their power or their cable. Every daemon is the ordinary user's."""
import contextlib
import os
import pathlib
import re
import signal
import tempfile
import urllib.request

from . import isolation, processes
from .cluster import Cluster, await_value


class MortalNode:
    def __init__(self, cluster, name, cpu, options):
        self.cluster, self.host, self.options = cluster, cluster.host(name, cpu), options
        self.start()

    def start(self):
        self.daemon = self.host.daemon(*self.options)

    def _signal_all(self, number):
        for pid in self.daemon.pid, *processes.descendants(self.daemon.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def freeze(self):
        self._signal_all(signal.SIGSTOP)

    def kill(self):
        self._signal_all(signal.SIGKILL)
        self.daemon.process.send_signal(signal.SIGCONT)  # nsenter stops when the daemon does.
        self.daemon.process.wait()

    def fail(self, how):
        self.kill() if how == "killed" else self.host.cut(True)

    def snapshots(self):
        """The parked forks from which checkpoints are being sent."""
        found = []
        for pid in processes.descendants(self.daemon.pid):
            with contextlib.suppress(OSError):
                status = pathlib.Path(f"/proc/{pid}/status").read_text()
                if status.startswith("Name:\tstub\n") and re.search(r"NSpid:.*\t[1-4]\d(\t32\d+)?\n", status):
                    found += [pid] * ("tracing stop" in status)
        return found

    def tracks_writes(self):
        for pid in processes.descendants(self.daemon.pid):
            with contextlib.suppress(OSError):
                if re.search(r"VmFlags:.* uw", pathlib.Path(f"/proc/{pid}/smaps").read_text()):
                    return True
        return False

    def guest_count(self):
        names = (pathlib.Path(f"/proc/{pid}/comm") for pid in processes.descendants(self.daemon.pid))
        count = 0
        for name in names:
            with contextlib.suppress(OSError):
                count += not name.read_text().startswith("omxsup")
        return count


class MortalCluster:
    def __init__(self, cluster, nodes, cpu):
        self.cluster, self.stage = cluster, cluster.stage
        cluster.environment["XDG_CONFIG_HOME"] = tempfile.mkdtemp(dir=self.stage.directory)
        self.stage.user.give(cluster.environment["XDG_CONFIG_HOME"])
        cluster.omxsup("cluster", "init", "--no-start")
        self._start_home()
        self.nodes = {name: MortalNode(cluster, name, cpu, options) for name, options in nodes.items()}
        self.await_nodes()

    def _start_home(self):
        self.home = self.cluster.daemon("--name=head", "--metrics=127.0.0.1:0")

    def restart(self):
        """All daemons are killed, and start again."""
        for node in self.nodes.values():
            node.kill()
        processes.kill_all([self.home.pid, *processes.descendants(self.home.pid)])
        self.home.process.wait()
        self._start_home()
        for node in self.nodes.values():
            node.start()
        self.await_nodes()

    def crash(self, name):
        """Returns when the node's guests are recovered or lost. A file that one waits for must not appear before."""
        def is_affected(row):
            return row["place"] in (name, "?") or row["protection"] == "recovering"
        self.nodes[name].kill()
        await_value(lambda: list(filter(is_affected, self.rows().values())), [].__eq__, f"the guests to leave {name}")

    def await_nodes(self):
        await_value(self.cluster.usable_nodes, sorted(["head", *self.nodes]).__eq__, "all nodes")

    def write_policy(self, text):
        path = pathlib.Path(self.cluster.environment["XDG_CONFIG_HOME"], "omxsup", "policy.toml")
        path.write_text(text)
        self.stage.user.give(path)

    def run(self, *words, **variables):
        return self.cluster.start(self.stage.omxsup, "run", *words, **variables)

    def rows(self):
        return {row["pid"]: row for row in self.cluster.json("ps")}

    def await_row(self, pid, what, **wanted):
        def fits(row):
            return row is not None and all(row[field] == value for field, value in wanted.items())
        return await_value(lambda: self.rows().get(pid), fits, what)

    def send(self, pid, name):
        """Once it runs its own program."""
        await_value(lambda: self.rows().get(pid, {}).get("program", "omxsup"),
                    lambda path: "omxsup" != os.path.basename(path),
                    "the program to start")
        self.cluster.omxsup("migrate", pid, name)

    def metrics(self):
        port = re.search(r":(\d+)/metrics", self.home.log())[1]
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{port}/metrics", timeout=processes.PATIENCE_S) as answer:
            lines = answer.read().decode().splitlines()
        return {line.split()[0]: float(line.split()[1]) for line in lines if not line.startswith("#")}


@contextlib.contextmanager
def mortal_cluster(ctx, one_cpu_each=False, home_cgroups=None, **nodes):
    """The keywords name the nodes, and give their options."""
    cpus = sorted(os.sched_getaffinity(0))
    if not isolation.is_private() or (one_cpu_each and len(cpus) < 2):
        ctx.skip("hosts need root and two CPUs")
    with Cluster(ctx.stage, home_cpu=cpus[0] if one_cpu_each else None, home_cgroups=home_cgroups) as cluster:
        site = MortalCluster(cluster, nodes, cpus[1] if one_cpu_each else None)
        yield site
        for node in site.nodes.values():
            node.kill()

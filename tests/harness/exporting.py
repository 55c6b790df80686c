"""Home and two hosts that export directories, with `omxsup mount` at home."""
import contextlib
import os
import pathlib
import stat
import subprocess

from . import isolation
from .cluster import HOME_ADDRESS, Cluster, await_value
from .processes import PATIENCE_S


def run(*words):
    subprocess.run(list(map(str, words)), check=True)


def give_fuse_device(mode=0o666):
    """Moves this process into a mount namespace with a /dev/fuse of its own. False if that is not allowed here."""
    if not isolation.is_private() or not os.path.exists("/dev/fuse") or not isolation.enter_private_mounts():
        return False
    run("mount", "-t", "tmpfs", "devices", "/mnt")
    os.mknod("/mnt/fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
    os.chmod("/mnt/fuse", mode)
    run("mount", "--bind", "/mnt/fuse", "/dev/fuse")
    run("umount", "/mnt")
    return True


class ExportingHost:
    """It exports /scratch, and /genomes read-only. `disk` is its root as the test sees it."""

    def __init__(self, cluster, name, *options):
        self.host, self.name, self.options = cluster.host(name), name, options
        self.disk = pathlib.Path(f"/proc/{self.host.pid}/root")
        for directory in "scratch", "genomes":
            (self.disk / directory).mkdir()
            cluster.stage.user.give(self.disk / directory)
        self.address = f"{self.host.address}:7117"
        self.start()

    def start(self):
        options = "--export=scratch=/scratch", "--export=genomes=/genomes:ro", *self.options
        has_keys = self.host.cluster.stage.keys
        self.node = self.host.daemon(*options) if has_keys else self.host.plain_daemon("--join", HOME_ADDRESS, *options)

    def bytes_on_link(self):
        lines = pathlib.Path(f"/proc/{self.host.pid}/net/dev").read_text().splitlines()
        counts = next(line.split() for line in lines if "eth0:" in line)
        return int(counts[1]) + int(counts[9])

    def limit_to_a_gigabit(self):
        limit = "root tbf rate 1gbit burst 1m latency 50ms".split()
        run("tc", "qdisc", "add", "dev", self.host.cable, *limit)
        run("nsenter", f"--net=/proc/{self.host.pid}/ns/net", "tc", "qdisc", "add", "dev", "eth0", *limit)


class Exporting:
    def __init__(self, cluster, options):
        self.cluster, self.stage = cluster, cluster.stage
        own = pathlib.Path(self.stage.work, "own")
        self.shell(f"mkdir {own}")
        self.home = cluster.daemon("--name=desk", f"--export=scratch={own}", *[] if self.stage.keys else ["--insecure"])
        self.alpha, self.beta = ExportingHost(cluster, "alpha", *options), ExportingHost(cluster, "beta")
        await_value(cluster.usable_nodes, ["alpha", "beta", "desk"].__eq__, "three nodes")

    def shell(self, script):
        """What the user's script prints, errors included. Only that user can enter the mount."""
        process = self.cluster.start("bash", "-c", f"exec 2>&1\n{script}")
        return process.communicate(timeout=2 * PATIENCE_S)[0].decode().strip()

    @contextlib.contextmanager
    def mounted(self, name):
        self.cluster.omxsup("mount", name)
        try:
            yield
            self.cluster.omxsup("mount", "--unmount", name)
        except BaseException:
            run("umount", "--lazy", os.path.join(self.stage.work, name))
            raise


@contextlib.contextmanager
def exporting(stage, *options):
    """The mount is `mfs` in the working directory. `options` are for alpha's node."""
    with Cluster(stage) as cluster:
        hosts = Exporting(cluster, options)
        with hosts.mounted("mfs"):
            yield hosts

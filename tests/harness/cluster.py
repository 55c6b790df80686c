"""Hosts for tests of a cluster. Home is the test's own network namespace, and each other host hangs on a bridge there.

A host has its own network, mounts, process numbers and name, and a root that holds nothing but omxsup and the
test's directory for flight records.
"""
import json
import os
import signal
import subprocess
import time

from .processes import PATIENCE_S, Child, descendants, describe, kill_all

HOME_ADDRESS = "10.98.0.1"

# The first process of a host. It ends, and the host with it, when its standard input does.
BOOT = """
set -e
hostname "$1"
mount -t tmpfs -o mode=755 root "$2"
cd "$2"
mkdir proc dev old events
mount --bind "$4" events
touch omxsup
mount --bind -o ro "$3" omxsup
cp "$(command -v busybox)" busybox
touch dev/null dev/urandom
for device in null urandom; do mount --bind /dev/$device dev/$device; done
mount -t proc proc proc
pivot_root . old
exec /busybox sh -c '/busybox umount -l /old; echo up; while read -r line; do :; done'
"""


def ip(*words, inside=()):
    subprocess.run([*inside, "ip", *map(str, words)], check=True, capture_output=True)


class Daemon:
    """A running `omxsup node`."""

    def __init__(self, stage, words, environment, **how):
        self.log_path = os.path.join(stage.directory, f"daemon-{time.monotonic_ns()}.log")
        with open(self.log_path, "wb") as log:
            self.process = Child(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd="/",
                                 start_new_session=True, **how)
        end = time.monotonic() + PATIENCE_S
        while "listening on" not in self.log():
            if self.process.poll() is not None or time.monotonic() > end:
                raise RuntimeError("the daemon did not start:\n" + self.log())
            time.sleep(0.005)
        self.address = self.log().partition(" listening on ")[2].split()[0]
        # nsenter stays behind as the daemon's parent.
        self.pid = descendants(self.process.pid)[0] if words[0] == "nsenter" else self.process.pid

    def log(self):
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def stop(self, number=signal.SIGTERM):
        if self.process.poll() is None:
            os.kill(self.pid, number)
        try:
            return self.process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            left = "\n".join(map(describe, [self.pid, *descendants(self.pid)]))
            raise RuntimeError(f"the daemon did not stop:\n{self.log()[-3000:]}{left}") from None


class Host:
    def __init__(self, cluster, name, number, cpu):
        self.cluster, self.name, self.cpu = cluster, name, cpu
        self.address, self.cable = f"10.98.0.{number}", f"cable{number}"
        root = os.path.join(cluster.stage.directory, name)
        os.makedirs(root, exist_ok=True)
        self.init = Child(["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "sh", "-c", BOOT, "sh",
                           name, root, cluster.stage.omxsup, cluster.stage.events],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if self.init.stdout.readline() != b"up\n":
            raise RuntimeError(f"host {name} did not come up")
        self.pid = descendants(self.init.pid)[0]
        network = ["nsenter", f"--net=/proc/{self.pid}/ns/net"]
        ip("link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", self.pid)
        ip("link", "set", self.cable, "master", "bridge", "up")
        ip("address", "add", self.address + "/24", "dev", "eth0", inside=network)
        for interface in "eth0", "lo":
            ip("link", "set", interface, "up", inside=network)

    def inside(self, *words):
        user = self.cluster.stage.user
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--ipc", "--pid",
                f"--setuid={user.uid}", f"--setgid={user.gid}", *words]

    def pin(self):
        if self.cpu is not None:
            os.sched_setaffinity(0, {self.cpu})

    def _start_daemon(self, options, variables):
        environment = self.cluster.environment | {"OMXSUP_EVENT_DIR": "/events"} | variables
        words = self.inside("/omxsup", "node", *options)
        return self.cluster.keep(Daemon(self.cluster.stage, words, environment, preexec_fn=self.pin))

    def plain_daemon(self, *options, **variables):
        return self._start_daemon(("--insecure", *options), variables)

    def daemon(self, *options, **variables):
        """A member of home's cluster. Home's daemon must be running, and admits it at its first start."""
        directory = f"/proc/{self.pid}/root/user"
        if not os.path.exists(directory):
            os.mkdir(directory)
            self.cluster.stage.user.give(directory)
            options += "--token", self.cluster.omxsup("cluster", "token").strip()
        return self._start_daemon(("--join", HOME_ADDRESS, *options),
                                  dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME"), "/user") | variables)

    def spin(self):
        """Starts a process of one of the host's own users. It computes until `end_spinner`."""
        return Child(self.inside("/busybox", "sh", "-c", "while :; do :; done"), preexec_fn=self.pin)

    @staticmethod
    def end_spinner(spinner):
        kill_all(descendants(spinner.pid))
        spinner.wait()

    def cut(self, is_cut):
        ip("link", "set", self.cable, "down" if is_cut else "up")


class Cluster:
    """Use it in a `with` statement. Home's daemon and commands are kept to `home_cpu` and `home_cgroups`."""

    def __init__(self, stage, home_cpu=None, home_cgroups=None):
        self.home_cgroups = home_cgroups
        self.stage, self.home_cpu, self.hosts, self.daemons = stage, home_cpu, [], []
        # The daemons have their default socket, which belongs to their network namespace.
        self.environment = {name: value for name, value in stage.environment().items() if name != "OMXSUP_DAEMON"}

    def __enter__(self):
        ip("link", "add", "bridge", "up", "type", "bridge", "mcast_snooping", "0")
        ip("address", "add", HOME_ADDRESS + "/24", "dev", "bridge")
        return self

    def __exit__(self, kind, *_):
        if kind:
            print(*(daemon.log()[-3000:] for daemon in self.daemons[:3]), sep="\n")
            kill_all(descendants())
        for daemon in self.daemons:
            daemon.stop()
        for host in self.hosts:
            # The kernel removes a namespace's devices some time after its end, and the next cluster needs their names.
            subprocess.run(["ip", "link", "delete", host.cable], check=False, capture_output=True)
            host.init.communicate()
        ip("link", "delete", "bridge")

    def host(self, name, cpu=None):
        self.hosts.append(Host(self, name, len(self.hosts) + 2, cpu))
        return self.hosts[-1]

    def keep(self, daemon):
        self.daemons.append(daemon)
        return daemon

    def _enter_home(self):
        if self.home_cpu is not None:
            os.sched_setaffinity(0, {self.home_cpu})
        if self.home_cgroups:
            self.home_cgroups.enter()
        self.stage.user.become()

    def daemon(self, *options, **variables):
        """Starts a daemon at home."""
        words = [self.stage.omxsup, "node", *options]
        return self.keep(Daemon(self.stage, words, self.environment | variables, preexec_fn=self._enter_home))

    def start(self, *words, stdin=subprocess.PIPE, **variables):
        return self.stage.start(list(map(str, words)), env=self.environment | variables, preexec_fn=self._enter_home,
                                stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def omxsup(self, *words, **variables):
        """Returns what the command prints. It has to succeed."""
        process = self.start(self.stage.omxsup, *words, **variables)
        out, err = process.communicate(timeout=PATIENCE_S)
        if process.returncode != 0:
            raise RuntimeError(f"omxsup {words} ended with {process.returncode}: {err!r}")
        return out.decode()

    def json(self, *words, **variables):
        return json.loads(self.omxsup(*words, "--json", **variables))

    def usable_nodes(self, **variables):
        return sorted(node["name"] for node in self.json("nodes", **variables) if node["usable"])

    def places(self, pids):
        rows = {row["pid"]: row["place"] for row in self.json("ps")}
        return [rows.get(pid) for pid in pids]

    def moves(self, pids):
        return sum(row["moves"] for row in self.json("ps") if row["pid"] in pids)


def await_value(look, is_wanted, what, patience_s=PATIENCE_S):
    """Polls ever more slowly, because the commands that look are load, too."""
    end, pause_s = time.monotonic() + patience_s, 0.02
    while not is_wanted(value := look()):
        if time.monotonic() > end:
            raise RuntimeError(f"waited in vain for {what}; the last look gave {value}")
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, 0.2)
    return value

"""examples/slurm/balance.sbatch on a real Slurm, whose controller and two nodes have namespaces of their own."""
import json
import os
import pathlib
import re
import shutil
import subprocess

from harness import isolation, processes
from harness.cluster import Cluster, await_value, ip
from harness.user import User
from saving import PYTHON

EXAMPLE = pathlib.Path(__file__).parents[2] / "examples/slurm/balance.sbatch"
PATH = "/usr/bin:/bin:/usr/sbin:/sbin"
ADDRESSES = {"control": "10.98.0.2", "one": "10.98.0.3", "two": "10.98.0.4"}
NODES = "one", "two"
# Slurm looks at time limits only every 30 s, and lets a requeued job wait until its credential has expired.
SLURMS_PATIENCE_S = 180

CONFIGURATION = """
ClusterName=test
SlurmctldHost=control
SlurmUser=root
AuthInfo=cred_expire=20
StateSaveLocation=/run/slurm
SlurmdSpoolDir=/run/slurm
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
MpiDefault=none
MailProg=/bin/true
SchedulerParameters=sched_interval=1,batch_sched_delay=0
SlurmdParameters=config_overrides
NodeName=one,two CPUs=1
PartitionName=all Nodes=one,two Default=YES
"""

# The first process of a host, which ends with its standard input. Of /tmp the hosts share only the test's directory.
BOOT = """
set -e
hostname "$1"
mount -t tmpfs -o mode=755 run /run
mkdir /run/munge /run/slurm /run/shared
mount --bind "$2" /run/shared
mount -t tmpfs tmp /tmp
mkdir -p "$2"
mount --bind /run/shared "$2"
for name in hosts nsswitch.conf; do mount --bind "$2/slurm/$name" /etc/$name; done
echo up
while read -r line; do :; done
"""

# In each round two workers compute until the test has seen one on the second node. Each result needs the one before.
ROUNDS = """import hashlib, os, sys, time
def work(digest, results):
    for number in range(4):
        while not os.path.exists(f"begin-{number}"):
            time.sleep(0.2)
        print("begun", file=results, flush=True)
        while not os.path.exists(f"end-{number}"):
            sum(range(5_000_000))
        digest = hashlib.pbkdf2_hmac("sha256", digest, b"salt", 10_000)
        print(digest.hex(), file=results, flush=True)
    os._exit(0)
workers = []
for seed in b"a", b"b":
    ours, theirs = os.pipe()
    os.fork() or work(seed, open(theirs, "w"))
    workers.append(open(ours))
for number in range(4):
    for verb in "begins", "gives":
        print("round", number, verb, [worker.readline() for worker in workers], flush=True)
print([os.wait()[1] for _ in workers])
print("all is done", file=sys.stderr)
"""

OPENS_A_SOCKET = """import os, signal, socket, time
print("ready", flush=True)
while not os.path.exists("open"):
    time.sleep(0.2)
unsavable = socket.socket()
print("opened", flush=True)
signal.pause()
"""


class Slurm:
    """Use it in a `with` statement, within a `Cluster`, whose bridge it needs."""

    def __init__(self, stage):
        self.stage, self.user, self.hosts, self.daemons = stage, User("nobody"), {}, []
        self.directory, self.work = pathlib.Path(stage.directory, "slurm"), pathlib.Path(stage.work)
        self.directory.mkdir(0o755)
        self.user.give(self.work)
        shutil.copy(stage.omxsup, self.directory / "omxsup")
        shutil.copy(EXAMPLE, self.directory)
        (self.directory / "slurm.conf").write_text(CONFIGURATION)
        (self.directory / "hosts").write_text(
            "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))
        (self.directory / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
        (self.directory / "munge.key").touch(0o600)
        (self.directory / "munge.key").write_bytes(os.urandom(128))
        self.environment = {"PATH": f"{self.directory}:{PATH}", "HOME": stage.work, "LANG": "C.UTF-8",
                            "SLURM_CONF": str(self.directory / "slurm.conf"), "OMXSUP_EVENT_DIR": stage.events}

    def __enter__(self):
        for name in ADDRESSES:
            self._boot(name)
        self._start("control", "slurmctld", "-D")
        for name, cpu in zip(NODES, os.sched_getaffinity(0)):
            self._start(name, "taskset", "--cpu-list", str(cpu), "slurmd", "-D")
        await_value(lambda: self.call("sinfo", "--noheader", "--format=%t %D"), "idle 2\n".__eq__, "Slurm's nodes")
        return self

    def __exit__(self, kind, *_):
        if kind:
            for path in *self.directory.glob("*.log"), *self.work.glob("*.err"):
                print(f"{path.name}:\n{path.read_text()[-2000:]}")
        for init, _ in self.hosts.values():
            init.stdin.close()
        for process in self.daemons + [init for init, _ in self.hosts.values()]:
            process.wait(processes.PATIENCE_S)

    def _boot(self, name):
        init = processes.Child(["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc",
                                "bash", "-c", BOOT, "bash", name, self.stage.directory],
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if init.stdout.readline() != b"up\n":
            raise RuntimeError(f"host {name} did not come up")
        pid = processes.descendants(init.pid)[0]
        self.hosts[name] = init, pid
        ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", pid)
        ip("link", "set", name, "master", "bridge", "up")
        ip("address", "add", ADDRESSES[name] + "/24", "dev", "eth0", inside=self._inside(name))
        for interface in "eth0", "lo":
            ip("link", "set", interface, "up", inside=self._inside(name))
        # munged would refuse a key below a directory that an ordinary user owns.
        subprocess.run([*self._inside(name), "cp", "-p", self.directory / "munge.key", "/run/munge"], check=True)
        self._start(name, "munged", "--foreground", "--key-file=/run/munge/munge.key", "--seed-file=/run/munge/seed")
        await_value(pathlib.Path(f"/proc/{pid}/root/run/munge/munge.socket.2").exists, bool, f"munged on {name}")

    def _inside(self, host):
        return ["nsenter", f"--target={self.hosts[host][1]}", "--net", "--mount", "--uts", "--ipc", "--pid"]

    def _start(self, host, *words):
        with open(self.directory / f"{host}.log", "ab") as log:
            self.daemons.append(processes.Child([*self._inside(host), *words], env=self.environment,
                                                stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def call(self, *words, host="control", as_root=False):
        """Returns what the command prints. It has to succeed."""
        user = [] if as_root else [f"--setuid={self.user.uid}", f"--setgid={self.user.gid}"]
        done = subprocess.run([*self._inside(host), *user, "env", "--chdir", self.work, *map(str, words)],
                              env=self.environment, text=True, stdin=subprocess.DEVNULL, capture_output=True,
                              timeout=SLURMS_PATIENCE_S)
        if done.returncode != 0:
            raise RuntimeError(f"{words} ended with {done.returncode}: {done.stderr}")
        return done.stdout

    def temporary_directories(self):
        return [path for name in NODES for path in pathlib.Path(f"/proc/{self.hosts[name][1]}/root/tmp").glob("tmp.*")]


class BatchJob:
    """Slurm's messages and omxsup's go to `err`, so `out` has only what the command prints."""

    def __init__(self, slurm, *command):
        self.slurm = slurm
        self.id = slurm.call("sbatch", "--parsable", "--nodes=2", "--time=60", "--output=%j.out", "--error=%j.err",
                             slurm.directory / EXAMPLE.name, *command).strip()
        self.out, self.err, self.save = (slurm.work / name.format(self.id)
                                         for name in ("{}.out", "{}.err", "omxsup-{}.omx"))

    def facts(self):
        shown = self.slurm.call("scontrol", "show", "job", self.id)
        return dict(re.findall(r"(JobState|Restarts|ExitCode)=(\S+)", shown))

    def await_end(self, state, **more):
        """Waits for the end of its present allocation."""
        facts = await_value(self.facts, lambda now: now["JobState"] not in ("RUNNING", "COMPLETING"),
                            "the allocation to end", SLURMS_PATIENCE_S)
        if not (wanted := {"JobState": state, **more}).items() <= facts.items():
            raise RuntimeError(f"job {self.id} has {facts}, not {wanted}")

    def await_start(self):
        await_value(self.facts, lambda now: now["JobState"] != "PENDING", "an allocation", SLURMS_PATIENCE_S)

    def await_output(self, text):
        await_value(lambda: self.out.read_text() if self.out.exists() else "", lambda now: text in now,
                    f"the output {text!r}", SLURMS_PATIENCE_S)

    def keep_a_guest_on_the_second_node(self):
        """The lock keeps the balancer from bringing it home when it stops computing."""
        def guests():
            rows = json.loads(self.slurm.call("omxsup", "ps", "--json", host="one"))
            return [row["pid"] for row in rows if row["place"] == "two"]
        pid = await_value(guests, bool, "the balancer to use the second node", SLURMS_PATIENCE_S)[0]
        self.slurm.call("omxsup", "lock", pid, host="one")

    def set_time_limit(self, minutes):
        self.slurm.call("scontrol", "update", f"JobId={self.id}", f"TimeLimit={minutes}", as_root=True)


def goes_on_after_each_requeue(ctx, slurm):
    job = BatchJob(slurm, *PYTHON, "-c", ROUNDS)
    # The test shortens the limit when the job is ready, so the warning cannot come too early on a busy machine.
    endings = [lambda: job.set_time_limit(5)] * 2 + [lambda: slurm.call("scontrol", "requeue", job.id, as_root=True)]
    for number in range(4):
        job.await_start()
        (slurm.work / f"begin-{number}").touch()
        job.await_output(f"round {number} begins")
        job.keep_a_guest_on_the_second_node()
        (slurm.work / f"end-{number}").touch()
        job.await_output(f"round {number} gives")
        if endings:
            endings.pop(0)()
            job.await_end("PENDING", Restarts=str(number + 1))
            job.set_time_limit(60)
    job.await_end("COMPLETED", Restarts="3", ExitCode="0:0")
    native = slurm.call(*PYTHON, "-c", ROUNDS)
    ctx.expect(job.out.read_text() == native, f"the output is {job.out.read_text()!r}, natively {native!r}")
    ctx.expect(job.err.read_text().count("all is done\n") == 1, f"its errors are {job.err.read_text()!r}")
    ctx.expect(not job.save.exists(), "the save outlasts the finished job")


def stays_cancelled(slurm):
    job = BatchJob(slurm, "sh", "-c", "echo ready; exec sleep infinity")
    job.await_output("ready")
    slurm.call("scancel", job.id)
    job.await_end("CANCELLED", Restarts="0")


def fails_with_its_status(slurm):
    job = BatchJob(slurm, "sh", "-c", "exit 3")
    job.await_start()
    job.await_end("FAILED", Restarts="0", ExitCode="3:0")


def is_not_requeued_after_a_failed_save(ctx, slurm):
    """It has a save from its first allocation, and in the second it opens a socket, which cannot be saved."""
    job = BatchJob(slurm, *PYTHON, "-c", OPENS_A_SOCKET)
    job.await_output("ready")
    slurm.call("scancel", "--batch", "--signal=TERM", job.id)       # That is what Slurm's warning does.
    job.await_end("PENDING", Restarts="1")
    (slurm.work / "open").touch()
    job.await_output("opened")
    slurm.call("scancel", "--batch", "--signal=TERM", job.id)
    job.await_end("FAILED", Restarts="1")
    ctx.expect(job.save.exists(), "the earlier save is gone")


def case_the_slurm_example_outlasts_time_limits_on_a_real_slurm(ctx):
    if not isolation.is_private() or len(os.sched_getaffinity(0)) < 2:
        ctx.skip("Slurm's nodes need root and two CPUs")
    if not all(shutil.which(name, path=PATH) for name in ("slurmctld", "slurmd", "sbatch", "munged")):
        ctx.skip("Slurm is not installed")
    with Cluster(ctx.stage), Slurm(ctx.stage) as slurm:
        goes_on_after_each_requeue(ctx, slurm)
        fails_with_its_status(slurm)
        is_not_requeued_after_a_failed_save(ctx, slurm)
        stays_cancelled(slurm)
        ctx.expect(not (left := slurm.temporary_directories()), f"keys are left on the nodes: {left}")

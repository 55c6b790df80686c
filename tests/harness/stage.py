"""A directory in which one command runs natively and in other ways, one after the other, under the same path."""
import collections
import contextlib
import os
import random
import resource
import shutil
import signal
import subprocess
import tempfile
import threading
import time

from . import flight_records, killer, mover, processes
from .holds import HoldServer
from .network import BreakingNetwork, DistantNetwork
from .node import Node
from .outcome import Outcome, files_below
from .random_balancer import RandomBalancer

MODES = {"native": None, "home": ["--home"], "balanced": [], "remote": ["--on"], "local": ["--local-node"],
         "epoll": ["--on", "--link=epoll"], "lanes": ["--on"], "lazy": ["--on"], "recalled": ["--on"],
         "moved": ["--on"], "onward": ["--on"], "travelling": ["--on"], "disturbed": ["--on"],
         "moved-and-disturbed": ["--on"], "hurried": ["--on"], "no-room": ["--on", "--no-room"], "spread": ["--on", "--spread"], "spread-and-travelling": ["--on", "--spread"],
         "broken": ["--on", "--grace=20"],
         "moved-and-broken": ["--on", "--grace=20"], "onward-and-broken": ["--on", "--grace=20"],
         "far": ["--on"], "moved-and-far": ["--on"]}
# What a mode asks of its node. `lanes`: every call site is rewritten at its
# first use (docs/internals/island.md); otherwise only hot ones are. `lazy`: data files are mapped as big ones are, however
# small. `recalled`: at random moments one of its processes is asked to come home. `moved`: likewise, and who is home has
# to leave again. `onward`: it goes from node to node. `no-room`: as `recalled`, but home can't take in anybody who may as well stay. `travelling`: among home and two nodes. `disturbed`: signals that they ignore are sent to its processes all
# the time. `spread`: each program begins on another one of two nodes. `broken`: its connections end at random moments
# (breaker.py). `far`: what is said over one connection overtakes what was said over another (distance.py). `without-X`: as if the
# kernel lacked X.
NODE_OPTIONS = {"epoll": ("--link=epoll",), "lazy": ("--lazy-above=0",),
                **dict.fromkeys(("lanes", "broken", "moved-and-broken", "onward-and-broken", "far", "moved-and-far"),
                                ("--lanes=always",))}
MOVED_HOME = ("recalled", "no-room", "moved", "moved-and-broken", "moved-and-disturbed", "moved-and-far", "moved-and-unlike", "hurried",
              "without-precopy", "without-rooms", "without-write-tracking", "without-quiet-clones",
              "moved-and-without-killable-recv")
MOVED_AT_RANDOM = (*MOVED_HOME, "onward", "onward-and-broken", "travelling", "spread-and-travelling")
# `checkpointed`: every effect waits for a checkpoint. `killed`: likewise, while its guests are killed at random moments.
# `worker-killed`: the worker is, with all of them.
KILLING = ("killed", "worker-killed")
for mode in "checkpointed", *KILLING:
    MODES[mode] = ["--on", "--recover=always", "--stats=/dev/null"]
# Under `auto` a run has one kill, because one of many would nearly always meet an exposed process.
KILLING_ONCE = ("killed-auto", "worker-killed-auto")
for mode in KILLING_ONCE:
    MODES[mode] = ["--on", "--recover=auto", "--stats=/dev/null"]
KILLING += KILLING_ONCE
MOVED_AT_RANDOM += KILLING
NETWORKS = {"broken": BreakingNetwork, "far": DistantNetwork}
# `skewed`: a node that was started a day later than home (it sees so; all guests' clocks are home's all the same).
# `hour-ahead`: a node that takes home's CLOCK_REALTIME to be an hour ahead of its own. It isn't, on one machine: whoever
# sees the kernel's clock instead of what the node says of home's is an hour late.
for mode, skew in {"skewed": "0,86400", "hour-ahead": "3600"}.items():
    MODES[mode] = ["--on"]
    NODE_OPTIONS[mode] = ("--test-skew=" + skew,)
for what in ("procmap-query", "sync-wake-up", "waitid", "cache", "userfaultfd", "lent-memory", "precopy", "rooms",
             "write-tracking", "quiet-clones", "killable-recv"):
    MODES["without-" + what] = ["--on"]
    NODE_OPTIONS["without-" + what] = ("--without=" + what,)
for mode in "moved", "lanes":
    MODES[mode + "-and-without-killable-recv"] = ["--on"]
    NODE_OPTIONS[mode + "-and-without-killable-recv"] = (*NODE_OPTIONS.get(mode, ()), "--without=killable-recv")
# `unlike`: a node with another XSAVE layout, on which CPU numbers are folded as for a home with one CPU.
for mode in "unlike", "moved-and-unlike":
    MODES[mode] = ["--on"]
    NODE_OPTIONS[mode] = ("--without=cpu-numbers", "--test-cpu=+cpuid_fault,+xstate:bndcsr,+xstate:xtilecfg")


class TimedOut(Exception):
    pass


class ExposedLoss(Exception):
    """A process was killed while it was exposed, and omxsup has said so. Such a run cannot be compared."""


class Stage:
    def __init__(self, omxsup, user, timeout_s, seed=0):
        self.user, self.timeout_s = user, timeout_s
        self.seed, self.moves, self.haste = seed, collections.Counter(), 1
        self.directory = tempfile.mkdtemp(prefix="omxsup-test-")
        os.chmod(self.directory, 0o755)
        user.give(self.directory)
        self.work = os.path.join(self.directory, "work")
        self.events = os.path.join(self.directory, "events")
        os.mkdir(self.events)
        os.chmod(self.events, 0o1777)
        self.omxsup = self.reachable(omxsup)
        self.build = os.path.dirname(os.path.dirname(omxsup))
        self.holds, self.is_held, self._test_binary = None, False, None
        self.nodes = {}
        self.network, self.network_leads_to, self.breaks = None, None, 0
        self.keys = {}

    def config_directory(self):
        """Where omxsup looks for the user's policy and keys."""
        return os.path.join(self.keys.get("XDG_CONFIG_HOME", os.path.join(self.work, ".config")), "omxsup")

    def make_keys(self):
        """Makes the user a member of a new cluster. Nodes then listen on loopback, and their links are encrypted."""
        self.keys = {"XDG_CONFIG_HOME": os.path.join(self.directory, "config")}
        words = [self.omxsup, "cluster", "init", "--no-start"]
        if self.start(words, cwd=self.directory, stdout=subprocess.DEVNULL).wait() != 0:
            raise RuntimeError("cluster init has failed")

    def test_binary(self):
        if not self._test_binary:
            self._test_binary = self.reachable(os.path.join(self.build, "tests", "holds", "omxsup"), "with-holds")
        return self._test_binary

    @contextlib.contextmanager
    def with_hold_points(self):
        """Meanwhile jobs and nodes run the test binary, steered by `self.holds.plan`, and nothing moves at random."""
        if not self.holds:
            self.holds = HoldServer(self.events)
        product, self.omxsup, self.is_held = self.omxsup, self.test_binary(), True
        try:
            yield
        finally:
            self.omxsup, self.is_held, self.holds.plan = product, False, None

    def reachable(self, path, folder=""):
        if self.user.can_reach(path):
            return os.path.abspath(path)
        os.makedirs(os.path.join(self.directory, folder), exist_ok=True)
        os.chmod(os.path.join(self.directory, folder), 0o755)
        copy = os.path.join(self.directory, folder, os.path.basename(path))
        shutil.copy(path, copy + ".new")        # the former copy may be running
        os.chmod(copy + ".new", 0o755)
        os.rename(copy + ".new", copy)
        return copy

    def environment(self):
        # A fixed one: the same output whoever calls, and nothing of the caller's leaks into a comparison.
        return {"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "HOME": self.work, "LANG": "C.UTF-8",
                "TZ": "UTC", "TMPDIR": self.work, "USER": self.user.name,
                "OMXSUP_GUEST_NICE": "0",          # else the tests that run beside would starve the guests
                "OMXSUP_EVENT_DIR": self.events,
                "XDG_CACHE_HOME": os.path.join(self.directory, "cache"),      # The files in HOME are compared.
                "XDG_STATE_HOME": os.path.join(self.directory, "state"),
                "OMXSUP_DAEMON": os.path.join(self.directory, "daemon")} | self.keys

    def node(self, options=(), under=(), name="testnode"):
        """With these options, and started by the command `under`."""
        key = (name, *under, *options, *["held"] * self.is_held)
        if key not in self.nodes:
            directory = tempfile.mkdtemp(prefix="node", dir=self.directory)
            os.chmod(directory, 0o755)
            self.user.give(directory)
            # What it logs is in the report of a test that fails.
            debug = {k: v for k, v in os.environ.items() if k == "OMXSUP_DEBUG"}
            # It stands for another machine, so it must not become the daemon of home.
            environment = self.environment() | debug | {"OMXSUP_DAEMON": os.path.join(directory, "daemon")}
            self.nodes[key] = Node(self.omxsup, directory, self.user, environment, options, under, name,
                                   listen="127.0.0.1:0" if self.keys else None)
        return self.nodes[key]

    def lose(self, node):
        """As by a power cut. Another thread may see its effects and ask for a new node before this returns."""
        self.forget(node)
        node.process.kill()
        node.process.wait()

    def forget(self, node):
        self.nodes = {key: other for key, other in self.nodes.items() if other is not node}

    def words(self, mode, command, more_options=()):
        """The command line that runs `command` in that mode."""
        if mode == "native":
            return command
        options = list(MODES[mode])
        if "--on" in options:
            node = self.node(NODE_OPTIONS.get(mode, ()))
            network = NETWORKS.get(mode.rpartition("-")[2])
            if network and self.network_leads_to is not node:
                self.breaks += self.network.stop() if self.network else 0
                self.network, self.network_leads_to = network(node, self), node
            addresses = [(self.network if network else node).address]
            if "--spread" in options:
                addresses.append(self.node(under=("env",)).address)
            options[options.index("--on")] = "--on=" + ",".join(addresses)
        return [self.omxsup, "run", *options, *more_options, "--", *command]

    def fresh_work(self):
        if os.path.isdir(self.work):
            shutil.rmtree(self.work)
        os.mkdir(self.work, 0o755)
        self.user.give(self.work)

    def start(self, words, **streams):
        how = {"cwd": self.work, "env": self.environment(), "start_new_session": True, "preexec_fn": self._prepare,
               "umask": 0o022}
        return processes.Child(words, **how | streams)

    def _prepare(self):
        self.user.become()
        for number in signal.SIGINT, signal.SIGQUIT, signal.SIGPIPE:      # a shell's background jobs ignore some
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, [])
        # Core files would differ. Who wants one allows it.
        resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))

    def run(self, mode, command, under=()):
        words = [*under, *self.words(mode, command)]
        self.fresh_work()
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err, self._balancer(mode):
            process = self.start(words, stdin=subprocess.DEVNULL, stdout=out, stderr=err)
            try:
                if mode == "moved-and-disturbed":
                    other = threading.Thread(target=self._disturb, args=(process,))
                    other.start()
                if self.is_held:
                    pass
                elif mode in MOVED_HOME:
                    self._move(process, and_back=mode not in ("recalled", "no-room"), hurried=mode == "hurried")
                elif mode.startswith("onward"):
                    nodes = {"testnode": self.network or self.node(), "other": self.node(name="other")}
                    self._move(process, and_back=False, nodes=nodes)
                elif mode.endswith("travelling"):
                    self._travel(process)
                elif mode in KILLING:
                    self._kill(process, mode, err)
                elif mode == "disturbed":
                    self._disturb(process)
                status = process.wait(self.timeout_s)
            except subprocess.TimeoutExpired:
                out.seek(0), err.seek(0)
                raise TimedOut(self._autopsy(process, out.read(), err.read())) from None
            left = self.leftover_processes()
            out.seek(0), err.seek(0)
            errors, recoveries = killer.RECOVERY_LINE.subn(b"", err.read()) if mode in KILLING else (err.read(), 0)
            self.moves += collections.Counter(recovered=recoveries)
            outcome = Outcome(out.read(), errors, status, files_below(self.work))
        return outcome, left

    def _balancer(self, mode):
        if mode != "balanced":
            return contextlib.nullcontext()
        nodes = [self.node().address, self.node(name="other").address]
        return RandomBalancer(self.environment()["OMXSUP_DAEMON"], nodes, self.seed, self.moves)

    def _move(self, process, and_back, nodes=None, hurried=False):
        """Until it ends: now and then one of the job's processes, its first one or another, comes home, or leaves; or it goes to
        another one of `nodes`. `hurried`: without a pause, and the first one stays at home, where it acts unseen by its supervisor."""
        chance = random.Random(self.seed)
        end = time.monotonic() + self.timeout_s
        supervisor = 0
        while process.poll() is None and time.monotonic() < end:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(chance.uniform(0, 0.001 if hurried else 0.03) / self.haste)
            whose = chance.choice([process.pid, *sorted(processes.descendants(process.pid))]) if nodes else process.pid
            supervisor = processes.tracer_of(whose) or supervisor
            try:
                places = mover.places(supervisor, self.timeout_s) if supervisor else {}
            except TimeoutError:
                raise TimedOut(f"{supervisor} answers nobody\n{self._autopsy(process, b'', b'')}") from None
            ours = sorted(pid for pid, place in places.items() if place != "home" or (and_back and not (hurried and pid == process.pid)))
            if not ours:
                continue
            pid = chance.choice(ours)
            away = nodes or places[pid] == "home"
            wish, place = mover.AWAY if away else mover.HOME, ""
            if nodes:
                wish, place = mover.NEXT_NODE, next(node.address for name, node in nodes.items() if name != places[pid])
            crosses = and_back and not away and chance.random() < 0.25
            try:
                refusal = mover.move(supervisor, pid, wish, self.timeout_s, place, then=[mover.AWAY] if crosses else [])
                if refusal == "" or "a test wants it so" in (refusal or ""):
                    self.moves["refused" if refusal else "away" if away else "home"] += 1
            except TimeoutError as e:
                raise TimedOut(f"{e}\n{self._autopsy(process, b'', b'')}") from None

    def _await_end_or_loss(self, process, err):
        """A job that has lost a process has to end by itself. One that has repeated output may wait for ever."""
        end, has_ended = time.monotonic() + self.timeout_s, False
        while not has_ended and time.monotonic() < end:
            with contextlib.suppress(subprocess.TimeoutExpired):
                has_ended = process.wait(0.05) is not None
            said = os.pread(err.fileno(), 1 << 20, 0)
            if (has_ended and killer.LOSS_OF_AN_EXPOSED_PROCESS in said) or killer.REPEATED_OUTPUT in said:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait(self.timeout_s)
                raise ExposedLoss

    def _kill(self, process, mode, err):
        try:
            killer.kill_at_random(self, process, self.node(), mode.startswith("worker"), mode in KILLING_ONCE)
            if mode in KILLING_ONCE:
                self._await_end_or_loss(process, err)
        except TimeoutError as e:
            raise TimedOut(f"{e}\n{self._autopsy(process, b'', b'')}") from None

    def _disturb(self, process):
        """Until it ends: natively nobody is woken by a signal that he ignores, or sees any other trace of it."""
        chance = random.Random(self.seed)
        end = time.monotonic() + self.timeout_s
        while process.poll() is None and time.monotonic() < end:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(chance.uniform(0, 0.002))
            for pid in (process.pid, *processes.descendants(process.pid)):
                if processes.tracer_of(pid) and processes.ignores(pid, signal.SIGURG):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGURG)

    def _travel(self, process):
        """Until it ends: now and then one of its processes goes home, or to one of two nodes. Who goes to another node than
        its job's leaves its job and has one of its own, and so has what it starts from then on."""
        chance = random.Random(self.seed)
        nodes, begun = [self.node(), self.node(under=("env",))], False
        end = time.monotonic() + self.timeout_s
        while process.poll() is None and time.monotonic() < end:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(chance.uniform(0, 0.1) / self.haste)
            ours = sorted(pid for pid in (process.pid, *processes.descendants(process.pid)) if processes.tracer_of(pid))
            begun = begun or bool(ours)
            ours = sorted({process.pid, *ours})                    # which may have been let go of at home
            if not begun:
                continue
            place = chance.choice(["home", *(node.address for node in nodes)])
            mover = self.start([self.omxsup, "migrate", str(chance.choice(ours)), place], stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL)          # many a one has ended meanwhile
            try:
                mover.communicate(timeout=self.timeout_s)
            except subprocess.TimeoutExpired:
                raise TimedOut(f"migrate to {place} does not end\n" + self._autopsy(process, b"", b"")) from None
            if mover.returncode == 0:
                self.moves["home" if place == "home" else "away"] += 1

    def describe_hang(self):
        """Returns where each process waits. It then ends the jobs, which leave their events."""
        there = processes.descendants()
        report = [line for pid in there for line in (processes.describe(pid), *processes.describe_threads(pid))]
        flight_records.save_after_a_hang()
        processes.kill_all(pid for pid in there if pid not in self.node_pids())
        return "\n".join(report)

    def _autopsy(self, process, out, err):
        report = [f"not finished after {self.timeout_s} s; processes:", self.describe_hang()]
        report += ["stdout so far: " + repr(out[-800:]), "stderr so far: " + repr(err[-800:])]
        process.wait()
        processes.leftovers(self.node_pids())
        return "\n".join(report)

    def node_pids(self):
        return [there.process.pid for there in (*self.nodes.values(), self.network) if there]

    def leftover_processes(self):
        left = processes.leftovers(self.node_pids())
        described = [f"left over: {processes.describe(pid).strip()}" for pid in left]
        described += processes.failed_supervisors if left else []
        processes.failed_supervisors.clear()
        processes.kill_all(left)
        processes.leftovers(self.node_pids())
        return described

    def finish(self):
        """Ends the nodes; what they still hold or say is returned as complaints."""
        complaints = []
        if self.network:
            self.breaks, self.network = self.breaks + self.network.stop(), None
        for node in self.nodes.values():
            complaints += [f"the node keeps {fd}" for fd in node.fd_growth()] if node.process.poll() is None else []
            complaints += node.stop()
        if self.holds:
            self.holds.close()
        return complaints + self.leftover_processes() + flight_records.violations(self.events)

    def remove(self):
        shutil.rmtree(self.directory, ignore_errors=True)

"""At each step of each journey, named by its frame, something is struck: a node, the supervisor, the link, the process, or who has asked.

Afterwards the process is whole in exactly one place, or has ended as it must have. Never two, never hung.
"""
import contextlib
import itertools
import os
import re
import signal
import subprocess
import threading

from attaching import ask
from context import read_line, tracer_of, wait_until
from harness import frames, mover, processes
from harness.tripwire import Tripwire

# (frame, whether it goes to the node). Home commits between the last two; on the way from node to node that is the next one's link.
OUT = [("expect", True), ("expected", False), ("pages_ahead", True), ("arrival", True), ("ready", False), ("pages", True),
       ("image_done", False), ("go_on", True)]
HOME = [("come", True), ("expect", False), ("expected", True), ("pages_ahead", False), ("leave", False), ("let_come", True),
        ("homecoming", False), ("ready", True), ("pages", False), ("kill", True)]
JOURNEYS = {"out": OUT, "home": HOME, "onward": OUT, "parting": OUT}
NUMBERS = itertools.count()


def is_guest(pid, of):
    """Or the stub that is to become it."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/status") as status:
        return re.search(rf"NSpid:\t\d+\t{of}\n", status.read())


class Journey:
    """Of a process with memory enough for some to go ahead. `parting`: its parent, a shell, stays behind."""
    def __init__(self, ctx, way, step, grace_s):
        self.ctx, self.way, self.step = ctx, way, step
        self.first = ctx.stage.node()
        self.node = ctx.stage.node(name="other") if way in ("onward", "parting") else self.first
        self.wire = Tripwire(self.node, os.path.join(ctx.stage.directory, f"wire{next(NUMBERS)}"))
        guest = [ctx.guest("keeps_its_memory"), "by input"]
        if way == "parting":
            guest = ["sh", "-c", '"$@"; exit', "sh", *guest]
        place = self.wire if self.node is self.first else self.first
        self.process = ctx.start([ctx.stage.omxsup, "run", "--on=" + place.address, f"--grace={grace_s}", "--", *guest])
        self.pid = int(read_line(self.process.stdout.fileno(), ctx.stage.timeout_s))
        self.supervisor = tracer_of(self.pid)
        if way == "out":
            ask(ctx, "migrate", self.pid, "home")

    def go(self, act):
        """What `omxsup migrate` has ended with."""
        name, to_node = self.step
        is_asked = threading.Event()                               # the first frame may be quicker than we know by whom
        self.wire.arm(getattr(frames, name.upper()), to_node, lambda: (is_asked.wait(), act()))
        self.asked = self.ctx.start([self.ctx.stage.omxsup, "migrate", str(self.pid), "home" if self.way == "home" else self.wire.address])
        is_asked.set()
        try:
            self.said = self.asked.communicate(timeout=self.ctx.stage.timeout_s)[1]
        except subprocess.TimeoutExpired:
            there = "\n".join(map(processes.describe, processes.descendants()))
            raise RuntimeError(f"{self.way}, at {name}: migrate doesn't end\n{there}") from None
        self.expect(self.wire.tripped.wait(self.ctx.stage.timeout_s), "there was no such step")
        return self.asked.returncode

    def expect(self, condition, what):
        self.ctx.expect(condition, f"{self.way}, at {self.step[0]}: {what}")

    def is_committed(self):
        return self.step == JOURNEYS[self.way][-1]

    def guests(self):
        """On which nodes it has a process. A stub that waits for it is none yet."""
        has_it = lambda pid: is_guest(pid, self.pid) and processes.name_of(pid) != "stub"
        return [node for node in {self.first, self.node} if any(map(has_it, processes.descendants(node.pid)))]

    def is_whole(self, on):
        """And on that node alone; None: at home."""
        wait_until(self.ctx, lambda: self.guests() == ([on] if on else []), f"{self.way}, at {self.step[0]}: not where it should be")
        ended = self.end(b"x")
        self.expect(ended == (0, b"whole\n", b""), f"it has ended with {ended}")

    def source(self):
        return None if self.way == "out" else self.first

    def target(self):
        return None if self.way == "home" else self.node

    def end(self, given=None):
        with contextlib.suppress(subprocess.TimeoutExpired):       # by itself, not for the end of its input
            self.process.wait(0 if given else self.ctx.stage.timeout_s)
        known = len(self.ctx.complaints)
        ended = self.ctx.end(self.process, given)
        self.expect(len(self.ctx.complaints) == known, "see above")
        self.wire.close()
        return ended


def journeys(ctx, *ways, is_given_up=lambda way, step: False):
    """Only of the user that we are: see Tripwire. A node waits for a link that is given up as for any other: then not for long."""
    steps = [(way, step) for way in ways for step in JOURNEYS[way]]
    for way, step in ctx.sample(steps) if ctx.user.uid == os.getuid() else ():
        yield Journey(ctx, way, step, 1 if is_given_up(way, step) else 60)


def lose(ctx, node):
    """With all that runs there, and what it had sent is lost, too."""
    there = processes.descendants(node.pid)
    ctx.stage.lose(node)
    processes.kill_all(there)


def has_died_with_its_node(journey):
    lines = rb"omxsup: [^\n]+\n(omxsup: the job is cancelled because of the loss;[^\n]+\n)?"
    status, out, err = journey.end()
    journey.expect((status, out) == (125, b"") and re.fullmatch(lines, err), f"{status} {out!r} {err!r}")


def case_link_is_cut_at_every_step(ctx):
    """Its job's is joined anew. Without the next node's it goes by way of home instead."""
    for journey in journeys(ctx, *JOURNEYS, is_given_up=lambda way, step: way in ("onward", "parting") and step != OUT[-1]):
        journey.expect(journey.go(journey.wire.cut) == 0, "it hasn't arrived")
        journey.is_whole(journey.target())


def case_node_dies_at_every_step(ctx):
    """The one that it goes to, or comes home from."""
    for journey in journeys(ctx, *JOURNEYS):
        journey.go(lambda: (lose(ctx, journey.node), journey.wire.close()))
        if journey.is_committed() == (journey.way == "home"):
            journey.is_whole(None if journey.node is journey.first else journey.first)
        else:
            has_died_with_its_node(journey)


def case_former_node_dies_at_every_step(ctx):
    """Once the next one has all of it, it may live on there."""
    for journey in journeys(ctx, "onward"):
        arrived = journey.go(lambda: lose(ctx, journey.first)) == 0
        journey.expect(arrived or not journey.is_committed(), "it has died with a node that it had left")
        journey.is_whole(journey.node) if arrived else has_died_with_its_node(journey)


def case_former_node_dies_at_every_step_with_who_stays_behind(ctx):
    for journey in journeys(ctx, "parting"):
        journey.go(lambda: lose(ctx, journey.first))
        journey.process.wait(ctx.stage.timeout_s)
        status, out, err = journey.end(b"x")
        journey.expect(status == 125 and re.fullmatch(rb"(omxsup: [^\n]+\n)+", err), f"its shell has ended with {status} {err!r}")
        journey.expect(out == b"whole\n" or not (out or journey.is_committed()), f"it has said {out!r}")


def tells_at_most_of_the_death(errors, node=b"testnode"):
    """The other node's supervisor tells of it, unless it has ended for lack of work by then."""
    return re.fullmatch(rb"(omxsup: the supervisor for node %s has died .*\n)?" % node, errors)


def case_supervisor_dies_at_every_step_with_who_stays_behind(ctx):
    """Who has got one of its own lives on."""
    for journey in journeys(ctx, "parting", is_given_up=lambda *_: True):
        journey.go(lambda: os.kill(journey.supervisor, signal.SIGKILL))
        ended = journey.end(b"x")
        output = b"whole\n" if journey.is_committed() else b""
        journey.expect(ended[:2] == (-signal.SIGKILL, output) and tells_at_most_of_the_death(ended[2]), f"{ended}")


def case_supervisor_dies_at_every_step(ctx):
    """Who runs at home still goes on. A deputy is nothing without it, and no guest is left."""
    for journey in journeys(ctx, "out", "home", "onward", is_given_up=lambda *_: True):
        journey.go(lambda: (os.kill(tracer_of(journey.pid) or journey.supervisor, signal.SIGKILL), journey.wire.close()))
        if journey.way == "out" and journey.step in OUT[:2]:
            journey.is_whole(None)
        else:
            ended = journey.end(b"x")
            # Either may be while it runs on beside its memory, and while it is just becoming itself again.
            runs_at_home = (journey.way, journey.step) in (("out", OUT[2]), ("home", HOME[-1]))
            is_quiet = tells_at_most_of_the_death(ended[2], b"(testnode|other)") if journey.way == "onward" else not ended[2]
            journey.expect(ended[:2] == (-signal.SIGKILL, b"") and is_quiet or runs_at_home and ended == (0, b"whole\n", b""), f"{ended}")


def case_supervisor_fails_at_every_step_of_passing_a_deputy_on(ctx):
    """These are no frames but system calls, at which strace strikes. If one fails, it goes by way of home."""
    faults = ["memfd_create:error=EMFILE:when=1", "write:error=ENOSPC:when=1", "memfd_create:signal=KILL"]
    for fault in faults if ctx.user.uid == os.getuid() else ():
        journey = Journey(ctx, "parting", ("image_done", False), 1)
        tracers = []
        def lie_in_wait():
            call = fault.partition(":")[0]
            tracers.append(ctx.start(["strace", "-e", f"trace={call}", "-e", f"inject={fault}", "-p", str(journey.supervisor)]))
            read_line(tracers[0].stderr.fileno(), ctx.stage.timeout_s)             # "attached"
        status = journey.go(lie_in_wait)
        tracers[0].terminate()
        struck = tracers[0].communicate(timeout=ctx.stage.timeout_s)[1]
        if "error" in fault:
            journey.expect(b"INJECTED" in struck, f"{fault} hasn't happened: {struck!r}")
            journey.expect(status == 0, f"{fault}: migrate has ended with {status}")
            journey.is_whole(journey.node)
        else:
            said = journey.said
            journey.expect(status == 125 and b"its supervisor has ended" in said, f"{fault}: migrate has ended with {status} {said!r}")
            ended = journey.end(b"x")
            journey.expect(ended[:2] == (-signal.SIGKILL, b"") and tells_at_most_of_the_death(ended[2]), f"{fault}: {ended}")


def case_who_arrives_is_first_to_die_while_it_has_another_place(ctx):
    """If the node runs out of memory."""
    def score(journey):
        there = [pid for pid in processes.descendants(journey.node.pid) if is_guest(pid, journey.pid) and not processes.has_ended(pid)]
        return [open(f"/proc/{pid}/oom_score_adj").read() for pid in there]
    usual = ["900\n"]
    for step, wanted in (("expected", ["1000\n"]), ("ready", ["1000\n"]), ("image_done", usual)) if ctx.user.uid == os.getuid() else ():
        journey, seen = Journey(ctx, "out", (step, False), 60), []
        journey.go(lambda: seen.extend(score(journey)))
        journey.expect(seen == wanted, f"its score is {seen}")
        journey.is_whole(journey.node)


def case_process_is_killed_at_every_step(ctx):
    for journey in journeys(ctx, *JOURNEYS):
        journey.go(lambda: os.kill(journey.pid, signal.SIGKILL))
        status, out, _ = journey.end()
        journey.expect((status, out) == (128 + signal.SIGKILL if journey.way == "parting" else -signal.SIGKILL, b""), f"{status} {out!r}")


def case_no_stub_outlives_a_process_that_never_arrived(ctx):
    """Its job goes on, and so does its worker."""
    if ctx.user.uid != os.getuid():                                # see Tripwire
        return
    node = ctx.stage.node()
    wire = Tripwire(node, os.path.join(ctx.stage.directory, f"wire{next(NUMBERS)}"))
    job = ctx.start([ctx.stage.omxsup, "run", "--on=" + wire.address, "--", "sh", "-c", "sh -c 'echo $$; read line'; echo over; read line"])
    pid = int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))
    ask(ctx, "migrate", pid, "home")
    stubs, seen = lambda: [p for p in processes.descendants(node.pid) if is_guest(p, pid)], []

    def strike():
        seen.extend(stubs()), os.kill(pid, signal.SIGKILL)
        wait_until(ctx, lambda: processes.has_ended(pid), "it doesn't end")
    wire.arm(frames.EXPECTED, False, strike)
    ctx.run_beside([ctx.stage.omxsup, "migrate", str(pid), wire.address])
    ctx.expect(read_line(job.stdout.fileno(), ctx.stage.timeout_s) == b"over\n" and seen, "there was no stub")
    wait_until(ctx, lambda: not stubs(), "its stub stays")
    ctx.end(job, b"\n")                                            # until the node has heard its last word
    wire.close()


def case_journey_is_called_off_at_every_step(ctx):
    """By ^C. On the way home it is too late when its pages have been asked for."""
    def interrupt(journey):
        asked = journey.asked
        sleeps = processes.sleeps_of(asked.pid)
        asked.send_signal(signal.SIGINT)
        has_said_so = lambda: processes.sleeps_of(asked.pid) > sleeps and not processes.handles(asked.pid, signal.SIGINT)
        wait_until(ctx, lambda: processes.has_ended(asked.pid) or has_said_so(), "migrate takes no notice")
        mover.move(journey.supervisor, journey.pid, mover.WHOSE, ctx.stage.timeout_s)      # it has heard by then

    for journey in journeys(ctx, *JOURNEYS):
        if journey.is_committed():                                 # nobody waits any more
            journey.end(b"x")
            continue
        status = journey.go(lambda: interrupt(journey))
        in_time = journey.way != "home" or journey.step not in HOME[-3:]
        journey.expect(status == (-signal.SIGINT if in_time else 0), f"migrate has ended with {status}")
        journey.is_whole(journey.target() if status == 0 else journey.source())

"""A refused `migrate` changes nothing. A successful one keeps the job's options, and may follow another move."""
import json
import os
import signal
import struct
import threading

from context import read_line, wait_until
from harness.wiretap import Wiretap
from interface import Script
from peer_links import KEEPER, MIB
from policy_rules import Evaluator, ask
from secure_links import plain_node

GRACE_IN_HELLO = 176
# A timer_create on the CPU clock of another process, which keeps the caller at home. Some kernels refuse that of
# another user, so it is a child's, which then ends.
FOREIGN_TIMER = ("(clock := subprocess.Popen('cat', stdin=subprocess.PIPE), ctypes.CDLL(None).syscall("
                 "222, ~clock.pid << 3 | 2, None, ctypes.byref(ctypes.c_int())), clock.communicate())[1]")


def cluster_of_two(ctx, script):
    """Returns the environment of commands on the other node."""
    there = {"OMXSUP_DAEMON": os.path.join(ctx.stage.directory, "beta", "daemon")}
    beta = script.node("beta", env=there)
    script.node("alpha", "--join", beta.address)
    wait_until(ctx, lambda: "beta" in script.call("nodes")[0], "nodes does not list the other node")
    return there


def is_balanced(script, pid):
    return json.loads(script.call("why", pid, "--json")[0] or "{}").get("balanced")


def start_child(ctx, job):
    """It ends with its parent."""
    return int(ask(ctx, job.process, "(child := subprocess.Popen('cat', stdin=subprocess.PIPE)).pid"))


def case_a_refused_move_leaves_a_process_balanced(ctx):
    script = Script(ctx)
    there = cluster_of_two(ctx, script)
    job = Evaluator(script, "--io-bound")
    job.gives(FOREIGN_TIMER, 0)
    for _ in "to a new supervisor", "within it":
        script.fails("migrate", job.pid, "beta", naming="timer")
        ctx.expect(is_balanced(script, job.pid), "it is not balanced any more")
    ctx.expect(is_balanced(script, start_child(ctx, job)), "its child is not balanced")
    other = Evaluator(script, "--io-bound")
    script.call("ctl", "block", env=there)
    wait_until(ctx, lambda: "blocked" in script.call("nodes")[0], "nodes does not show the block")
    script.fails("migrate", other.pid, "beta", naming="its owner has blocked guests")
    for each in job, other:
        script.ends(each.process, 0, err=r"\A\Z", given=b"")


def case_a_refused_move_leaves_a_job_its_node(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    for options, is_pinned, place in ((["--on", alpha], False, "alpha"), (["--on", alpha], True, "home"),
                                      (["--local-node"], False, "local")):
        job = Evaluator(script, *options)
        job.gives("ctypes.CDLL(None).syscall(425, 0, None)", -1)  # io_uring_setup brings it home.
        job.gives(FOREIGN_TIMER, 0)
        if is_pinned:
            script.call("migrate", job.pid, "home")
        script.fails("migrate", job.pid, beta, naming="timer")
        script.is_at(job.pid, "home")
        script.is_at(start_child(ctx, job), place)
        script.ends(job.process, 0, err=r"\A\Z", given=b"")


def case_the_options_of_a_job_follow_its_processes(ctx):
    script = Script(ctx)
    alpha, beta = ctx.stage.node().address, plain_node(ctx, "beta").address
    for way in "through home", "by a split":
        tap = Wiretap(beta)
        job = Evaluator(script, "--on", alpha, "--grace=77", "--trace=trace", "--stats=stats", "--limit=deputies=5")
        if way == "through home":
            script.call("migrate", job.pid, "home")
        else:
            start_child(ctx, job)
        script.call("migrate", job.pid, tap.address)
        hello = next(sent for sent, _ in tap.connections if sent)
        ctx.expect(struct.unpack_from("<I", hello, GRACE_IN_HELLO) == (77,), f"{way}: --grace is lost")
        job.gives("os.mkdir('/proc/after-the-move')", "ENOENT")
        many = b"[__import__('threading').Thread(target=__import__('signal').pause).start() for _ in range(9)]\n"
        script.ends(job.process, 125, err="deputies", given=many)
        ctx.expect("after-the-move" in script.report("trace"), f"{way}: --trace is lost")
        ctx.expect('"node": "beta"' in script.report("stats"), f"{way}: --stats is lost")


class Gate(Wiretap):
    """Holds up the memory of the first process that comes home, until it is opened."""

    def __init__(self, target):
        super().__init__(target)
        self.is_reached, self.is_open = threading.Event(), threading.Event()

    def inspect(self, record, data):
        if record is self.connections[0][1] and len(record) > MIB:
            self.is_reached.set()
            self.is_open.wait()


def case_a_move_to_a_node_waits_for_a_return_that_is_under_way(ctx):
    def start_waiting(address):
        command = script.start("migrate", job.pid, address)
        said = read_line(command.stderr.fileno(), ctx.stage.timeout_s).decode()
        ctx.expect("its previous move is not over yet" in said, f"migrate says {said!r}")
        return command

    script = Script(ctx)
    alpha, beta = ctx.stage.node(name="alpha"), ctx.stage.node(name="beta")
    for place in "alpha", "beta":
        gate = Gate(alpha.address)
        address = gate.address if place == "alpha" else beta.address
        job = script.start("run", "--on", gate.address, "--recover=off", "--", "/usr/bin/python3", "-Sc", KEEPER)
        checksum = read_line(job.stdout.fileno(), ctx.stage.timeout_s).decode()
        returning = script.start("migrate", job.pid, "home")
        ctx.expect(gate.is_reached.wait(ctx.stage.timeout_s), "it does not come home")
        leaving = start_waiting(address)
        if place == "alpha":
            interrupted = start_waiting(beta.address)
            interrupted.send_signal(signal.SIGINT)
            script.ends(interrupted, -signal.SIGINT, err="called off")
        else:
            again = script.start("migrate", job.pid, "home")
            script.ends(leaving, 125, err="called off")
            leaving = start_waiting(address)
        gate.is_open.set()
        script.ends(returning, 0, out="is home")
        if place == "beta":
            script.ends(again, 0, out="is home")
        script.ends(leaving, 0, out="is on .* stood still")
        script.is_at(job.pid, place)
        script.ends(job, 0, out=rf"\A{checksum}\Z", err=r"\A\Z", given=b"\n")

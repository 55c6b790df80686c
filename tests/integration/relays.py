"""A process moves between nodes, from the job's supervisor for one of them to that for the other."""
import concurrent.futures
import os
import pathlib
import signal
import threading

from context import guests_of, tracer_of, wait_until
from harness import mover, processes
from harness.holds import Plan, Point
from interface import Script
from policy_rules import Evaluator, ask

FORK = "os.fork() or __import__('signal').pause()"
KEEPER = """
import hashlib, os, sys
memory = os.urandom(1 << 20) * 96
while sys.stdin.readline():
    print(hashlib.md5(memory).hexdigest(), flush=True)
"""
KEEPERS_SUM = "os.write(keeper.stdin.fileno(), b'\\n') and keeper.stdout.readline()"


class AtEvent(Plan):
    """Runs `action(tracer)` at the first such event after it has been set. The supervisor stands still meanwhile."""

    def __init__(self, event):
        super().__init__()
        self.event, self.action = event, None

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.on_each(self.event, self._act)

    def _act(self, tracer, _):
        if action := self.action:
            self.action = None
            action(tracer)


class TwoNodes:
    """A job on alpha that has a supervisor for beta too, because a child of it waits there."""

    def __init__(self, ctx, *options, lost="cancel"):
        self.ctx, self.script = ctx, Script(ctx)
        self.alpha, self.beta = (ctx.stage.node(options, name=name) for name in ("alpha", "beta"))
        self.job = Evaluator(self.script, "--on", self.alpha.address, "--grace=1", f"--lost={lost}")
        self.children = []
        self.relay(self.fork(), self.beta)
        self.target = tracer_of(self.children[0])
        wait_until(ctx, lambda: len(guests_of(self.children[0])) == 1, "the old guest remains")

    def value(self, expression):
        return ask(self.ctx, self.job.process, expression)

    def fork(self, expression=FORK):
        self.children.append(int(self.value(expression)))
        return self.children[-1]

    def start_keeper(self):
        pid = self.fork(f"(keeper := subprocess.Popen([sys.executable, '-Sc', {KEEPER!r}], stdin=-1, stdout=-1)).pid")
        return pid, self.value(KEEPERS_SUM)

    def try_relay(self, pid, node):
        """Unlike `omxsup migrate`, this does not fall back to a move through home."""
        return mover.move(tracer_of(pid), pid, mover.NEXT_NODE, self.ctx.stage.timeout_s, node.address)

    def relay(self, pid, node):
        refusal = self.try_relay(pid, node)
        self.ctx.expect(refusal == "", f"{pid} was not relayed: {refusal}")

    def end(self):
        processes.kill_all(self.children)
        self.script.ends(self.job.process, 0)


def case_relayed_processes_share_the_supervisor_of_their_node(ctx):
    site = TwoNodes(ctx)
    pids = [site.fork() for _ in range(6)]
    for pid in pids[::2]:
        site.relay(pid, site.beta)
    with concurrent.futures.ThreadPoolExecutor(len(pids)) as pool:
        list(pool.map(site.relay, pids, [site.alpha, site.beta] * 3))
    tracers = [tracer_of(pid) for pid in pids]
    ctx.expect(tracers == [tracer_of(site.job.pid), site.target] * 3, f"their supervisors are {tracers}")
    site.end()


class StallAtFirstPages(Plan):
    """Stops the next node's worker when it has made room, which is before the first page leaves the former node."""

    def __init__(self):
        super().__init__()
        self.worker, self.is_paced = None, threading.Event()

    def begin(self, tracer):
        if tracer.is_worker:
            tracer.set(Point("frame:expected"), lambda *_: os.kill(self.worker, signal.SIGSTOP))
            tracer.set(Point("frame:pace"), lambda *_: self.is_paced.set())


def case_a_stalled_next_node_holds_up_only_the_process_that_moves(ctx):
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = StallAtFirstPages()
        site = TwoNodes(ctx, "--without=peer-links")
        pid, digest = site.start_keeper()
        plan.worker = tracer_of(guests_of(site.children[0])[0])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            move = pool.submit(site.relay, pid, site.beta)
            ctx.expect(plan.is_paced.wait(ctx.stage.timeout_s), "the former node is not told to hold the pages back")
            site.job.gives("any(os.mkdir(f'made{i}') for i in range(500))", False)
            site.script.call("migrate", site.job.pid, "home")
            ctx.expect(not move.done(), "the relay is over although its node is stopped")
            os.kill(plan.worker, signal.SIGCONT)
            move.result()
        site.job.gives(KEEPERS_SUM, digest)
        site.end()
    return plan.finish()


def case_a_deputy_is_taken_back_if_its_next_supervisor_dies(ctx):
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = AtEvent("process:handing_over")
        site = TwoNodes(ctx, lost="exit")  # The child on beta is lost.
        source = tracer_of(site.job.pid)
        plan.action = lambda _: os.kill(site.target, signal.SIGKILL)
        refusal = site.try_relay(site.job.pid, site.beta)
        ctx.expect(refusal and tracer_of(site.job.pid) == source, f"the answer was {refusal!r}")
        site.job.gives("os.getpid()", site.job.pid)
        site.relay(site.job.pid, ctx.stage.node(name="gamma"))
        site.end()
    return plan.finish()


def case_a_stalled_next_supervisor_holds_up_only_the_deputy_in_transit(ctx):
    """The process has left its supervisor for good by then, and so outlives it."""
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = AtEvent("process:handing_over")
        site = TwoNodes(ctx, lost="exit")  # The command is lost, which would cancel the job.
        pid, source = site.fork(), tracer_of(site.job.pid)
        plan.action = lambda _: os.kill(site.target, signal.SIGSTOP)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(site.try_relay, pid, site.beta)
            wait_until(ctx, lambda: not tracer_of(pid), "the deputy is not in transit")
            site.job.gives("os.mkdir('made')", None)
            os.kill(source, signal.SIGKILL)
            os.kill(site.target, signal.SIGCONT)
        site.script.is_at(pid, "beta")
        processes.kill_all(site.children)
        site.script.ends(site.job.process, -signal.SIGKILL)
    return plan.finish()


def case_an_aborted_relay_leaves_the_next_nodes_link_fit_for_another(ctx):
    return abort_at_each_stage(ctx)


def case_a_relay_without_a_peer_link_can_be_aborted_at_each_stage(ctx):
    return abort_at_each_stage(ctx, "--without=peer-links")


def abort_at_each_stage(ctx, *options):
    """The process is called home at each stage, so the node has a stub, pre-copied memory, or all of the process."""
    stages = ["frame:expected", "frame:expect", "relay:dumping", "relay:transferring", "frame:image_done"]
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = AtEvent("|".join(stages))
        site = TwoNodes(ctx, *options)
        pid, digest = site.start_keeper()

        def call_home(tracer):
            if tracer.event == stage:
                plan.request(tracer, pid, mover.HOME)
                if tracer.pid == site.target:  # It goes on only when the other supervisor has acted on the request.
                    mover.move(tracer_of(site.job.pid), pid, mover.WHOSE, ctx.stage.timeout_s)
            else:
                plan.action = call_home

        for stage in ctx.sample(stages) if options else stages:
            plan.action = call_home
            ctx.expect(site.try_relay(pid, site.beta), f"the relay was not aborted at {stage}")
            site.script.call("migrate", pid, "home")
            site.script.call("migrate", pid, site.alpha.address)
        site.relay(pid, site.beta)
        site.job.gives(KEEPERS_SUM, digest)
        ctx.expect(tracer_of(pid) == site.target, "the supervisor for beta has ended")
        site.end()
    return plan.finish()


READER = """
import os
file, closed = os.open("input", os.O_RDONLY), os.open("input", os.O_RDONLY)
print("ready", flush=True)
while not os.path.exists("start"):
    pass
first = os.read(file, 2) + os.read(closed, 1)
os.close(closed)
while not os.path.exists("stop"):
    pass
print(first + os.read(file, 9))
"""


def case_a_rollback_undoes_what_was_done_on_the_former_node(ctx):
    """An offset has moved and a descriptor has been closed between the checkpoint and the relay."""
    script, work = Script(ctx), pathlib.Path(ctx.stage.work)
    alpha, beta = (ctx.stage.node(name=name) for name in ("alpha", "beta"))
    (work / "input").write_text("abcdef")
    job = script.start("run", "--on", alpha.address, "--recover=auto", "--", "/usr/bin/python3", "-Sc", READER)
    script.says(job, "ready")
    script.call("checkpoint", job.pid)
    (work / "start").touch()
    wait_until(ctx, lambda: not os.path.exists(f"/proc/{job.pid}/fd/4"), "it does not close its file")
    refusal = mover.move(tracer_of(job.pid), job.pid, mover.NEXT_NODE, ctx.stage.timeout_s, beta.address)
    ctx.expect(refusal == "", f"it was not relayed: {refusal}")
    processes.kill_all(guests_of(job.pid))
    script.is_at(job.pid, "home")
    (work / "stop").touch()
    script.ends(job, 0, out="^b'abacdef'$", err="continues at home")


def case_rewritten_code_is_restored_after_its_last_user_has_ended(ctx):
    script, guest = Script(ctx), ctx.guest("outlives_its_threads")
    for place in "home", ctx.stage.node(name="beta").address:
        job = script.start("run", "--on", ctx.stage.node().address, "--", guest, "waits")
        script.says(job, "ready")
        tasks = f"/proc/{guests_of(job.pid)[0]}/task"
        wait_until(ctx, lambda: len(os.listdir(tasks)) == 1, "its thread does not end")
        script.call("migrate", job.pid, place)
        job.send_signal(signal.SIGUSR1)
        script.ends(job, 0, out="done")


def case_a_refused_relay_harms_no_process(ctx):
    """The deputy's own traps would let a blocked SIGTRAP through, and a non-dumpable deputy's maps cannot be read."""
    site = TwoNodes(ctx)
    site.value("(signal := __import__('signal')).pthread_sigmask(signal.SIG_BLOCK, [5]), os.kill(os.getpid(), 5)")
    ctx.expect("SIGTRAP" in site.try_relay(site.job.pid, site.beta), "a pending SIGTRAP is no reason to stay")
    site.job.gives("int(signal.sigwait([5])), ctypes.CDLL(None).prctl(4, 0, 0, 0, 0)", (5, 0))
    site.try_relay(site.job.pid, site.beta)
    site.script.call("migrate", site.job.pid, "home")
    site.job.gives("ctypes.CDLL(None).prctl(3)", 0)
    site.end()

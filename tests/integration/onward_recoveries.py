"""A process whose checkpoint does not fit at home is restored on another node (docs/admin/memory.md)."""
import contextlib
import os
import re
import signal

import holders
from context import guests_of, read_line, wait_until
from harness import processes
from harness.cgroups import cgroups
from harness.cluster import await_value
from harness.holds import Plan
from harness.mortal_nodes import mortal_cluster
from recovering import in_work

PROGRAM = os.path.join(os.path.dirname(__file__), "..", "programs", "works_in_stages.py")
MIB, SMALL_HOME_MIB, LOG_BYTES = 120, 110, 40
CONTINUES = re.compile(r"omxsup: .*; python\S* \(\d+\) continues (?:at|on node) (\w+) from its checkpoint of .*\n")


def resident_mib(pid):
    with open(f"/proc/{pid}/statm") as file:
        return int(file.read().split()[1]) >> 8


class StagedJob:
    def __init__(self, ctx, start):
        self.ctx = ctx
        for name in "grow", "work", "end", "log":
            in_work(ctx, name).unlink(missing_ok=True)
        in_work(ctx, "first").write_bytes(bytes(range(65, 120)))
        in_work(ctx, "second").write_bytes(b"0123456789")
        self.process = start("/usr/bin/python3", "-S", ctx.stage.reachable(PROGRAM), str(MIB))
        self.pid = self.process.pid

    def grow(self):
        in_work(self.ctx, "grow").touch()
        self.ctx.expect(read_line(self.process.stdout.fileno(), self.ctx.stage.timeout_s) == b"ready\n", "no start")

    def work(self):
        in_work(self.ctx, "work").touch()
        os.write(self.process.stdin.fileno(), b"early input\n")
        self.await_log()
        for number in signal.SIGUSR1, signal.SIGRTMIN, signal.SIGRTMIN:
            os.kill(self.pid, number)

    def await_log(self):
        wait_until(self.ctx, lambda: in_work(self.ctx, "log").stat().st_size >= LOG_BYTES, "the log does not grow")

    def next_message(self):
        return read_line(self.process.stderr.fileno(), self.ctx.stage.timeout_s).decode()

    def next_place(self):
        if not (found := CONTINUES.fullmatch(line := self.next_message())):
            raise RuntimeError(f"instead of a recovery: {line!r}")
        return found[1]

    def end(self):
        in_work(self.ctx, "end").touch()
        out, err = self.process.communicate(b"input\n", timeout=self.ctx.stage.timeout_s)
        return self.process.returncode, out, err, in_work(self.ctx, "log").read_bytes()


@contextlib.contextmanager
def big_guest(ctx, *options, home_mib=SMALL_HOME_MIB, **nodes):
    """A balanced job on lab7 that has worked since its checkpoint. The case sends it one SIGHUP."""
    native = StagedJob(ctx, lambda *words: ctx.start(words))
    native.grow()
    native.work()
    os.kill(native.pid, signal.SIGHUP)
    expected = native.end()
    with cgroups(ctx, memory_mib=home_mib) as group, mortal_cluster(ctx, home_cgroups=group, lab7=(), **nodes) as site:
        job = StagedJob(ctx, lambda *words: site.run(*options, *words))
        site.send(job.pid, "lab7")
        job.grow()
        site.cluster.omxsup("migrate", job.pid, "balance")
        site.cluster.omxsup("checkpoint", job.pid)
        job.work()
        site.await_row(job.pid, "its protection", place="lab7", protection="protected")
        yield site, job
        if job.process.returncode is None:
            ctx.expect((result := job.end()) == expected, f"it has ended with {result}, not {expected}")
        ctx.expect(group.oom_kills() == 0, "home has run out of memory")


def case_a_recovery_that_does_not_fit_at_home_goes_from_node_to_node(ctx):
    with big_guest(ctx, lab8=(), lab9=(), tiny=["--max-memory=100M"]) as (site, job):
        places = ["lab7"]
        os.kill(job.pid, signal.SIGHUP)
        for recoveries in 1, 2:
            site.nodes[places[-1]].kill()
            places.append(job.next_place())
            job.await_log()
            site.await_row(job.pid, "its arrival", place=places[-1], recoveries=recoveries, protection="protected")
        ctx.expect(sorted(places) == ["lab7", "lab8", "lab9"], f"it was on {places}")
        events = re.findall(r'"from": ?"(\w+)", ?"to": ?"(\w+)".*"recovered": ?(\w+)',
                            site.cluster.omxsup("events", "--json"))
        ctx.expect(events[1:] == [(*places[:2], "true"), (*places[1:], "true")], f"the events are {events}")


def case_an_ushered_process_that_waits_in_a_read_is_recovered_on_another_node(ctx):
    with cgroups(ctx, memory_mib=160) as group, mortal_cluster(ctx, home_cgroups=group, lab7=(), lab8=()) as site:
        holder = holders.Holder(ctx, site.run(*holders.command(ctx))).do("grow 110 100")
        source = await_value(lambda: site.rows()[holder.pid]["place"], site.nodes.__contains__, "a move")
        site.cluster.omxsup("checkpoint", holder.do("grow 60").pid)
        site.nodes[source].kill()
        ctx.expect("continues on node" in (line := holder.next_message()), line)
        site.await_row(holder.pid, "its arrival", recoveries=1, protection="protected")
        holder.do("grow 1").expect_whole(171)


def case_a_recovery_under_always_goes_from_node_to_node_and_repeats_nothing(ctx):
    """Nobody asks for a checkpoint, and each node dies just after the process has read a command and answered it."""
    with cgroups(ctx, memory_mib=SMALL_HOME_MIB) as group, \
            mortal_cluster(ctx, home_cgroups=group, lab7=(), lab8=(), lab9=()) as site:
        holder, place = holders.Holder(ctx, site.run("--recover=always", *holders.command(ctx))).do("grow 0"), "lab7"
        site.send(holder.pid, place)
        site.cluster.omxsup("migrate", holder.do(f"grow {MIB}").pid, "balance")
        for recoveries in 1, 2:
            holder.do("grow 1")
            site.nodes[place].kill()
            found = CONTINUES.fullmatch(line := holder.next_message())
            if not found or found[1] not in site.nodes or not line.endswith(" ago\n"):
                raise RuntimeError(f"instead of an exact recovery on a node: {line!r}")
            place = found[1]
            site.await_row(holder.pid, "its arrival", place=place, recoveries=recoveries, protection="protected")
        holder.expect_whole(MIB + 2)
        ctx.expect(group.oom_kills() == 0, "home has run out of memory")


def case_several_recoveries_go_to_other_nodes_from_their_first_checkpoints(ctx):
    """The images with which they have left home are all that protects them."""
    with cgroups(ctx, memory_mib=260) as group, mortal_cluster(ctx, home_cgroups=group, lab7=(), lab8=()) as site:
        program = "import os, select; m = b'x' * (80 << 20); print(os.getpid(), flush=True); " \
            "select.select([3], [], []); os.write(1, b'%d\\n' % m.count(b'x'))"
        job = site.run("sh", "-c", 'exec 3<&0; for i in 1 2; do python3 -Sc "$0" & done; wait', program)
        pids = [int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)) for _ in range(2)]
        for pid in pids:
            for place in "home", "lab7":
                site.cluster.omxsup("migrate", pid, place)
            wait_until(ctx, lambda pid=pid: resident_mib(pid) < 20, "its deputy keeps its memory")
        other = holders.Holder(ctx, site.run("--home", *holders.command(ctx))).do("grow 150")
        for pid in pids:
            site.cluster.omxsup("migrate", pid, "balance")
        site.nodes["lab7"].kill()
        for pid in pids:
            site.await_row(pid, "its arrival", place="lab8", recoveries=1, protection="protected")
        out, err = job.communicate(b"", timeout=ctx.stage.timeout_s)
        ctx.expect((out, CONTINUES.sub("", err.decode())) == (b"%d\n" % (80 << 20) * 2, ""), f"{out!r} {err!r}")
        other.expect_whole(150)


def case_a_killed_guest_that_does_not_fit_at_home_goes_to_another_node(ctx):
    with big_guest(ctx, lab8=()) as (site, job):
        os.kill(job.pid, signal.SIGHUP)
        for source, target in ("lab7", "lab8"), ("lab8", "lab7"):
            there = processes.descendants(site.nodes[source].daemon.pid)
            processes.kill_all(pid for pid in guests_of(job.pid) if pid in there)
            ctx.expect(job.next_place() == target, f"it is not on {target}")


def case_a_recovery_that_can_go_nowhere_says_so_and_waits_for_a_node(ctx):
    with big_guest(ctx, "--nodes=lab*", lab8=(), lab9=["--max-jobs=1"], forbidden=()) as (site, job):
        other = holders.Holder(ctx, site.run("--on=lab9", *holders.command(ctx))).do("grow 0")
        site.nodes["lab8"].daemon.stop()
        site.nodes["lab7"].kill()
        line = job.next_message()
        ctx.expect(re.search(r"waits for 12\d MiB of memory there; it can't go to another node: ", line), line)
        os.kill(job.pid, signal.SIGHUP)
        os.kill(job.pid, signal.SIGSTOP)
        site.nodes["lab8"].start()
        ctx.expect(job.next_place() == "lab8", "it is not on lab8")
        site.await_row(job.pid, "its stop", place="lab8", state="stopped")
        os.kill(job.pid, signal.SIGCONT)
        other.expect_whole(0)


class AtStep(Plan):
    """Runs `action` at the first such event after it has been set. That worker or supervisor stands still meanwhile."""

    def __init__(self, event, on_node):
        super().__init__()
        self.event, self.on_node, self.action = event, on_node, None

    def begin(self, tracer):
        if tracer.is_worker == self.on_node:
            tracer.on_each(self.event, self._act)

    def _act(self, *_):
        if action := self.action:
            self.action = None
            action()


@contextlib.contextmanager
def at_step(ctx, event, on_node):
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = AtStep(event, on_node)
        yield plan
        ctx.expect(plan.action is None, f"{event} was not reached")
        ctx.complaints += plan.finish()


def kill_target(site, job):
    os.kill(job.pid, signal.SIGHUP)
    next(node for name, node in site.nodes.items() if name != "lab7" and node.guest_count()).kill()


def case_a_recovery_tries_another_node_if_the_first_dies(ctx):
    with at_step(ctx, "frame:ready", False) as plan, big_guest(ctx, lab8=(), lab9=()) as (site, job):
        plan.action = lambda: kill_target(site, job)
        site.nodes["lab7"].kill()
        site.await_row(job.pid, "its arrival", place=job.next_place(), recoveries=1, protection="protected")


def case_a_recovery_survives_a_node_that_dies_at_the_commit(ctx):
    """The guest never runs there, so the second recovery needs the same checkpoint."""
    with at_step(ctx, "frame:go_on", True) as plan, big_guest(ctx, lab8=(), lab9=()) as (site, job):
        plan.action = lambda: kill_target(site, job)
        site.nodes["lab7"].kill()
        ctx.expect({job.next_place(), job.next_place()} == {"lab8", "lab9"}, "it was not on both nodes")


def case_a_recovery_takes_its_deputy_back_from_a_supervisor_that_dies(ctx):
    with at_step(ctx, "handover", False) as plan, big_guest(ctx, lab8=(), lab9=()) as (site, job):
        former = set(plan.supervisors)
        plan.action = lambda: (os.kill(job.pid, signal.SIGHUP), processes.kill_all(plan.supervisors - former))
        site.nodes["lab7"].kill()
        site.await_row(job.pid, "its arrival", recoveries=1, protection="protected")
        await_value(job.next_message, CONTINUES.fullmatch, "the line")


def case_a_recovery_goes_home_after_all_if_its_node_dies(ctx):
    with at_step(ctx, "frame:ready", False) as plan, big_guest(ctx, home_mib=260, lab8=()) as (site, job):
        other = holders.Holder(ctx, site.run("--home", *holders.command(ctx))).do("grow 130")
        plan.action = lambda: (other.expect_whole(130), kill_target(site, job))
        site.nodes["lab7"].kill()
        ctx.expect(job.next_place() == "home", "it is not at home")


def case_a_process_that_is_killed_during_its_recovery_leaves_no_guest(ctx):
    with at_step(ctx, "frame:ready", False) as plan, big_guest(ctx, lab8=()) as (site, job):
        plan.action = job.process.kill
        site.nodes["lab7"].kill()
        job.process.wait(ctx.stage.timeout_s)
        err = job.process.communicate()[1]
        ctx.expect((job.process.returncode, err) == (-signal.SIGKILL, b""), f"{job.process.returncode} {err!r}")
        wait_until(ctx, lambda: site.nodes["lab8"].guest_count() == 0, "its guest remains")

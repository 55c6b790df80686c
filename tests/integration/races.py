"""Races that once were faults, each produced on demand by a hold point."""
import contextlib
import ctypes
import os
import pathlib
import signal
import threading

from context import read_line, state_of, wait_until
from harness import killer, mover, processes
from harness.comparison import Comparison
from harness.held_moves import HeldMoves, SingleMove
from harness.holds import LONG_PATIENCE_MS, Plan, Point
from harness.memory_holder import MemoryHolder
from unharmed import built


def compare(ctx, guest, plan, mode="remote"):
    """Runs the guest under a plan, and returns that plan."""
    comparison = Comparison(ctx.stage, guest, [ctx.guest(guest)])
    comparison.run_held(guest, mode, plan)
    ctx.complaints += comparison.complaints
    return plan


class CallBehindRooms(HeldMoves):
    """Holds the deputy that maps the rooms of a pre-copy until a blocking call is queued behind that work."""
    stdin = None
    has_queued = has_frozen = has_precopy = False

    def begin(self, tracer):
        super().begin(tracer)
        if tracer.is_worker:
            tracer.set(Point("frame:expected"), self._note_precopy)
            tracer.set(Point("source:freezing"), lambda *_: setattr(self, "has_frozen", True))
        else:
            tracer.set(Point("frame:expect"), lambda *_: tracer.set(Point("errand.post:madvise"), self._hold))

    def _hold(self, tracer, _):
        os.write(self.stdin, b"1")
        tracer.hold(Point("", until="call.queue:poll", patience_ms=LONG_PATIENCE_MS))
        tracer.set(Point("call.queue:poll"), lambda *_: setattr(self, "has_queued", True))

    def _note_precopy(self, *_):
        self.has_precopy = not self.has_frozen


def case_precopy_starts_when_a_blocking_call_follows_its_rooms(ctx):
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = CallBehindRooms("refused")
        process = ctx.start(ctx.stage.words("remote", [ctx.guest("waits_behind_precopy"), "by input"]))
        plan.stdin = process.stdin.fileno()
        ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"ready\n", "it has not started")
        refusal = mover.move(processes.tracer_of(process.pid), process.pid, mover.HOME, ctx.stage.timeout_s)
        ctx.expect(refusal == "", f"it did not move: {refusal}")
        status, out, err = ctx.end(process, b"2")
    ctx.expect((status, out.split()[-2:], err) == (0, [b"1", b"32768"], b""), f"{status} {out!r} {err!r}")
    ctx.expect(plan.has_queued, "the hold point was never reached")
    ctx.expect(plan.has_precopy, "home never told the node that the rooms were there, and it came without a pre-copy")
    return plan.finish()


class SlowThread(Plan):
    """Holds the first thread other than the main one that has one of `events`, so that the others get ahead of it."""
    is_reached = False

    def __init__(self, events, until):
        super().__init__()
        self.events, self.until = events, until

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.on_each(self.events, self._hold)

    def _hold(self, tracer, tid):
        if tid != processes.process_of(tid) and not self.is_reached:
            self.is_reached = True
            tracer.hold(Point("", until=self.until, patience_ms=100))


def case_two_threads_need_room_for_big_buffers_at_once(ctx):
    plan = compare(ctx, "waits_while_others_take_signals", SlowThread("call.post:write|call.post:writev", "thread.end"))
    ctx.expect(plan.is_reached, "the hold point was never reached")


class AbortedDeparture(HeldMoves):
    """Brings the process home at `point`, sends it away again, and calls that off at the event `abort_at`."""
    has_aborted = False

    def __init__(self, point, abort_at, meanwhile=lambda pid: None):
        super().__init__("back")
        self.point, self.abort_at, self.meanwhile = point, abort_at, meanwhile

    def begin(self, tracer):
        super().begin(tracer)
        if tracer.is_worker == self.point.on_node:
            tracer.set(self.point, lambda _, tid: self.move(tracer, tid, self.point))
        if not tracer.is_worker:
            tracer.set(Point("outgoing:freezing"), lambda *_: tracer.set(Point(self.abort_at), self._abort))

    def way_back(self):
        return Point("", until="outgoing:freezing", patience_ms=LONG_PATIENCE_MS)

    def _abort(self, tracer, tid):
        self.meanwhile(tid)
        self.has_aborted = self.request(tracer, tid, mover.HOME)
        tracer.hold(Point("", until="outgoing:resuming", patience_ms=50))


def case_an_aborted_departure_keeps_the_exit_word_of_the_main_thread(ctx):
    """Without it, the thread that joins the main one waits for ever."""
    point = Point("call.post:pipe|call.post:pipe2", until="incoming:dumping", patience_ms=LONG_PATIENCE_MS)
    plan = compare(ctx, "goes_on_without_its_main_thread", AbortedDeparture(point, "thread.prepare"))
    ctx.expect(plan.has_aborted, "the hold point was never reached")


def case_a_signal_during_an_aborted_departure_ends_the_call(ctx):
    script = "import os, signal\nsignal.signal(10, lambda *_: os._exit(7))\nprint(flush=True)\nsignal.pause()"
    point = Point("call.post:pause", until="incoming:dumping", patience_ms=LONG_PATIENCE_MS)
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = AbortedDeparture(point, "thread.ready", lambda pid: os.kill(pid, 10))
        status, _, err = ctx.run(ctx.stage.words("remote", ["/usr/bin/python3", "-SIc", script]))
    ctx.expect((status, err) == (7, b""), f"{status} {err!r}")
    ctx.expect(plan.has_aborted, "the hold point was never reached")
    return plan.finish()


class StopWhilePreparing(Plan):
    """Stops a new program's deputy before it has mapped its slots, and holds it there until its guest has exited."""

    def __init__(self):
        super().__init__()
        self.has_stopped = threading.Event()

    def begin(self, tracer):
        if tracer.is_worker:
            tracer.set(Point("frame:image"), lambda *_: self.has_stopped.wait(processes.PATIENCE_S))
        else:
            tracer.set(Point("stop.trap"), lambda _, tid: os.kill(tid, signal.SIGSTOP))
            tracer.set(Point("stop.interrupt"), self._hold)

    def _hold(self, tracer, _):
        tracer.hold(Point("", until="exit:exiting", patience_ms=LONG_PATIENCE_MS))
        self.has_stopped.set()


def case_a_guest_exits_while_its_unprepared_deputy_is_stopped(ctx):
    program = built(ctx, 'void _start(void) { __asm__("syscall" : : "a"(231), "D"(7)); }', "-nostdlib", "-static")
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = StopWhilePreparing()
        status, _, err = ctx.run(ctx.stage.words("remote", [program]))
    ctx.expect((status, err) == (7, b""), f"{status} {err!r}")
    ctx.expect(plan.has_stopped.is_set(), "the hold point was never reached")
    return plan.finish()


def case_a_process_that_came_home_to_dump_core_does_not_leave_again(ctx):
    point = Point("call.interrupt:read", until="incoming:transferring")
    plan = compare(ctx, "core_of_threads", SingleMove(point, "back"))
    ctx.expect(plan.is_reached, "the hold point was never reached")


def case_a_parent_brings_shared_memory_that_its_vfork_child_has_had_at_home(ctx):
    """The parent is asked to come home while it waits for its third child."""
    point = Point("call.post:clone", 3, until="incoming:dumping")
    plan = compare(ctx, "comes_home_in_a_vfork", SingleMove(point, "back"))
    ctx.expect(plan.is_reached, "the hold point was never reached")


def case_a_signal_that_meets_a_guest_on_its_way_home_is_not_awaited_for_ever(ctx):
    """Back on the node, the guest would have to repeat its calls until that signal was confirmed."""
    point = Point(f"stop.signal:{signal.SIGUSR2:d}", until="incoming:dumping")
    plan = compare(ctx, "masks_of_handlers", SingleMove(point, "back"), "lanes")
    ctx.expect(plan.has_made_a_trip(), "it did not move home and back")


def case_a_process_without_its_main_thread_executes_while_it_is_asked_to_move_on(ctx):
    """The first exec is that of a child. The node must still know the main thread's id when the second one takes it."""
    comparison = Comparison(ctx.stage, "leaderless", [ctx.guest("goes_on_without_its_main_thread")])
    comparison.check("held-onward", "call.post:execve#2@migration.commit")
    return comparison.complaints


def case_an_aborted_migration_keeps_a_pending_trap_signal(ctx):
    """The move is requested in the call that unblocks SIGTRAP."""
    comparison = Comparison(ctx.stage, "trap_signal", [ctx.guest("trap_signal")])
    comparison.check("held-no-room", "call.post:rt_sigprocmask#2@incoming:dumping")
    return comparison.complaints


def case_a_timer_expires_before_its_thread_has_made_a_call(ctx):
    """The thread's deputy does not yet block the timer's signal, whose default action ends the process."""
    plan = compare(ctx, "timers_in_threads", SlowThread("errand.post:rt_sigprocmask", "stop.signal"))
    ctx.expect(plan.is_reached, "the hold point was never reached")


def case_a_cpu_timer_that_is_created_during_a_move_between_nodes_rings(ctx):
    comparison = Comparison(ctx.stage, "timers", [ctx.guest("counts_its_cpu_time")])
    # The node must not dump it before the timer is known, so the hold ends by its patience.
    point = Point("call.post:timer_create", until="relay:dumping", patience_ms=1000)
    plan = comparison.run_held("timers", "remote", SingleMove(point, "onward", comparison.nodes_for("onward")))
    ctx.expect(plan.has_made_a_trip(), "it did not move")
    return comparison.complaints


class MoveBehindExec(SingleMove):
    """Counts its point from the second program's start."""

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.set(Point("call.post:execve"), lambda *_: SingleMove.begin(self, tracer))


def case_a_new_program_comes_home_before_its_deputy_is_ready(ctx):
    comparison = Comparison(ctx.stage, "env", ["env", ctx.guest("hello")])
    point = Point("stop.trap", until="frame:homecoming", patience_ms=LONG_PATIENCE_MS)
    plan = comparison.run_held("env", "remote", MoveBehindExec(point, "back"))
    ctx.expect("home: released by frame:homecoming" in plan.log, f"its deputy was not held: {plan.log}")
    ctx.expect(plan.commits > 0, "it did not move")
    return comparison.complaints


class AwayAtHandOver(Plan):
    """Asks a new program to leave home when its next supervisor has seized it, but has not seen it stop."""
    is_reached = False

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.on_each("thread.resume", self._ask)

    def _ask(self, tracer, tid):
        self.is_reached |= self.request(tracer, tid, mover.AWAY)
        tracer.hold(Point("", until="outgoing:freezing", patience_ms=50))


def case_a_program_that_is_being_handed_over_is_not_sent_away_twice(ctx):
    comparison = Comparison(ctx.stage, "sh", ["sh", "-c", "/bin/echo one; /bin/echo two; /bin/echo three"])
    plan = comparison.run_held("sh", "spread", AwayAtHandOver())
    ctx.expect(plan.is_reached, "the hold point was never reached")
    return comparison.complaints


def case_a_hold_point_that_is_never_reached_fails_its_test(ctx):
    comparison = Comparison(ctx.stage, "hello", [ctx.guest("hello")])
    comparison.check("held", "call.post:reboot#1@incoming:dumping")
    ctx.expect(any("never reached" in line for line in comparison.complaints), f"{comparison.complaints}")


def crash(pid):
    """Makes it jump to an address without code. A worker is pid 1, so a signal from outside would not do."""
    seize, interrupt, poke_register, detach, rip, all_children = 0x4206, 0x4207, 6, 17, 16 * 8, 0x40000000
    ptrace = ctypes.CDLL(None).ptrace
    ptrace.argtypes = [ctypes.c_long] * 4
    ptrace(seize, pid, 0, 0)
    ptrace(interrupt, pid, 0, 0)
    os.waitpid(pid, all_children)
    ptrace(poke_register, pid, rip, 16)
    ptrace(detach, pid, 0, 0)


def case_a_crash_names_the_file_with_the_last_events(ctx):
    """The product does so, also without $OMXSUP_EVENT_DIR. Nothing of the user's is in that file."""
    environment = {key: value for key, value in ctx.stage.environment().items() if key != "OMXSUP_EVENT_DIR"}
    script = "echo private >private; echo ready; read x"
    for role in "supervisor", "worker":
        process = ctx.start(ctx.stage.words("remote", ["sh", "-c", script], ["--grace=0"]), env=environment)
        ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"ready\n", "it has not started")
        supervisor = processes.tracer_of(process.pid)
        worker, = (pid for pid in processes.descendants() if processes.name_of(pid) == "omxsup-worker")
        crash(supervisor if role == "supervisor" else worker)
        if role == "worker":
            wait_until(ctx, lambda: "last events" in ctx.stage.node().log(), "the node says nothing")
        err = ctx.end(process)[2].decode() + ctx.stage.node().log()
        path = err.partition(f"the {role}'s last events are in ")[2].partition(";")[0]
        if not os.path.isfile(path):
            return [f"{role}: no file is named: {err!r}"]
        with open(path) as file:
            text = file.read()
        ctx.expect(text.startswith("omxsup flight record, version 1:") and "openat" in text, f"{role}: {text}")
        ctx.expect("private" not in text and os.stat(path).st_mode & 0o077 == 0, f"{role}: it is not private")


class KillOnTheWayHome(Plan):
    """Kills the guest while its deputy has descriptors that only the migration needs."""
    is_aborted = False

    def __init__(self, stage, errand):
        super().__init__()
        self.stage, self.errand = stage, errand

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.set(Point("errand.post:" + self.errand), self._kill)

    def _kill(self, tracer, tid):
        for victim in killer.tasks_on(self.stage.node())[tid]:
            os.kill(victim, signal.SIGKILL)
        tracer.hold(Point("", until="incoming:aborting", patience_ms=LONG_PATIENCE_MS))
        tracer.set(Point("incoming:aborting"), lambda *_: setattr(self, "is_aborted", True))


def case_an_aborted_migration_leaves_no_descriptor_behind(ctx):
    script = "import os, sys; print(flush=True); sys.stdin.read(); print(*os.listdir('/proc/self/fd'))"
    complaints = []
    for errand in "socketpair", "recvmsg":
        with ctx.stage.with_hold_points():
            plan = ctx.stage.holds.plan = KillOnTheWayHome(ctx.stage, errand)
            process = ctx.start(ctx.stage.words("remote", ["python3", "-c", script], ["--recover=always"]))
            read_line(process.stdout.fileno(), ctx.stage.timeout_s)
            mover.move(processes.tracer_of(process.pid), process.pid, mover.HOME, ctx.stage.timeout_s)
            status, out, err = ctx.end(process, b"")
        ctx.expect((status, out) == (0, b"0 1 2 3\n"), f"after a kill at {errand}: {status} {out!r} {err!r}")
        ctx.expect(plan.is_aborted, f"the migration was not aborted at {errand}")
        complaints += plan.finish()
    return complaints


class KillAmidThePages(Plan):
    """Kills the guest when its worker is about to read its memory for the first time."""
    is_reached = False

    def __init__(self, ctx, before):
        super().__init__()
        self.ctx, self.before = ctx, before

    def begin(self, tracer):
        if tracer.is_worker:
            tracer.set(Point("source:transferring"), self._kill)

    def _kill(self, _, pid):
        victim, = killer.tasks_on(self.ctx.stage.node())[pid]
        self.before(victim)
        os.kill(victim, signal.SIGKILL)
        wait_until(self.ctx, lambda: state_of(victim) == "Z", "the guest has not died")
        self.is_reached = True


def recovers_from_a_kill_amid_the_pages(ctx, before=lambda victim: None):
    """The guest is so small that the worker reads all of it before it can hear of its death."""
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = KillAmidThePages(ctx, before)
        status, out, err = ctx.run(ctx.stage.words("remote", [ctx.guest("knows_its_thread_id")], ["--recover=always"]))
    is_right = status == 0 and [line.split()[-1] for line in out.splitlines()] == [b"0", b"yes"]
    ctx.expect(is_right and killer.RECOVERY_LINE.fullmatch(err), f"{status} {out!r} {err!r}")
    ctx.expect(plan.is_reached, "the hold point was never reached")
    return plan.finish()


def case_the_memory_of_a_dead_guest_is_no_checkpoint(ctx):
    return recovers_from_a_kill_amid_the_pages(ctx)


def case_the_memory_of_a_dying_guest_is_no_checkpoint(ctx):
    """It can still be read without an error, but the kernel has cleared the thread's id in it."""
    try:
        holder = MemoryHolder()
    except OSError as error:
        ctx.skip(f"this user cannot make the kernel wait for a page: {error}")
    with contextlib.closing(holder):
        return recovers_from_a_kill_amid_the_pages(ctx, holder.hold)


def case_a_recorded_violation_fails_its_test(ctx):
    ctx.run(ctx.stage.words("remote", [ctx.guest("hello")]))
    record, = pathlib.Path(ctx.stage.events).glob("omxsup-supervisor-*.events")
    record.write_text(record.read_text().replace("call.post", "violation", 1))
    complaints = ctx.stage.finish()
    record.unlink()
    ctx.expect(len(complaints) == 1 and "records a violation" in complaints[0], f"{complaints}")


class ReturnBeforeTheCall(Plan):
    """Calls a new guest home while the call in which it had left still waits for the deputy, and signals it then."""

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.set(Point("outgoing:restored"), lambda *_: tracer.set(Point("errand.post:munmap"), self._hold))

    def _hold(self, tracer, pid):
        tracer.hold(Point("", until="incoming:dumping", patience_ms=LONG_PATIENCE_MS))
        tracer.set(Point("call.queue:read"), lambda *_: self.request(tracer, pid, mover.HOME))
        tracer.set(Point("incoming:transferring"), lambda *_: os.kill(pid, signal.SIGUSR1))


def case_a_signal_ends_a_read_that_has_migrated_there_and_back(ctx):
    program = "import os, signal; signal.signal(10, lambda *_: os._exit(3)); print(flush=True); os.read(0, 1)"
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = ReturnBeforeTheCall()
        process = ctx.start(ctx.stage.words("remote", ["/usr/bin/python3", "-S", "-c", program]))
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        supervisor, call = processes.tracer_of(process.pid), pathlib.Path(f"/proc/{process.pid}/syscall")
        ctx.expect(mover.move(supervisor, process.pid, mover.HOME, ctx.stage.timeout_s) == "", "it did not come home")
        wait_until(ctx, lambda: call.read_text().startswith("0 0x0 ") and state_of(process.pid) == "S", "no read")
        mover.move(supervisor, process.pid, mover.AWAY, ctx.stage.timeout_s)
        ctx.expect(process.wait(ctx.stage.timeout_s) == 3, "its handler has not run")
    return plan.finish()

"""Signals that meet a mask which only the node knows, and signals that are sent on the node."""
import os
import pathlib
import signal

from attaching import ask
from context import guest_of, read_line, state_of, supervisor_of, wait_until
from harness import mover, processes
from harness.holds import Plan, Point
from programs import compiled
from unharmed import worker_stopped

# Its handler makes no call until the test has written to `stage`, whose address it prints.
SAVES_IN_A_HANDLER = r"""
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
static volatile char stage;
static const char *how;
static void save(int number) {
    if (!strcmp(how, "reset")) signal(number, SIG_DFL);
    for (int i = 0; !strcmp(how, "waits") && i < 128; i++) signal(SIGHUP, save);
    for (stage = 1; stage == 1;) {}
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    if (!strcmp(how, "waits") && sigwaitinfo(&set, 0) == SIGTERM) _exit(7);
    if (strcmp(how, "silent")) write(1, "saved\n", 6);
}
int main(int argc, char **argv) {
    how = argv[1];
    struct sigaction action = {.sa_handler = save, .sa_flags = strcmp(how, "once") ? 0 : SA_RESETHAND};
    if (!action.sa_flags) sigfillset(&action.sa_mask);
    if (!strcmp(how, "last")) action.sa_flags = SA_RESETHAND, memset(&action.sa_mask, 255, sizeof action.sa_mask);
    sigaction(!strcmp(how, "once") ? SIGTERM : strcmp(how, "fault") ? SIGUSR1 : SIGILL, &action, 0);
    dprintf(1, "%lu\n", &stage);
    if (!strcmp(how, "fault")) __builtin_trap();
    for (;;) {}
}"""
SAVED = -signal.SIGTERM, b"saved\n", b""


def status_mask(pid, *names):
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum({int(line.split()[1], 16) for line in lines if line.startswith(names)})


def is_pending(pid, number):
    return any(status_mask(pid, name) >> (number - 1) & 1 for name in ("SigPnd", "ShdPnd"))


class Saver:
    """A guest that runs SAVES_IN_A_HANDLER."""

    def __init__(self, ctx, program, how):
        self.ctx, self.how = ctx, how
        self.job = ctx.start(ctx.stage.words("remote", [program, how]))
        self.address = int(read_line(self.job.stdout.fileno(), ctx.stage.timeout_s))

    def _memory(self, is_home=False):
        """The former guest of a process that has come home may still be dying."""
        file = open(f"/proc/{self.job.pid if is_home else guest_of(self.job.pid)}/mem", "r+b", buffering=0)
        file.seek(self.address)
        return file

    def _is_in_handler(self):
        with self._memory() as memory:
            return memory.read(1) == b"\1"

    def enter_handler(self):
        if self.how != "fault":
            self.job.send_signal(signal.SIGTERM if self.how == "once" else signal.SIGUSR1)
        wait_until(self.ctx, self._is_in_handler, f"{self.how}: the handler has not begun")

    def terminate(self, first_handler=None):
        if first_handler:
            wait_until(self.ctx, lambda: not processes.handles(self.job.pid, first_handler), "home keeps the handler")
        self.job.send_signal(signal.SIGTERM)
        wait_until(self.ctx, self._has_taken_effect, f"{self.how}: SIGTERM is neither pending nor fatal")

    def _has_taken_effect(self):
        def waits(pid):
            return is_pending(pid, signal.SIGTERM) and status_mask(pid, "SigBlk") >> (signal.SIGTERM - 1) & 1
        try:
            return processes.has_ended(self.job.pid) or waits(self.job.pid) or waits(guest_of(self.job.pid))
        except OSError:  # The guest has just ended.
            return False

    def finish(self, wanted, is_home=False):
        if not processes.has_ended(self.job.pid):
            with self._memory(is_home) as memory:
                memory.write(b"\2")
        ended = self.ctx.end(self.job)
        self.ctx.expect(ended == wanted, f"{self.how}: {ended}")


def case_a_fatal_signal_waits_for_the_handler_that_blocks_it(ctx):
    program = compiled(ctx, SAVES_IN_A_HANDLER, "-w")
    for how, last_handler, wanted in (("mask", None, SAVED), ("fault", None, SAVED), ("once", signal.SIGTERM, SAVED),
                                      ("reset", signal.SIGUSR1, SAVED), ("last", signal.SIGUSR1, SAVED),
                                      ("waits", None, (7, b"", b"")), ("silent", None, (-signal.SIGTERM, b"", b""))):
        saver = Saver(ctx, program, how)
        saver.enter_handler()
        saver.terminate(last_handler)
        saver.finish(wanted)


def case_a_blocked_fatal_signal_comes_home_with_its_handler(ctx):
    saver = Saver(ctx, compiled(ctx, SAVES_IN_A_HANDLER, "-w"), "mask")
    saver.enter_handler()
    saver.terminate()
    ask(ctx, "migrate", saver.job.pid, "home")
    saver.finish(SAVED, is_home=True)


class TerminateAt(Plan):
    has_sent = False

    def __init__(self, event):
        super().__init__()
        self.event = event

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.set(Point(self.event), self._terminate)

    def _terminate(self, _, pid):
        os.kill(pid, signal.SIGTERM)
        self.has_sent = True


def case_a_fatal_signal_meets_the_migration_of_a_handler_that_blocks_it(ctx):
    program = compiled(ctx, SAVES_IN_A_HANDLER, "-w")
    with ctx.stage.with_hold_points():
        for event in "incoming:dumping", "incoming:transferring":
            plan = ctx.stage.holds.plan = TerminateAt(event)
            saver = Saver(ctx, program, "mask")
            saver.enter_handler()
            refusal = mover.move(supervisor_of(saver.job.pid), saver.job.pid, mover.HOME, ctx.stage.timeout_s)
            ctx.expect(refusal == "" and plan.has_sent, f"{event}: it did not move: {refusal}")
            saver.finish(SAVED, is_home=True)


def case_a_fatal_signal_ends_a_busy_guest_whatever_becomes_of_its_node(ctx):
    """The guest makes no call, so home has to ask the node."""
    program = compiled(ctx, SAVES_IN_A_HANDLER, "-w")
    for number in signal.SIGTERM, signal.SIGQUIT:
        job = Saver(ctx, program, "mask").job
        job.send_signal(number)
        ctx.expect((ended := ctx.end(job)) == (-number, b"", b""), f"{number!r}: {ended}")

    job = Saver(ctx, program, "mask").job
    with worker_stopped(job.pid):
        job.send_signal(signal.SIGTERM)
        wait_until(ctx, lambda: processes.has_ended(job.pid), "it waits for a node that does not answer")
    ctx.expect((ended := ctx.end(job))[0] == -signal.SIGTERM, f"with a silent node: {ended}")

    job = Saver(ctx, program, "mask").job
    worker = processes.tracer_of(guest_of(job.pid))
    os.kill(worker, signal.SIGSTOP)
    job.send_signal(signal.SIGTERM)
    wait_until(ctx, lambda: not is_pending(job.pid, signal.SIGTERM), "the deputy has not taken the signal")
    wait_until(ctx, lambda: state_of(job.pid) != "t", "the supervisor has not seen the signal")
    os.kill(worker, signal.SIGKILL)
    ctx.expect((ended := ctx.end(job))[0] == -signal.SIGTERM, f"with a dead node: {ended}")


class PauseOnNode(Plan):
    """Sends a signal to the guest when it is frozen for its migration."""
    guest = 0
    has_sent = False

    def __init__(self, number):
        super().__init__()
        self.number = number

    def begin(self, tracer):
        if tracer.is_worker:
            tracer.set(Point("source:dumping"), self._pause)

    def _pause(self, *_):
        os.kill(self.guest, self.number)
        self.has_sent = True


def case_a_stop_that_is_sent_on_the_node_stays_there(ctx):
    with ctx.stage.with_hold_points():
        for number in signal.SIGSTOP, signal.SIGTSTP:
            plan = ctx.stage.holds.plan = PauseOnNode(number)
            # The kernel would discard SIGTSTP in an orphaned process group.
            job = ctx.start(ctx.stage.words("remote", ["sh", "-c", "echo; read line; echo $line"]),
                            start_new_session=False, process_group=0)
            read_line(job.stdout.fileno(), ctx.stage.timeout_s)
            plan.guest = guest_of(job.pid)
            refusal = mover.move(supervisor_of(job.pid), job.pid, mover.HOME, ctx.stage.timeout_s)
            ctx.expect(refusal == "" and plan.has_sent, f"{number!r}: it did not move: {refusal}")
            ctx.expect((ended := ctx.end(job, b"on\n")) == (0, b"on\n", b""), f"{number!r}: {ended}")

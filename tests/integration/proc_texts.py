"""A process moves, or is recovered, between two reads of its files in /proc."""
import os
import signal

from context import guests_of, state_of, wait_until
from harness.holds import Plan
from interface import Script
from policy_rules import Evaluator, ask

PREPARE = """
mapping = mmap.mmap(os.open("/etc/passwd", os.O_RDONLY), 0, mmap.MAP_PRIVATE)

class Reader:
    # It stops within the addresses of the line that has this word.
    def __init__(self, word):
        with open("/proc/self/maps", "rb") as file:
            whole = file.read()
        self.line = next(line for line in whole.splitlines() if word in line)
        self.fd, self.text = os.open("/proc/self/maps", os.O_RDONLY), b""
        while self.read(whole.index(self.line) + 16 - len(self.text)):
            pass
        assert self.text.endswith(self.line[:16])

    def read(self, size):
        self.text += (more := os.read(self.fd, size))
        return len(more)

    def is_whole(self):
        while self.read(1024):
            pass
        lines = self.text.splitlines()
        bounds = [int(bound, 16) for line in lines for bound in line.split()[0].split(b"-")]
        return self.line in lines and bounds == sorted(bounds) and b"[stack]" in self.text

unmapped, vdso = Reader(b"/etc/passwd"), Reader(b"[vdso]")
mapping.close()
"""


def kill_guest(pid):
    guest, = guests_of(pid)
    os.kill(guest, signal.SIGKILL)
    return guest


def case_a_line_of_maps_that_was_begun_on_a_node_ends_at_home(ctx):
    """Home's kernel has neither line: one mapping is gone, and the vDSO has another address after each move."""
    script = Script(ctx)
    alpha = script.node("alpha").address
    for route in ["killed"], ["home"], ["home", alpha], ["home", alpha, "killed"]:
        job = Evaluator(script, "--on", alpha, *["--recover=always"] * ("killed" in route))
        job.gives(f"exec({PREPARE!r})", None)
        for step in route:
            if step == "killed":
                kill_guest(job.pid)
                script.is_at(job.pid, "home")
            else:
                script.call("migrate", job.pid, step)
            job.gives("unmapped.read(3)", 3)
        job.gives("unmapped.read(300), unmapped.is_whole(), vdso.is_whole()", (300, True, True))
        script.call("detach", job.pid)
        script.is_untraced(job.pid)
        script.ends(job.process, 0)


def case_a_reader_that_seeks_back_keeps_its_text_through_moves(ctx):
    """A shell reads a buffer for each line, and then seeks back to the end of that line."""
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job = Evaluator(script, "--on", alpha)
    job.gives("len(text := os.read(fd := os.open('/proc/self/maps', os.O_RDONLY), 1 << 20)) > 1000", True)
    for back, place in zip(range(900, 0, -50), ["home", beta, alpha, "home"]):
        script.call("migrate", job.pid, place)
        job.gives(f"os.lseek(fd, -{back}, os.SEEK_CUR) > 0 and os.read(fd, {back}) == text[-{back}:]", True)
    job.gives("os.close(fd)", None)
    script.call("detach", job.pid)
    script.is_untraced(job.pid)
    script.ends(job.process, 0)


def case_a_childs_moves_leave_its_parents_place_in_maps_alone(ctx):
    script = Script(ctx)
    job = Evaluator(script, "--home")
    job.gives(f"exec({PREPARE!r})", None)
    child = int(ask(ctx, job.process, "os.fork() or __import__('signal').pause()"))
    for place in script.node("alpha").address, "home":
        script.call("migrate", child, place)
    job.gives("unmapped.is_whole(), vdso.is_whole()", (True, True))
    os.kill(child, signal.SIGKILL)
    script.ends(job.process, 0)


def case_a_guest_keeps_its_text_of_a_process_that_moves(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job = Evaluator(script, "--on", alpha)
    child = int(ask(ctx, job.process, "os.fork() or __import__('signal').pause()"))
    job.gives(f"len(fds := [os.open('/proc/{child}/' + name, os.O_RDONLY) for name in ('smaps', 'status')])", 2)
    for command, *place in [*(("migrate", place) for place in ("home", alpha, beta, alpha)), ("detach",)]:
        job.gives("all(texts := [os.pread(fd, 1 << 20, 0) for fd in fds])", True)
        script.call(command, child, *place)
        job.gives("[os.lseek(fd, 9, os.SEEK_SET) for fd in fds]", [9, 9])
        job.gives("[os.read(fd, 1 << 20) == text[9:] for fd, text in zip(fds, texts)]", [True, True])
    os.kill(child, signal.SIGSTOP)
    wait_until(ctx, lambda: state_of(child) == "T", "the child does not stop")
    job.gives("b'T (stopped)' in os.pread(fds[1], 9, 0) + os.pread(fds[1], 4096, 9)", True)
    os.kill(child, signal.SIGKILL)
    script.ends(job.process, 0)


def case_a_reader_takes_its_text_of_a_guest_away_from_home(ctx):
    script = Script(ctx)
    alpha = script.node("alpha").address
    job = Evaluator(script, "--on", alpha)
    child = int(ask(ctx, job.process, "os.fork() or __import__('signal').pause()"))
    script.call("migrate", job.pid, "home")
    job.gives(f"len(text := os.read(fd := os.open('/proc/{child}/status', os.O_RDONLY), 4096)) > 9", True)
    job.gives("os.lseek(fd, 9, os.SEEK_SET)", 9)
    script.call("migrate", job.pid, "home")
    job.gives("os.read(fd, 1) == text[9:10]", True)
    script.call("migrate", job.pid, alpha)
    job.gives("os.read(fd, 4096) == text[10:]", True)
    os.kill(child, signal.SIGKILL)
    script.ends(job.process, 0)


def case_a_text_belongs_to_its_open_file(ctx):
    script = Script(ctx)
    job = Evaluator(script, "--on", script.node("alpha").address)
    job.gives("exec('def name(text): open(\"/proc/self/comm\", \"w\").write(text)')", None)
    job.gives("len(fds := [os.open('/proc/self/status', os.O_RDONLY) for _ in range(3)])", 3)
    job.gives("name('one') or os.read(fds[0], 9)", b"Name:\tone")
    job.gives("os.close(fds[0]) or name('two') or os.read(fds[1], 6)", b"Name:\t")
    job.gives("os.read(os.dup2(fds[1], fds[0]), 3)", b"two")
    job.gives("name('new') or os.pread(fds[1], 3, 6)", b"new")
    job.gives("os.read(fds[2], 7)", b"Name:\tn")
    job.gives("name('old') or subprocess.check_output(['head', '-c2'], stdin=fds[2])", b"ew")
    job.gives("os.read(os.open('/proc/self/maps', os.O_PATH), 1)", "EBADF")
    script.ends(job.process, 0)


def case_a_detach_in_the_middle_of_a_text_is_reported(ctx):
    script = Script(ctx)
    alpha = script.node("alpha").address
    for is_finished in False, True:
        job = Evaluator(script, "--on", alpha)
        job.gives(f"exec({PREPARE!r})", None)
        if is_finished:
            job.gives("unmapped.is_whole(), vdso.is_whole()", (True, True))
        script.call("detach", job.pid)
        script.ends(job.process, 0, err=r"\A\Z" if is_finished else f"detached while it reads /proc/{job.pid}/maps")


class KillAtQuery(Plan):
    """Kills the guest when its worker is about to read its file in /proc."""
    victim = None

    def __init__(self, ctx):
        super().__init__()
        self.ctx = ctx

    def begin(self, tracer):
        if tracer.is_worker:
            tracer.on_each("frame:proc_ask", self._kill)

    def _kill(self, *_):
        if self.victim:
            guest, self.victim = kill_guest(self.victim), None
            wait_until(self.ctx, lambda: state_of(guest) in "Zt", "the guest does not end")


def case_a_recovered_process_does_not_get_the_maps_of_its_dead_guest(ctx):
    """The descriptor is older than the checkpoint, which therefore keeps the reply to the read."""
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = KillAtQuery(ctx)
        script = Script(ctx)
        job = Evaluator(script, "--on", ctx.stage.node().address, "--recover=always")
        job.gives("(fd := os.open('/proc/self/maps', os.O_RDONLY)) > 0", True)
        plan.victim = job.pid
        job.gives("b'python' in os.read(fd, 1024)", True)
        script.ends(job.process, 0, err="continues at home")
    return plan.finish()

"""The test's end of the channels to a process that runs actor/."""
import contextlib
import os
import pathlib
import select
import signal
import subprocess

from harness.containers import outer_pid

from .jobs import THREADS
from .places import PROGRAMS
from .waiting import PATIENCE_S, Fault, await_true

# poll, restart_syscall and ppoll; and the number of entries with which the actor polls at each gate.
POLLING_CALLS = ("7", "219", "271")
WAIT4 = "61"
GATES = {"first": 11, "second": 12}

PROGRAM = r'''
const char status[] = "status=0";
// A wide job patches the call of sched_setaffinity, which must still refuse an empty set.
__asm__(".text; .globl _start; _start: push $0; xor %edi, %edi; mov $8, %esi; mov %rsp, %rdx; mov $203, %eax; syscall;"
        "movzbl status+7, %edi; lea 22-'0'(%rdi,%rax), %edi; mov $231, %eax; syscall");
'''


def build_tools(directory):
    """Builds the actor, what is in programs/, and programs of equal size that differ in their exit status."""
    sources = sorted(pathlib.Path(__file__).with_name("actor").glob("*.c"))
    subprocess.run(["cc", "-O1", "-no-pie", "-pthread", *sources, "-o", directory / "actor"], check=True)
    programs = pathlib.Path(__file__).with_name("programs")
    subprocess.run(["cc", "-O1", "-shared", "-fPIC", programs / "library.c", "-o", directory / "library.so"],
                   check=True)
    for name in "stopwatch", "outputs":
        subprocess.run(["cc", "-O1", programs / f"{name}.c", "-o", directory / name], check=True)
    subprocess.run(["cc", "-xc", "-static", "-nostdlib", "-", "-o", directory / "program"], input=PROGRAM, text=True,
                   check=True)
    for version in range(PROGRAMS):
        path = directory / f"program{version}"
        path.write_bytes((directory / "program").read_bytes().replace(b"status=0", b"status=%d" % version))
        path.chmod(0o755)


def monotonic_offset_of(pid):
    seconds, nanoseconds = pathlib.Path(f"/proc/{pid}/timens_offsets").read_text().split()[1:3]
    return int(seconds) + int(nanoseconds) / 1e9


class Actor:
    """It is made before its process, which then opens the channels and reports its pid."""

    def __init__(self, control, name):
        self.name, self.pid, self.pidfd, self.channels = name, None, None, {}
        self.paths = {channel: control / f"{name}.{channel}" for channel in ("commands", "replies", *GATES)}
        self.last_begun = self.clock_lead_s = 0
        for path in self.paths.values():
            path.unlink(missing_ok=True)
            os.mkfifo(path)
            path.chmod(0o666)
            os.chown(path, control.stat().st_uid, -1)  # A save takes another user's FIFO to lead out of the job.
        self.connect()

    def connect(self):
        self.channels = {channel: os.open(path, os.O_RDWR) for channel, path in self.paths.items()}

    def disconnect(self):
        while self.channels:
            os.close(self.channels.popitem()[1])

    def greet(self, has_own_pids=False):
        self.own_pid = int(self._read_line())
        self.follow(outer_pid(self.own_pid, "actor") if has_own_pids else self.own_pid)

    def follow(self, pid):
        """A restore gives it another pid outside its namespace, and another monotonic clock."""
        if self.pidfd:
            os.close(self.pidfd)
        self.pid, self.pidfd = pid, os.pidfd_open(pid)
        self.clock_lead_s = monotonic_offset_of(pid) - monotonic_offset_of("self")

    def _read_line(self):
        line, replies = b"", self.channels["replies"]
        while not line.endswith(b"\n"):
            ready = select.select([replies, *filter(None, [self.pidfd])], [], [], PATIENCE_S)[0]
            if replies not in ready:
                raise Fault("death", f"{self.name} has ended") if ready else Fault("hang", f"{self.name} is silent")
            line += os.read(replies, 1 << 16)
        return line.decode().strip()

    def send(self, operations_by_thread, flags="", rounds=1):
        parts = (";".join(operations_by_thread.get(thread, ())) for thread in range(THREADS))
        os.write(self.channels["commands"], f"{flags} {rounds}|{'|'.join(parts)}\n".encode())

    def receive(self):
        """Returns the time at which the operations began, and a list of results for each thread."""
        begun, *parts = self._read_line().split("|")
        if float(begun) < self.last_begun:
            raise Fault("clock", f"the clock of {self.name} has gone back from {self.last_begun} to {begun}")
        self.last_begun = float(begun)
        return self.last_begun - self.clock_lead_s, [part.split(";")[:-1] for part in parts]

    def is_at_gate(self, gate):
        """A guest's deputy makes its poll call, so this works wherever the process is."""
        if self.has_ended():
            raise Fault("death", f"{self.name} has ended")
        words = pathlib.Path(f"/proc/{self.pid}/syscall").read_text().split()
        return words[0] in POLLING_CALLS and int(words[2], 16) == GATES[gate]

    def await_wait4(self):
        path = pathlib.Path(f"/proc/{self.pid}/syscall")
        await_true(lambda: path.read_text().split()[0] == WAIT4, f"{self.name} to wait for its child", 0.004)

    def await_gate(self, gate):
        await_true(lambda: self.is_at_gate(gate), f"{self.name} to reach its {gate} gate", 0.004)

    def open_gate(self, gate):
        """It stays open, so that a process which is rolled back passes it again."""
        os.write(self.channels[gate], b".")

    def close_gates(self):
        for gate in GATES:
            os.read(self.channels[gate], 1)

    def has_ended(self):
        return bool(select.select([self.pidfd], [], [], 0)[0])

    def close(self):
        if self.pidfd:
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(self.pidfd, signal.SIGKILL)
            os.close(self.pidfd)
        self.disconnect()

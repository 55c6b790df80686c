"""The test's end of programs/file_server.c, a FUSE server whose requests it can watch, hold and let pass.

The test itself never touches the mount. While a request is held, it may read only `status` of a job's process in /proc,
because `stat` and `cmdline` wait for a process that is in an exec or a page fault.
"""
import contextlib
import ctypes
import os
import pathlib
import signal
import socket
import subprocess
import threading

from . import processes
from .exporting import give_fuse_device
from .isolation import CLONE_NEWNS

SOURCE = pathlib.Path(__file__).parent.parent / "programs/file_server.c"
CONNECTIONS = pathlib.Path("/sys/fs/fuse/connections")
MNT_FORCE, MNT_DETACH = 1, 2


def prepare(directory):
    """Builds the server in that directory, and lets every user of this test mount. False if FUSE is not available."""
    if not give_fuse_device():
        return False
    if not os.path.ismount(CONNECTIONS):
        subprocess.run(["mount", "-t", "fusectl", "connections", CONNECTIONS], check=True)
    program = pathlib.Path(directory, "file_server")
    subprocess.run(["cc", "-D_FILE_OFFSET_BITS=64", SOURCE, "-o", program, "-lfuse3"], check=True)
    program.chmod(0o755)
    return True


class Request:
    """The server has read it, so not even SIGKILL ends its caller's wait. `caller` is a thread, or 0 for the kernel."""

    def __init__(self, connection, text):
        self.connection = connection
        self.operation, caller, offset, self.path = text.split(" ", 3)
        self.caller, self.offset = int(caller), int(offset)

    def __str__(self):
        return f"{self.operation} of {self.path}"

    def is_from_omxsup(self):
        return processes.name_of(processes.process_of(self.caller)).startswith("omxsup")

    def let_pass(self):
        with contextlib.suppress(OSError), self.connection:
            self.connection.send(b".", socket.MSG_NOSIGNAL)


class FileServer:
    """Somebody else runs `words`, inside a job or outside it.

    A thread shows each request to `holds`, which may take its time. If that returns true, the request waits for `thaw`.
    """

    def __init__(self, tools, source, mount_point):
        self.mount_point, self.gate_path = pathlib.Path(mount_point), pathlib.Path(f"{mount_point}.gate")
        self.words = list(map(str, [pathlib.Path(tools, "file_server"), source, mount_point, self.gate_path]))
        self.pid, self.namespace, self.connection = None, None, None
        self.holds, self.held, self.lock = lambda request: False, [], threading.Lock()
        self.gate = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.gate.bind(str(self.gate_path))
        self.gate_path.chmod(0o666)
        self.gate.listen(128)
        self.thread = threading.Thread(target=self._keep_gate, daemon=True)
        self.thread.start()

    def _keep_gate(self):
        while True:
            try:
                connection = self.gate.accept()[0]
            except OSError:
                return
            if not (text := connection.recv(1024).decode()):
                connection.close()
                continue
            request = Request(connection, text)
            with self.lock:
                if request.operation == "init":
                    self._note_mount(request.caller)
                elif self.holds(request):
                    self.held.append(request)
                    continue
            request.let_pass()

    def _note_mount(self, pid):
        mounts = map(str.split, pathlib.Path(f"/proc/{pid}/mountinfo").read_text().splitlines())
        device = next(words[2] for words in mounts if words[4] == str(self.mount_point))
        self.connection = CONNECTIONS / device.partition(":")[2]
        self.namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)
        self.pid = pid

    def thaw(self, holds=lambda request: False):
        with self.lock:
            self.holds = holds
            while self.held:
                self.held.pop().let_pass()

    def stop(self):
        """A stopped server reads no requests, so SIGKILL ends most waits for it at once."""
        os.kill(self.pid, signal.SIGSTOP)

    def is_stopped(self):
        return all(map(processes.is_stopped, os.listdir(f"/proc/{self.pid}/task")))

    def resume(self):
        os.kill(self.pid, signal.SIGCONT)

    def count_unanswered(self):
        return int((self.connection / "waiting").read_text())

    def unmount(self):
        """Every wait for the server ends with an error, and the server exits. It needs no help from a supervisor."""
        namespace, self.namespace = self.namespace, None
        if namespace is None:
            return
        libc, path = ctypes.CDLL(None), bytes(self.mount_point)
        if not (child := os.fork()):
            os._exit(libc.setns(namespace, CLONE_NEWNS) or libc.umount2(path, MNT_FORCE | MNT_DETACH))
        os.close(namespace)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(child, 0)

    def abort_for_backtraces(self, pids):
        """A thread that waits for the server cannot stop for gdb. With a stop pending, it stays where its wait ends."""
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
        self.unmount()
        return list(map(backtrace, pids))

    def close(self):
        self.unmount()
        self.gate.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.thaw()
        self.gate.close()
        self.gate_path.unlink()


def describe_waits(pid):
    """Where each thread of a process waits in the kernel. These files cannot be read during an exec."""
    lines = []
    for task in pathlib.Path(f"/proc/{pid}/task").glob("*"):
        with contextlib.suppress(subprocess.SubprocessError):
            wchan, call, stack = (subprocess.check_output(["cat", task / name], text=True, timeout=2)
                                  for name in ("wchan", "syscall", "stack"))
            frames = (line.split()[1].partition("+")[0] for line in stack.splitlines())
            lines.append(f"thread {task.name} of {pid}: wchan={wchan} syscall={call.strip()}\n  {' < '.join(frames)}")
    return "\n".join(lines)


def backtrace(pid):
    words = ["gdb", "-nx", "-batch", "-p", str(pid), "-ex", "bt 20"]
    try:
        said = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=processes.PATIENCE_S).stdout
    except (FileNotFoundError, subprocess.TimeoutExpired) as error:
        return f"There is no backtrace of {pid}: {error}"
    return "\n".join([f"backtrace of {pid}:", *(line[:250] for line in said.splitlines() if line.startswith("#"))])

"""A node for tests: `omxsup node` on a unix socket. Its worker makes the empty root and namespaces by itself."""
import collections
import contextlib
import os
import re
import signal
import subprocess
import time

from .processes import PATIENCE_S, Child, descendants, name_of


def _kinds(fds):
    return collections.Counter(re.sub(r"^/.*", "file", re.sub(r":\[\d+\]", "", fd)) for fd in fds if "memfd:" not in fd)


class Node:
    def __init__(self, omxsup, directory, user, environment, options=(), under=(), name="testnode",
                 listen=None, prepare=lambda: None):
        self.socket = os.path.join(directory, "node.sock")
        self.address = listen or "unix:" + self.socket
        self.log_path = os.path.join(directory, "node.log")
        with open(self.log_path, "wb") as log:
            self.process = Child(
                [*under, omxsup, "node", "--listen", self.address, "--name", name, *options],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=directory, env=environment,
                start_new_session=True, preexec_fn=lambda: (prepare(), user.become()))
        self._wait_until_listening()
        self.address = self.log().partition(" listening on ")[2].split()[0]
        self.first_fds = self.fds()

    def _wait_until_listening(self, patience_s=PATIENCE_S):
        end = time.monotonic() + patience_s
        while "listening on" not in self.log():                 # its socket is there before anybody can connect to it
            if self.process.poll() is not None or time.monotonic() > end:
                raise RuntimeError("the node did not start:\n" + self.log())
            time.sleep(0.005)

    def log(self):
        with open(self.log_path, errors="replace") as f:
            return f.read()

    def fds(self):
        names = []
        for fd in os.listdir(f"/proc/{self.pid}/fd"):
            with contextlib.suppress(FileNotFoundError):          # closed since it was listed
                names.append(os.readlink(f"/proc/{self.pid}/fd/{fd}"))
        return sorted(names)

    @property
    def pid(self):
        return self.process.pid

    def fd_growth(self, patience_s=PATIENCE_S):
        """Descriptors the daemon didn't have before its first job. Cached file contents (sealed memfds) are wanted."""
        end = time.monotonic() + patience_s
        while True:
            # A job's session costs fewer descriptors than the spare that follows it, and so could hide a leak.
            spares = sum(name_of(pid) == "omxsup-spare" for pid in descendants(self.pid))
            now = self.fds()
            grown = _kinds(now) - _kinds(self.first_fds)
            if (not grown and spares >= sum("pidfd" in fd for fd in now)) or time.monotonic() > end:
                return [f"{count} more of {kind}" for kind, count in grown.items()]
            time.sleep(0.02)

    def stop(self):
        """A daemon asked to end must end by itself, with status 0 and without its socket."""
        self.process.send_signal(signal.SIGTERM)
        try:
            status = self.process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            return [f"the node did not end within {PATIENCE_S} s of SIGTERM"]
        return [] if status == 0 else [f"the node ended with status {status}"]

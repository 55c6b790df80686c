"""Steers the hold points of the test binary (tests/holds). tests/README.md explains them."""
import contextlib
import dataclasses
import os
import socket
import threading

from . import mover, processes

# Only a test that waits in vain waits so long.
LONG_PATIENCE_MS = processes.PATIENCE_S * 1000


@dataclasses.dataclass(frozen=True)
class Point:
    """The `nth` event that matches `at`, counted from the moment when the point is set."""
    at: str
    nth: int = 1
    until: str = ""
    on_node: bool = False
    # A migration may have to wait for the held thread. The hold ends when it has stayed in one phase for so long.
    patience_ms: int = 15

    def __str__(self):
        return f"{'node/' * self.on_node}{self.at}#{self.nth}" + (f"@{self.until}" if self.until else "")

    @classmethod
    def parse(cls, text):
        rest, _, until = text.removeprefix("node/").partition("@")
        at, _, nth = rest.partition("#")
        return cls(at, int(nth or 1), until, text.startswith("node/"))


class Tracer:
    """A supervisor or worker. It stands still while a plan's method runs, and gets that method's orders afterwards."""

    def __init__(self, plan, role, pid):
        self.plan, self.is_worker, self.pid = plan, role == "worker", pid
        self.orders, self.actions, self.serial = [], {}, 0
        self.event = ""  # The one at hand.

    def set(self, point, action):
        """Calls `action(tracer, id)` at the point, with the id of the event's thread or process."""
        self.serial += 1
        self.actions[str(self.serial)] = action
        self.orders.append(f"point {self.serial} {point.nth} {point.at}")

    def on_each(self, at, action):
        def again(tracer, tid):
            self.on_each(at, action)
            action(tracer, tid)
        self.set(Point(at), again)

    def hold(self, point):
        """Holds the thread of the event at hand."""
        if point.until:
            self.orders.append(f"hold {point.patience_ms} {point.until}")


class Plan:
    """What a test does at hold points during one run."""

    def __init__(self):
        self.supervisors, self.log, self.complaints = set(), [], []
        self.commits = self.aborts = 0
        self._requests = []

    def begin(self, tracer):
        """Sets the points of a new supervisor or worker."""

    def request(self, tracer, tid, wish, place=""):
        """Asks to move the process of this thread. False if it has no supervisor any more."""
        supervisor, pid = processes.tracer_of(tid), processes.process_of(tid)
        if supervisor not in self.supervisors:
            return False
        self.log.append(f"request {mover.WISHES[wish]} for {pid}")
        try:
            self._requests.append(mover.Question(supervisor, wish, pid, processes.PATIENCE_S, place))
            if tracer.is_worker:  # The worker goes on only when the supervisor has acted on the request.
                with contextlib.suppress(TimeoutError):  # A supervisor that ends waits for its worker instead.
                    list(mover.Question(supervisor, mover.WHOSE, pid, 0.5).answers())
        except ConnectionError:
            return False
        return True

    def finish(self):
        """Returns the complaints."""
        for request in self._requests:
            request.socket.close()
        return self.complaints


class HoldServer:
    """Listens in the directory that the test binary finds in $OMXSUP_EVENT_DIR."""

    def __init__(self, directory):
        self.plan = None
        path = os.path.join(directory, "holds")
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind(path)
        os.chmod(path, 0o777)
        self._listener.listen(64)
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, connection):
        tracer = None
        with connection, contextlib.suppress(ConnectionError):
            while message := connection.recv(4096).decode():
                if message.startswith("hello"):
                    _, role, pid = message.split()
                    tracer = Tracer(self.plan or Plan(), role, int(pid))
                try:
                    self._handle(tracer, *message.split())
                except Exception as error:  # In this thread nobody else would hear of it.
                    tracer.plan.complaints.append(f"at {message!r}: {error!r}")
                connection.send("\n".join([*tracer.orders, "go"]).encode())
                tracer.orders = []

    @staticmethod
    def _handle(tracer, kind, *words):
        plan, side = tracer.plan, "node" if tracer.is_worker else "home"
        if kind == "hello":
            if not tracer.is_worker:
                plan.supervisors.add(tracer.pid)
            plan.begin(tracer)
        elif kind == "reached":
            serial, tid, label = words
            plan.log.append(f"{side}: {tid} {label}")
            tracer.event = label
            tracer.actions.pop(serial)(tracer, int(tid))
        elif kind == "released":
            plan.log.append(f"{side}: released by {words[0]}")
        else:
            plan.complaints.append(f"{side}: a state machine got an event out of order: {' '.join(words)}")

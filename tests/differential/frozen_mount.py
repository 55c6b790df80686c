"""A FUSE server inside a job, and one more process of the job that waits for it while it is frozen."""
import itertools

from harness.file_server import FileServer

from .actors import Actor
from .waiting import Fault, await_true

OPERATIONS = ("run {}/program1", "cat {}/program2", "map {}/program0", "stat {}/last")


class FrozenMount:
    def __init__(self, control, tools, user):
        self.control, self.tools, mount_point = control, tools, control / "mount"
        mount_point.mkdir(exist_ok=True)
        user.give(mount_point)
        self.server, self.waiter = FileServer(tools, tools, mount_point), Actor(control, "W")
        self.line = {0: [operation.format(mount_point) for operation in OPERATIONS]}
        self.native = None

    def start(self, parent, outsider):
        parent.send({0: [f"spawn {' '.join(self.server.words)}", f"spawn {self.tools}/actor {self.control} W"]})
        parent.receive()
        self.waiter.greet()
        await_true(lambda: self.server.pid, "the mount")
        outsider.send(self.line)
        self.native = outsider.receive()[1]

    def freeze(self, whose, passing):
        """The server answers so many requests, of "anybody" or of "omxsup" itself. It never answers the last one."""
        await_true(lambda: not self.server.count_unanswered(), "the outsider's last requests")
        numbers = itertools.count()

        def holds(request):
            is_counted = whose == "anybody" or request.is_from_omxsup()
            return self.server.held or request.path == "/last" or (is_counted and next(numbers) >= passing)
        self.server.thaw(holds)
        self.waiter.send(self.line)
        await_true(lambda: self.server.held, "a request to the server")

    def thaw(self):
        self.server.thaw()
        if (results := self.waiter.receive()[1]) != self.native:
            raise Fault("thaw", f"{self.line[0]} gives {results[0]}, but natively {self.native[0]}")
        self.waiter.send({0: ["exit 0"]})
        await_true(self.waiter.has_ended, "the waiter to exit")

    def close(self):
        self.server.close()
        self.waiter.close()

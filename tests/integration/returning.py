"""A process with much memory comes back to where it has been, and has changed some of it meanwhile."""
import os

from attaching import ask
from context import read_line
from onward import others_node

MEBIBYTES, CHANGED = 48, 2


class Traveller:
    """At each line it changes so many MiB, others each time, and says whether all the rest is as it was. A line `home` has it
    make a call before that only home can make."""
    def __init__(self, ctx, node):
        code = (f"import ctypes, hashlib, os, sys\nmemory = bytearray(os.urandom({MEBIBYTES} << 20))\nprint(os.getpid(), flush=True)\n"
                f"size, at, known = {CHANGED} << 20, 0, hashlib.md5(memory).digest()\n"
                "while line := sys.stdin.readline():\n    if line == 'home\\n': ctypes.CDLL(None).syscall(207, 0)\n"
                "    whole = known == hashlib.md5(memory).digest()\n"
                "    memory[at:at + size] = os.urandom(size)\n"
                "    at, known = (at + 5 * size) % len(memory), hashlib.md5(memory).digest()\n    print(whole, flush=True)")
        self.ctx = ctx
        self.process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, "--", "/usr/bin/python3", "-c", code])
        self.pid = int(self.line())
        self.changes()

    def line(self):
        return read_line(self.process.stdout.fileno(), self.ctx.stage.timeout_s)

    def changes(self, line=b"\n"):
        os.write(self.process.stdin.fileno(), line)
        self.ctx.expect(self.line() == b"True\n", "its memory is not as it was")

    def goes(self, place):
        travelled = float(ask(self.ctx, "migrate", self.pid, place).split()[-3])
        self.ctx.expect(MEBIBYTES <= travelled < 2 * MEBIBYTES, f"to {place} have travelled {travelled} MiB")
        self.changes()

    def ends(self):
        ended = self.ctx.end(self.process, b"")
        self.ctx.expect(ended == (0, b"", b""), f"it has ended with {ended}")


def case_memory_is_whole_after_each_return_between_home_and_a_node(ctx):
    for options in ctx.sample([("--without=write-tracking",), ("--without=precopy",), ()]):
        node = ctx.stage.node(options)
        it = Traveller(ctx, node)
        for place in "home", node.address, "home", node.address:
            it.goes(place)
        it.changes(b"home\n")
        it.ends()


def case_memory_is_whole_after_a_return_to_a_former_node(ctx):
    first, other = ctx.stage.node(), others_node(ctx)
    it = Traveller(ctx, first)
    it.goes(other.address)
    it.goes(first.address)
    it.ends()

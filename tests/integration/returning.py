"""A process comes back to where it has been: only what has changed travels, and what was kept for it doesn't outstay its use."""
import json
import os
import signal

from attaching import ask
from context import read_line, wait_until
from harness import processes
from onward import others_node

MEBIBYTES, CHANGED = 48, 2
# The kernel may take kept pages at any time, and some machines have it do so every few seconds without any want.
TRIES = 5


class Traveller:
    """At each line it changes so many MiB, others each time, and says whether all the rest is as it was. A line `home` has it
    make a call before that only home can make."""
    def __init__(self, ctx, node, under=(), options=()):
        code = (f"import ctypes, hashlib, os, sys\nmemory = bytearray(os.urandom({MEBIBYTES} << 20))\nprint(os.getpid(), flush=True)\n"
                f"size, at, known = {CHANGED} << 20, 0, hashlib.md5(memory).digest()\n"
                "while line := sys.stdin.readline():\n    if line == 'home\\n': ctypes.CDLL(None).syscall(207, 0)\n"
                "    whole = known == hashlib.md5(memory).digest()\n"
                "    memory[at:at + size] = os.urandom(size)\n"
                "    at, known = (at + 5 * size) % len(memory), hashlib.md5(memory).digest()\n    print(whole, flush=True)")
        self.ctx = ctx
        self.process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, *options, "--", *under, "/usr/bin/python3", "-c", code])
        self.pid = int(self.line())
        self.changes()

    def line(self):
        return read_line(self.process.stdout.fileno(), self.ctx.stage.timeout_s)

    def changes(self, line=b"\n"):
        os.write(self.process.stdin.fileno(), line)
        self.ctx.expect(self.line() == b"True\n", "its memory is not as it was")

    def goes(self, place):
        """How many MiB have travelled."""
        travelled = float(ask(self.ctx, "migrate", self.pid, place).split()[-3])
        self.changes()
        return travelled

    def comes_back_lightly(self, by, to):
        seen = []
        while len(seen) < TRIES and not any(CHANGED <= each < MEBIBYTES / 4 for each in seen):
            seen.append([self.goes(place) for place in (*by, to)][-1])
        self.ctx.expect(CHANGED <= seen[-1] < MEBIBYTES / 4, f"back to {to} have travelled {seen} MiB")

    def ends(self):
        ended = self.ctx.end(self.process, b"")
        self.ctx.expect(ended == (0, b"", b""), f"it has ended with {ended}")


def keepers(node):
    return [pid for pid in processes.descendants(node.pid) if processes.name_of(pid) == "omxsup-worker" and not processes.has_ended(pid)]


def case_only_what_has_changed_travels_between_home_and_a_node(ctx):
    for options in ctx.sample([("--without=write-tracking",), ()]):
        node = ctx.stage.node(options)
        it = Traveller(ctx, node)
        ctx.expect(it.goes("home") >= MEBIBYTES, "home has had what it never saw")
        it.goes(node.address)
        it.comes_back_lightly(["home"], node.address)
        it.goes("home")
        it.comes_back_lightly([node.address], "home")
        it.ends()


def case_only_what_has_changed_travels_with_who_must_come_home(ctx):
    node, seen = ctx.stage.node(), []
    while len(seen) < TRIES and not any(each < MEBIBYTES / 4 for each in seen):
        it = Traveller(ctx, node, options=["--stats=stats"])
        first = it.goes("home")
        it.goes(node.address)
        it.changes(b"home\n")
        it.ends()
        with open(os.path.join(ctx.stage.work, "stats")) as file:
            told = json.load(file)
        ctx.expect("io_destroy" in told["came_home"], f"it came home for {told['came_home']}")
        seen.append((told["link"]["bytes_to_home"] + told["link"]["bytes_saved_to_home"]) / 2**20 - first)
    ctx.expect(CHANGED <= seen[-1] < MEBIBYTES / 4, f"{seen} MiB have travelled")


def case_only_what_has_changed_travels_back_to_a_former_node(ctx):
    """Its job keeps the link to that node, whether or not others stay behind."""
    first, other = ctx.stage.node(), others_node(ctx)
    for under in (), ("sh", "-c", '"$@"; exit', "sh"):
        it = Traveller(ctx, first, under)
        it.comes_back_lightly([other.address], first.address)
        it.ends()


def case_who_keeps_pages_ends_with_their_process_or_its_node(ctx):
    first, other = ctx.stage.node(under=("nice", "-n", "0")), others_node(ctx)
    for ending in "process", "node":
        it = Traveller(ctx, first)
        it.goes(other.address)
        wait_until(ctx, lambda: keepers(first), "nobody keeps its pages")
        if ending == "node":
            ctx.complaints += first.stop()
            ctx.stage.forget(first)
            it.changes()
        it.ends()


def case_all_travels_where_who_kept_it_is_gone(ctx):
    first, other = ctx.stage.node(), others_node(ctx)
    it = Traveller(ctx, first)
    it.goes(other.address)
    ctx.expect(keepers(first), "nobody keeps its pages")
    for pid in keepers(first):
        os.kill(pid, signal.SIGKILL)
    wait_until(ctx, lambda: not keepers(first), "the worker does not end")
    ctx.expect(it.goes(first.address) >= MEBIBYTES, "its pages have come from nowhere")
    it.ends()

"""A big input crosses the link to a node once, and other nodes fetch it from there (docs/internals/piece-cache.md)."""
import itertools
import json
import os
import pathlib
import signal
import threading
import time
import zlib

from context import guest_of, read_line, supervisor_of, wait_until
from harness import frames, processes
from harness.member import Member
from harness.wiretap import Wiretap

MIB = 1 << 20
INPUT_BYTES = 12 * MIB + 123
# Each line of its input names a way to read a file, and is answered with a checksum.
READER = """
import mmap, os, sys, zlib
def blocks(file): return b"".join(iter(lambda: file.read(50000), b""))
def whole(file): return file.read(1 << 26)
def mapped(file): return mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
def front(file): return b"".join(file.read(1 << 16) for _ in range(16))
def duplicated(file):
    both = file.fileno(), os.dup(file.fileno())
    return b"".join(os.read(both[turn % 3 % 2], (1 << 21, 100)[turn % 2]) for turn in range(16))
def forks(file):
    for _ in range(3):
        if not os.fork(): os._exit(zlib.crc32(blocks(open(file.name, "rb", 0))) & 255)
    data = blocks(open(file.name, "rb", 0))
    return data * all(os.wait()[1] >> 8 == zlib.crc32(data) & 255 for _ in range(3))
def pool(file):
    ready, waits = os.pipe()
    for _ in range(24):
        if not os.fork():
            own = open(file.name, "rb", 0)
            checksum = zlib.crc32(whole(own))
            os.close(waits)
            os.read(ready, 1)
            os._exit(checksum & 255)
    os.close(waits)
    data = whole(open(file.name, "rb", 0))
    return data * all(os.wait()[1] >> 8 == zlib.crc32(data) & 255 for _ in range(24))
print("ready", flush=True)
for way, *path in map(str.split, sys.stdin):
    if path: file = open(*path, "rb", 0)
    print(zlib.crc32(globals()[way](file)), flush=True)
"""


class Tap(Wiretap):
    """Calls `action` once, when a direction of a connection has carried 2 MiB."""
    action = None

    def inspect(self, record, data):
        if len(record) >= 2 * MIB and (action := self.action):
            self.action = None
            action(data)


class Lab:
    """A cluster with keys, and a file named input."""

    def __init__(self, ctx):
        self.ctx, self.home, self.numbers = ctx, Member(ctx.stage, "head").found(), itertools.count()
        self.path = pathlib.Path(ctx.stage.work, "input")
        if os.popen(f"stat -fc %T {ctx.stage.work}").read().strip() not in ("ext2/ext3", "xfs", "btrfs"):
            ctx.skip("new files are guarded only on a disk's own file system")
        self.path.touch()
        ctx.stage.user.give(self.path)
        self.write(0, INPUT_BYTES)

    def write(self, offset, count):
        with open(self.path, "r+b") as file:
            os.pwrite(file.fileno(), os.urandom(count), offset)
        wait_until(self.ctx, lambda: time.time() - self.path.stat().st_ctime > 0.05, "the file's ctime does not age")

    def member(self, *options):
        token = self.home.omxsup("cluster", "token")
        member = Member(self.ctx.stage, f"node{next(self.numbers)}")
        return member.start_node("--join", self.home.node.address, "--token", token, *options)

    def node(self, *options, home=None):
        """It has the reader's libraries already, so that only the input is counted."""
        node = self.member(*options).node
        Reader(self, node, home).end()
        return node

    def costs(self, copies, way, node, home=None):
        reader = Reader(self, node, home)
        reader.reads(f"{way} input")
        self.expect_copies(copies, reader.end(), way)

    def expect_copies(self, wanted, sent, what):
        self.ctx.expect(abs(sent - wanted) < 0.2, f"{what}: home has sent {sent:.2f} copies instead of {wanted}")


class Reader:
    def __init__(self, lab, node, home=None, recover="off"):
        self.lab, self.ctx, self.stats = lab, lab.ctx, lab.path.with_name(f"stats{next(lab.numbers)}")
        options = f"--on={node.address}", f"--stats={self.stats}", "--grace=0", f"--recover={recover}"
        self.job = self.ctx.start((home or lab.home).words("run", *options, "--", "/usr/bin/python3", "-Sc", READER))
        self.hears("ready")

    def hears(self, wanted):
        line = read_line(self.job.stdout.fileno(), self.ctx.stage.timeout_s).decode()
        self.ctx.expect(line == f"{wanted}\n", f"the reader says {line!r} instead of {wanted}")

    def begin(self, line):
        os.write(self.job.stdin.fileno(), line.encode() + b"\n")

    def has_read(self, part=slice(None)):
        self.hears(zlib.crc32(self.lab.path.read_bytes()[part]))

    def reads(self, line, part=slice(None)):
        self.begin(line)
        self.has_read(part)

    def end(self, came_home=None):
        """Returns how many copies of the input home has sent."""
        said = self.job.communicate(timeout=self.ctx.stage.timeout_s)
        self.ctx.expect((self.job.returncode, said) == (0, (b"", b"")), f"status {self.job.returncode}: {said}")
        wait_until(self.ctx, lambda: self.stats.read_text().endswith("}\n"), "there are no statistics")
        stats = json.loads(self.stats.read_text())
        self.ctx.expect(stats["came_home"] == (came_home or {}), f"the reader came home: {stats['came_home']}")
        return stats["link"]["bytes_to_node"] / INPUT_BYTES


def piece_server_of(node):
    return next(pid for pid in processes.descendants(node.pid) if processes.name_of(pid) == "omxsup-pieces")


def hold_in_transfer(lab, node, way):
    """Returns a reader whose link stands still in the middle of the input, and the function that releases it."""
    tap, is_held, is_released = Tap(node.address), threading.Event(), threading.Event()
    reader = Reader(lab, tap)
    tap.action = lambda _: (is_held.set(), is_released.wait())
    reader.begin(f"{way} input")
    lab.ctx.expect(is_held.wait(lab.ctx.stage.timeout_s), "the input is not fetched")
    return reader, is_released.set


def case_a_big_input_crosses_the_link_once(ctx):
    lab = Lab(ctx)
    node = lab.node("--lazy-above=1M")
    for first in "forks", "mapped":
        lab.write(5 * MIB, 1)
        lab.costs(1, first, node)
        for way in "blocks", "whole", "duplicated", "mapped":
            lab.costs(0, way, node)
    reader = Reader(lab, node, recover="auto")
    reader.reads("front input", slice(MIB))
    lab.home.omxsup("checkpoint", reader.job.pid)
    reader.reads("blocks", slice(MIB, None))
    lab.expect_copies(0, reader.end(), "after a checkpoint")


def case_a_pool_and_a_moved_reader_use_the_cache(ctx):
    lab = Lab(ctx)
    node = lab.node()
    reader = Reader(lab, node)
    reader.reads("pool input")
    ctx.expect((sent := reader.end()) < 2, f"home has sent {sent:.2f} copies to 25 readers")
    reader = Reader(lab, node)
    for place in "home", node.address:
        lab.home.omxsup("migrate", reader.job.pid, place)
    reader.reads("duplicated input")
    sent = reader.end(came_home={"asked": 1})
    ctx.expect(sent < 0.7, f"home has sent {sent:.2f} copies, with the reader's own memory")


def case_a_cached_input_that_changes_is_read_again(ctx):
    lab = Lab(ctx)
    node = lab.node()
    reader = Reader(lab, node)
    for way in "blocks", "whole":
        reader.reads("blocks input")
        reader.reads("front input", slice(MIB))
        lab.write(MIB, 8 * MIB)
        reader.reads(way, slice(MIB, None))
    reader.end()
    lab.write(0, 1)
    # The call is under way, and has yet to reach the change.
    reader, release = hold_in_transfer(lab, node, "whole")
    lab.write(INPUT_BYTES - 1, 40 * MIB)
    release()
    reader.has_read()
    reader.end()


def case_the_piece_cache_keeps_to_its_bound(ctx):
    lab = Lab(ctx)
    node = lab.node("--piece-bytes=1M")
    for way in "blocks", "whole":
        lab.costs(1, way, node)
    node = lab.node("--without=pieces")
    lab.costs(4, "forks", node)


def case_a_reader_does_not_depend_on_the_job_that_fetches(ctx):
    lab = Lab(ctx)
    node = lab.node()
    for fate in "stands still", "dies", "loses the cache":
        lab.write(0, 1)
        second = Reader(lab, node)
        first, release = hold_in_transfer(lab, node, "blocks")
        second.reads("front input", slice(MIB))
        second.begin("blocks")
        if fate == "dies":
            processes.kill_all([processes.parent_of(guest_of(first.job.pid)), supervisor_of(first.job.pid)])
        if fate == "loses the cache":
            os.kill(piece_server_of(node), signal.SIGKILL)
        second.has_read(slice(MIB, None))
        second.end()
        release()
        if fate != "dies":
            first.has_read()
        first.job.communicate()
    lab.costs(1, "forks", node)


def case_another_user_gets_no_cached_pieces(ctx):
    lab = Lab(ctx)
    other, source = lab.member(), lab.node()
    other.environment["XDG_CACHE_HOME"] = str(other.directory / "cache")
    Reader(lab, source, other).end()
    neighbour = lab.node(home=other)
    for node in source, neighbour:
        lab.write(0, 1)
        lab.costs(1, "blocks", source)
        lab.costs(1, "blocks", node, other)


def case_nodes_fetch_a_big_input_from_each_other(ctx):
    lab = Lab(ctx)
    nodes = [lab.node(), lab.node("--lazy-above=1M"), lab.node(), lab.node()]
    source = Tap(nodes[0].address)
    lab.costs(1, "blocks", source)
    for node, way in zip(nodes[1:], ("mapped", "mapped", "whole")):
        lab.costs(0, way, node)
    passed = sum(len(back) for sent, back in source.connections if sent.startswith(frames.frame(frames.JOIN_PEER)))
    lab.expect_copies(1, passed / INPUT_BYTES, "as a source")
    ctx.expect(not source.has_seen(lab.path.read_bytes()[-64:]), "the input can be read on the network")
    lab.write(0, 1)
    readers = [Reader(lab, node) for node in nodes]
    for reader in readers:
        reader.begin("blocks input")
    for reader in readers:
        reader.has_read()
    copies = sum(reader.end() for reader in readers)
    ctx.expect(copies < 2, f"four nodes at once cost {copies:.2f} copies")


def case_home_sends_what_a_source_node_does_not(ctx):
    def damage(data):
        data[-1] ^= 1

    lab = Lab(ctx)
    source, node = lab.node(), lab.node()
    for action in damage, lambda _: os.kill(piece_server_of(source), signal.SIGKILL):
        lab.write(0, 1)
        tap = Tap(source.address)
        lab.costs(1, "blocks", tap)
        tap.action = action
        lab.costs(0.8, "blocks", node)
        ctx.expect(not tap.action, "the source was not asked")
    # A removal voids all tickets, because the removed node may have some.
    lab.write(0, 1)
    lab.costs(1, "blocks", source)
    server = piece_server_of(source)
    lab.home.omxsup("cluster", "remove", "--force", lab.member().name)
    wait_until(ctx, lambda: server not in processes.descendants(source.pid), "the source keeps its tickets")
    lab.costs(1, "blocks", node)

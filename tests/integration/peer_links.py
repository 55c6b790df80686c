"""The pages of a process that changes nodes take a link between those nodes, or pass through home if there is none."""
import concurrent.futures
import threading

from context import read_line, tracer_of, wait_until
from harness import frames, mover
from harness.wiretap import Wiretap
from interface import Script
from steps import lose

MIB = 1 << 20
MEMORY_BYTES = 24 * MIB
MARKER = b"a marker in the memory of a guest"
KNOCK = frames.frame(frames.JOIN_PEER)
# Its memory cannot be compressed, so the bytes on a link say which way it took.
KEEPER = f"""
import os, sys, zlib
memory = b"".join({MARKER!r} + os.urandom(1 << 20) for _ in range({MEMORY_BYTES // MIB}))
while not print(zlib.crc32(memory), flush=True) and sys.stdin.readline():
    pass
"""


class PeerTap(Wiretap):
    """Calls `action` once, when another node has sent `after` bytes. An OSError from it ends that connection."""
    after, action = MIB, None

    def inspect(self, record, data):
        if record.startswith(KNOCK) and len(record) >= self.after and (action := self.action):
            self.action = None
            action(data)

    def bytes_from(self, is_peer):
        return sum(len(sent) for sent, _ in self.connections if sent.startswith(KNOCK) == is_peer)


class Move:
    def __init__(self, ctx, alpha_options=(), beta_options=()):
        self.ctx, self.script = ctx, Script(ctx)
        self.alpha, self.beta = ctx.stage.node(alpha_options, name="alpha"), ctx.stage.node(beta_options, name="beta")
        self.tap = PeerTap(self.beta.address)
        self.job = self.script.start("run", "--on", self.alpha.address, "--grace=1", "--recover=auto", "--",
                                     "/usr/bin/python3", "-Sc", KEEPER)
        self.sum = read_line(self.job.stdout.fileno(), ctx.stage.timeout_s).decode()

    def relay(self):
        """Returns why it has failed. Unlike `omxsup migrate`, this does not fall back to a move through home."""
        pid = self.job.pid
        return mover.move(tracer_of(pid), pid, mover.NEXT_NODE, self.ctx.stage.timeout_s, self.tap.address)

    def expect_arrival(self, by_peer_link):
        answers = []

        def is_answered():
            answers.append(self.relay())
            return answers[-1] != "it is moving already"

        # A failed move is reported before its source has given it up.
        wait_until(self.ctx, is_answered, "its former move does not end")
        self.ctx.expect(answers[-1] == "", f"it was not relayed: {answers[-1]}")
        way, other = self.tap.bytes_from(by_peer_link), self.tap.bytes_from(not by_peer_link)
        self.ctx.expect(other < MEMORY_BYTES < way, f"{way} bytes took the right way, and {other} the other")
        self.ends_whole_at("beta")

    def ends_whole_at(self, place, err=r"\A\Z"):
        self.script.is_at(self.job.pid, place)
        self.script.ends(self.job, 0, out=rf"\A{self.sum}\Z", err=err, given=b"\n")


def break_connection(_):
    raise OSError()


def damage(data):
    data[-1] ^= 1


def case_pages_bypass_home_and_are_encrypted(ctx):
    move = Move(ctx)
    move.expect_arrival(by_peer_link=True)
    ctx.expect(not move.tap.has_seen(MARKER), "the memory can be read on the network")


def case_home_relays_pages_if_no_peer_link_opens(ctx):
    for options in {"alpha_options": ("--without=peer-links",)}, {"beta_options": ("--without=peer-links",)}:
        Move(ctx, **options).expect_arrival(by_peer_link=False)
    # The handshake's first message ends with the proof of the secret.
    for after, action in (0, break_connection), (100, damage):
        move = Move(ctx)
        move.tap.after, move.tap.action = after, action
        move.expect_arrival(by_peer_link=False)


def case_a_broken_peer_link_leaves_the_process_where_it_was(ctx):
    for options, action in ((), damage), (("--without=rooms",), break_connection):
        move = Move(ctx, options)
        move.tap.action = action
        ctx.expect("connection from the node" in (refusal := move.relay()), f"the answer was {refusal!r}")
        move.script.is_at(move.job.pid, "alpha")
        move.expect_arrival(by_peer_link=True)


def case_a_process_outlives_either_end_of_its_peer_link(ctx):
    move = Move(ctx)
    move.tap.action = lambda _: lose(ctx, move.beta)
    ctx.expect(move.relay(), "it has moved to a dead node")
    move.ends_whole_at("alpha")
    move = Move(ctx)
    move.script.call("checkpoint", move.job.pid)
    move.tap.action = lambda _: lose(ctx, move.alpha)
    ctx.expect(move.relay(), "it has moved without its memory")
    move.ends_whole_at("home", err="continues at home")


def case_a_process_behind_a_stalled_peer_link_can_come_home(ctx):
    for options in (), ("--without=rooms",):
        move, is_stalled, is_over = Move(ctx, options), threading.Event(), threading.Event()
        move.tap.action = lambda _: (is_stalled.set(), is_over.wait())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            refusal = pool.submit(move.relay)
            ctx.expect(is_stalled.wait(ctx.stage.timeout_s), "no pages take the peer link")
            move.script.call("migrate", move.job.pid, "home")
            ctx.expect(refusal.result(), "it has moved without its memory")
        is_over.set()
        move.ends_whole_at("home")

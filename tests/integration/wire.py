"""Cases of who speaks what at either end of a link: by hand, and wrong."""
import json
import os
import re
import signal
import socket
import struct
import time

from context import read_line
from fake_node import CLONE, GETPPID, LSEEK, READ, WRITE, FakeNode, call
from harness.frames import (CALL, GONE, HELLO, IMAGE_DONE, KILL, PING, PROTOCOL_VERSION, REPLY,
                            frame, text)


def case_hello_that_makes_no_sense(ctx):
    """Whoever connects and says something wrong is told what."""
    def words(pid_max, cpus=1024):
        return struct.pack("<6I", PROTOCOL_VERSION, os.getuid(), pid_max, 1, cpus, 1) + bytes(156)
    texts = struct.pack("<I", 0) * 4 + bytes(5)
    first_words = {
        "a short hello": (frame(HELLO, words(32768)), b"makes no sense"),
        "too much": (frame(HELLO, words(32768) + texts + b"x"), b"makes no sense"),
        "no process numbers": (frame(HELLO, words(0) + texts), b"process numbers up to 0"),
        "too many": (frame(HELLO, words(0xffffffff) + texts), b"process numbers up to 4294967295"),
        "no CPUs": (frame(HELLO, words(4194304, 0) + texts), b"0 CPUs"),
        "more than any kernel has": (frame(HELLO, words(4194304, 8193) + texts), b"8193 CPUs"),
        "another version": (frame(HELLO, struct.pack("<I", 77)), b"home speaks protocol 77"),
    }
    node = ctx.stage.node(("--insecure",))                    # it is we who connect, not the node's user
    for what, (said, answer) in first_words.items():
        with socket.socket(socket.AF_UNIX) as s:
            s.settimeout(5)
            s.connect(node.socket)
            s.sendall(said)
            try:
                got = b"".join(iter(lambda: s.recv(4096), b""))
            except OSError as e:
                got = repr(e).encode()
        ctx.expect(got[4:6] == b"\x02\x00" and answer in got, f"{what}: {got!r}")


def case_node_that_asks_for_too_much(ctx):
    """Each limit ends the job with one line, whoever of it is there."""
    run, node = [ctx.stage.omxsup, "run"], ctx.stage.node()
    script = "for i in 1 2 3 4 5; do sleep 9 & done; wait"
    status, out, err = ctx.run([*run, "--on", node.address, "--limit", "deputies=3", "--", "sh", "-c", script])
    ctx.expect(status == 125 and re.fullmatch(rb"omxsup: node \S+ asks for too much: more than \d [^\n]+\n", err),
               f"deputies: status {status}, {out!r} {err!r}")
    flood = ["--limit", "queue-bytes=1000000"]
    fake, process = fake_job(ctx, ["sleep", "9"], *flood)
    try:
        for _ in range(1000):
            fake.link.send(PING, bytes(65536))                   # whose answers nobody reads
    except OSError:
        pass
    status, out, err = ctx.end(process)
    fake.close()
    ctx.expect(status == 125 and b"more than 1000000 bytes of answers" in err, f"a flood: {status}, {out!r} {err!r}")


def case_a_malformed_exit_ends_the_link_and_is_no_success(ctx):
    fake, process = fake_job(ctx, ["sleep", "9"])
    fake.link.send(GONE, struct.pack("<ii", fake.pid, 0))
    status, out, err = ctx.end(process)
    fake.close()
    ctx.expect(status != 0 and b"malformed GoneFrame" in err, f"{status}, {out!r} {err!r}")


# Connects in ways in which no supervisor does; run as the node's user, whom alone it listens to.
STRANGERS = """
import socket, struct, sys, time
def connect():
    s = socket.socket(socket.AF_UNIX)
    s.connect(sys.argv[1])
    s.settimeout(5)
    return s
def is_closed(data):
    s = connect()
    s.sendall(data)
    try:
        return s.recv(100) == b""
    except ConnectionResetError:
        return True
def frame(kind, body, seen=0):
    return struct.pack("<IHHQ", len(body), kind, seen, 0) + body
version = int(sys.argv[2])
join = struct.pack("<I", version) + b"T" * 16 + struct.pack("<Q", 1)
said = {"wrong token": frame(81, join), "wrong version": frame(81, b"!" * 28), "short join": frame(81, join[:-1]),
        "long join": frame(81, join + b"x"), "call": frame(10, b""), "a count": frame(1, b"", 1), "HTTP": b"GET / HTTP/1.1\\r\\n" * 2,
        "zeroes": bytes(1000)}
for what, data in said.items():
    if not is_closed(data):
        print("not closed:", what)
silent = [connect() for _ in range(70)]
for s in silent[:3]:
    if s.recv(1) != b"":
        print("an old silent one was not closed")
in_pieces = connect()
hello = frame(1, struct.pack("<I", 999))
for piece in hello[:3], hello[3:17], hello[17:]:
    in_pieces.sendall(piece)
    time.sleep(0.05)
if in_pieces.recv(16)[4:6] != b"\\x02\\x00":
    print("a hello in pieces was not answered")
print("ready", flush=True)
sys.stdin.read()
"""


def case_strangers_at_a_node(ctx):
    node = ctx.stage.node()
    before = ctx.outsider("remote")
    strangers = ctx.start(["python3", "-c", STRANGERS, node.socket, str(PROTOCOL_VERSION)])
    said = b""
    while not said.endswith(b"ready\n"):
        line = read_line(strangers.stdout.fileno())
        said += line
        if not line:
            break
    ctx.expect(said == b"ready\n", f"strangers: {said!r}")
    # Silent ones are still connected: neither a job that runs nor a new one minds.
    started = time.monotonic()
    process = ctx.start(ctx.stage.words("remote", ["echo", "fine"]))
    out, err = process.communicate(b"", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out, err) == (0, b"fine\n", b""), f"{process.returncode} {out!r} {err!r}")
    ctx.expect(time.monotonic() - started < 5, "a job waited for silent connections")
    out, err = strangers.communicate(b"", timeout=ctx.stage.timeout_s)
    ctx.expect((out, err) == (b"", b""), f"strangers: {out!r} {err!r}")
    status, out, err = ctx.end(before, b"x")
    ctx.expect((status, out, err) == (5, b"read 1\n", b""), f"the job from before: {status} {out!r} {err!r}")


def fake_job(ctx, command, *options):
    """A job on a node without guests, and the two ends of its standard output."""
    node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    process = ctx.start([ctx.stage.omxsup, "run", *options, "--on=" + node.address, "--", *command])
    node.take_job()
    return node, process


def case_killed_while_the_node_fails_to_take_it(ctx):
    node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, "--", "cat"])
    node.take_image()
    os.kill(node.pid, signal.SIGINT)
    assert node.expect(KILL) == node.pid
    node.link.send(IMAGE_DONE, struct.pack("<i", node.pid) + text(b"its stub has gone"))
    ctx.expect(process.wait(ctx.stage.timeout_s) == -signal.SIGINT, f"ended with {process.returncode}")
    node.close()

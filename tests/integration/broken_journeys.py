"""Journeys that go wrong: somebody is killed, a node dies or answers too late, home has no place."""
import contextlib
import itertools
import os
import pathlib
import signal
import struct
import subprocess
import time

from attaching import ask, attach, refused
from context import read_line
from fake_node import FakeNode
from harness.frames import ARRIVAL, EXPECT, EXPECTED, IMAGE_DONE, KILL, PAGES, READY, USED, text


def case_killed_while_its_family_leaves(ctx):
    """At any moment: the others go on, here or there, with all that they share."""
    script = """import mmap, os, sys, time
memory = mmap.mmap(-1, 3 << 20)
workers = []
for i in range(3):
    pid = os.fork()
    if pid == 0:
        for n in range(1, 201):
            memory[i << 20] = n % 256
            time.sleep(0.001)
        while i == 1: time.sleep(1)
        memory[(i << 20) + 5] = 1
        os._exit(i)
    workers.append(pid)
print(*workers, flush=True)
ends = [os.waitpid(pid, 0)[1] for pid in workers]
print([(memory[i << 20], memory[(i << 20) + 5]) if end < 0x10000 and end & 127 == 0 else "killed" for i, end in enumerate(ends)])"""
    for delay_ms in range(0, 60, 3):
        process = ctx.start(["python3", "-c", script])
        workers = list(map(int, read_line(process.stdout.fileno(), ctx.stage.timeout_s).split()))
        attached = attach(ctx, process.pid)
        time.sleep(delay_ms / 1000)                  # the moment that is tried
        os.kill(workers[1], signal.SIGKILL)
        out, err = process.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out) == (0, b"[(200, 1), 'killed', (200, 1)]\n"),
                   f"after {delay_ms} ms: {process.returncode} {out!r} {err!r}")
        attached.communicate(timeout=ctx.stage.timeout_s)


def case_node_speaks_late(ctx):
    """Of a journey that was called off. The process has begun another one by then, or is at home for good."""
    node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    process = ctx.start(["bash", "-c", f"{ctx.guest('outsider')}; true"])
    pid = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s).split()[1])
    words = [ctx.stage.omxsup, "attach", str(process.pid), "--to=" + node.address, "--family"]
    attached = ctx.start(words, stdin=subprocess.DEVNULL)
    node.take_link()
    node.take_arrival()                                            # the shell, which keeps the job alive
    said = struct.pack("<i", pid)
    node.expect(EXPECT)
    ask(ctx, "migrate", pid, "home")
    asked = ctx.start([ctx.stage.omxsup, "migrate", str(pid), "fake"])
    node.expect(EXPECT)
    node.link.send(EXPECTED, said + b"\0\0")
    node.expect(USED), node.expect(ARRIVAL)
    node.link.send(EXPECTED, said + b"\0\0")                        # the second one's answer: no room yet
    node.link.send(READY, said + text(b""))
    node.expect(PAGES)
    ask(ctx, "migrate", pid, "home")
    node.expect(KILL)
    node.link.send(IMAGE_DONE, said + text(b"no room"))            # sent before that was heard
    ctx.expect(asked.wait(ctx.stage.timeout_s) == 125, "it is away")
    asked = ctx.start([ctx.stage.omxsup, "migrate", str(pid), "fake"])
    node.take_arrival()
    ctx.expect(asked.wait(ctx.stage.timeout_s) == 0, "it can't leave any more")
    node.close()
    node.link.socket.close()
    attached.communicate(timeout=ctx.stage.timeout_s)
    process.communicate(timeout=ctx.stage.timeout_s)


def case_node_that_dies_while_somebody_leaves(ctx):
    """At any moment: who has not got there yet goes on at home as if nobody had asked."""
    guests = [[ctx.guest(name)] for name in ("keeps_busy", "takes_shared_files_along", "works_with_its_family")]
    natives = [ctx.run(guest) for guest in guests]
    stayed = 0
    for delay_ms, (guest, native) in zip(range(0, 60, 3), itertools.cycle(zip(guests, natives))):
        node = ctx.stage.node()
        process = ctx.start(guest)
        words = [ctx.stage.omxsup, "attach", str(process.pid), f"--to={node.address}"]
        attached = ctx.start(words, stdin=subprocess.DEVNULL)
        time.sleep(delay_ms / 1000)                  # the moment that is tried
        ctx.stage.lose(node)
        out, err = process.communicate(timeout=ctx.stage.timeout_s)
        said, _ = attached.communicate(timeout=ctx.stage.timeout_s)
        if b"is away" in said:                      # its memory died with the node
            with contextlib.suppress(FileNotFoundError):
                os.unlink(f"/dev/shm/sem.guest-{process.pid}")      # or who gets this number finds it
            continue
        stayed += 1
        got = process.returncode, out, err
        ctx.expect(got == native, f"after {delay_ms} ms: {got}, natively {native}")
    ctx.expect(stayed, "all had left before")


def case_who_cannot_come_home_goes_on_where_it_is(ctx):
    guest = ctx.guest("has_memory_where_its_deputy_is")
    native = ctx.run([guest])
    process = ctx.start(ctx.stage.words("remote", [guest]))
    first = read_line(process.stdout.fileno(), ctx.stage.timeout_s)                    # it has that memory now
    for words in ["migrate", process.pid, "home"], ["detach", process.pid]:
        status, _, err = ctx.run_beside([ctx.stage.omxsup, *map(str, words)])
        ctx.expect(status == 125 and b"can't come home" in err, f"{words[0]}: {status} {err!r}")
    status, out, err = ctx.end(process)
    ctx.expect((status, first + out, err) == native, f"{status} {first + out!r} {err!r}, natively {native}")


def case_who_calls_without_pause_keeps_nobody_from_moving(ctx):
    """Its supervisor always has a call to serve, and has commands to hear and pages to send all the same."""
    script = """import os, sys, threading
if os.fork() == 0:
    threading.Thread(target=lambda: (sys.stdin.read(), os._exit(0))).start()
    file = os.open("/dev/zero", os.O_RDONLY)
    while True: os.lseek(file, 0, os.SEEK_SET)
memory = b"x" * (100 << 20)
print(flush=True)
os.wait()"""
    node = ctx.stage.node()
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, "--stats=/dev/null", "--",
                         "/usr/bin/python3", "-c", script])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    for place in "home", node.address, "home", node.address:
        ask(ctx, "migrate", process.pid, place)
    ctx.expect(ctx.end(process, b"") == (0, b"", b""), "it has not ended well")


def case_who_is_asked_home_stays_away_while_memory_is_short_there(ctx):
    """Whether its pages come ahead or not. What the kernel says of that is replaced, which takes root."""
    for options in ((), ("--without=precopy",), ("--without=rooms",)) if ctx.user.uid == 0 else ():
        told = pathlib.Path(ctx.stage.directory, "meminfo")
        told.write_text("MemAvailable: 1000 kB\n")
        process = ctx.start(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/meminfo && exec "$@"', str(told), ctx.stage.omxsup,
                             "run", "--on=" + ctx.stage.node(options).address, "--", ctx.guest("keeps_its_memory"), "by input"])
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        said = refused(ctx, "migrate", process.pid, "home")
        ctx.expect(b"not enough memory" in said, f"{options}: {said!r}")
        told.write_text("MemAvailable: 1000000 kB\n")
        ask(ctx, "migrate", process.pid, "home")
        ended = ctx.end(process, b"x")
        ctx.expect(ended == (0, b"whole\n", b""), f"{options}: {ended}")


def case_node_that_is_asked_to_end_sends_its_guests_home(ctx):
    """Also one of the two nodes of a job."""
    for spread in False, True:
        node = ctx.stage.node(under=("nice", "-n", "0"))
        places = ["--spread", f"--on={node.address},{ctx.stage.node().address}"] if spread else ["--on=" + node.address]
        process = ctx.start([ctx.stage.omxsup, "run", *places, "--", "sh", "-c", '"$0" "by input" | env cat; echo over',
                             ctx.guest("keeps_its_memory")])
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.complaints += node.stop()
        ctx.stage.forget(node)
        status, out, err = ctx.end(process, b"x")
        ctx.expect((status, out) == (0, b"whole\nover\n") and (spread or b"is ending" in err), f"{spread}: {status} {out!r} {err!r}")


def case_node_waits_for_who_cannot_go_home_until_it_is_asked_again(ctx):
    node = ctx.stage.node(under=("nice", "-n", "0"))
    run = [ctx.stage.omxsup, "run", "--on=" + node.address, "--grace=1"]
    process = ctx.start([*run, "--no-room", "--", "cat"])
    def answers():
        os.write(process.stdin.fileno(), b"here\n")
        ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"here\n", "it doesn't answer")
    answers()
    node.process.send_signal(signal.SIGTERM)
    said = [read_line(process.stderr.fileno(), ctx.stage.timeout_s) for _ in range(2)]
    ctx.expect(b"can't come home" in said[1], f"{said}")
    answers()
    status, _, err = ctx.run_beside([*run, "true"])
    ctx.expect(status == 125 and b"the node is ending" in err, f"another job: {status} {err!r}")
    ctx.complaints += node.stop()
    ctx.stage.forget(node)
    ctx.expect(ctx.end(process)[0] == 125, "it has outlived its node")

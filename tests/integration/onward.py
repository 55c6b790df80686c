"""A process goes from one node to another, alone or leaving others behind."""
import itertools
import json
import os
import re
import select
import signal
import struct
import threading
import time

from attaching import ask, place_of
from context import guest_of, read_line, state_of, tracer_of, wait_until
from fake_node import FakeNode
from harness import mover, processes
from harness.frames import ARRIVAL, EXPECT, EXPECTED, IMAGE_DONE, PAGES, READY, USED, text
from harness.node import Node

MEBIBYTES = 64


def others_node(ctx, listen=None):
    """Called `other`."""
    if not listen:
        return ctx.stage.node(name="other")
    directory = os.path.join(ctx.stage.directory, "other")
    os.mkdir(directory, 0o755)
    ctx.stage.user.give(directory)
    node = ctx.stage.nodes["other"] = Node(ctx.stage.omxsup, directory, ctx.stage.user, ctx.stage.environment(), name="other",
                                           listen=listen)
    return node


def start_with_memory(ctx, node, under=()):
    """A program that has so much of its own, is asked for its sum at each line, and says at its end what it is."""
    code = (f"import hashlib, os, sys\nmemory = bytearray(os.urandom({MEBIBYTES} << 20))\n"
            "while True:\n    print(hashlib.sha256(memory).hexdigest(), flush=True)\n    if not sys.stdin.readline(): break\n"
            "    memory[12345] ^= 1; memory[12345] ^= 1")
    words = [ctx.stage.omxsup, "run", "--stats=stats", "--on=" + node.address, "--", *under, "/usr/bin/python3", "-c", code]
    process = ctx.start(words)
    return process, read_line(process.stdout.fileno(), ctx.stage.timeout_s)


def went_by_home(ctx, process, before):
    """How many MiB did besides program files, as --stats says. The program has the same in its memory at each place."""
    process.stdin.write(b"\n")
    process.stdin.flush()
    now = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(len(now) == 65 and now == before, f"its memory was {before!r} and is {now!r}")
    status, out, err = ctx.end(process)
    ctx.expect((status, out, err) == (0, b"", b""), f"{status} {out!r} {err!r}")
    with open(os.path.join(ctx.stage.work, "stats")) as file:
        told = json.loads("[" + re.sub(r"(?m)^}\s*{", "},{", file.read()) + "]")      # one object for each supervisor
    stays = [p for each in told for p in each["processes"]]
    ctx.expect([p["reason"] for p in stays if p["where"] == "moved on"] == ["other"], f"{stays}")
    return sum(sum(count for name, count in each["link"].items() if name.startswith("bytes_")) - each["file_bytes_fetched"]
               for each in told) >> 20


def case_a_process_goes_straight_to_another_node(ctx):
    other = others_node(ctx)
    process, memory = start_with_memory(ctx, ctx.stage.node())
    supervisor = tracer_of(process.pid)
    said = ask(ctx, "migrate", process.pid, other.address)
    ctx.expect("MiB travelled" in said and float(said.split()[-3]) >= MEBIBYTES, f"migrate said {said!r}")
    ctx.expect(place_of(ctx, process.pid) == "other", "it isn't there")
    ctx.expect(processes.parent_of(tracer_of(process.pid)) == supervisor, "it has left its job")
    wait_until(ctx, lambda: guest_of(process.pid) in processes.descendants(other.pid), "its guest is elsewhere")
    through_home = went_by_home(ctx, process, memory)
    ctx.expect(through_home < MEBIBYTES / 2, f"{through_home} MiB went by home")


def case_a_process_goes_straight_and_leaves_others_behind(ctx):
    """Its new supervisor keeps nothing of the old one's link, which may end before it."""
    first, other = ctx.stage.node(), others_node(ctx)
    process, memory = start_with_memory(ctx, first, under=("sh", "-c", '"$@"; exit', "sh"))
    child, = processes.descendants(process.pid)
    supervisor = tracer_of(child)
    said = ask(ctx, "migrate", child, other.address)
    ctx.expect("MiB travelled" in said and float(said.split()[-3]) >= MEBIBYTES, f"migrate said {said!r}")
    ctx.expect((place_of(ctx, process.pid), place_of(ctx, child)) == ("testnode", "other"), "they aren't on two nodes")
    ctx.expect(tracer_of(child) not in (0, supervisor), "it has no supervisor of its own")
    ask(ctx, "detach", process.pid)
    ctx.complaints += first.stop()
    ctx.stage.forget(first)
    through_home = went_by_home(ctx, process, memory)
    ctx.expect(through_home < MEBIBYTES / 2, f"{through_home} MiB went by home")


def case_memory_goes_by_home_where_nodes_do_not_reach_each_other(ctx):
    if os.getuid() != 0:
        ctx.skip("only root can make a network namespace without a user namespace")
    if ctx.user.uid != 0:
        return
    other = others_node(ctx, "127.0.0.1:0")
    process, memory = start_with_memory(ctx, ctx.stage.node(under=("unshare", "--net")))
    ask(ctx, "migrate", process.pid, other.address)
    ctx.expect(place_of(ctx, process.pid) == "other", "it isn't there")
    through_home = went_by_home(ctx, process, memory)
    ctx.expect(through_home >= 2 * MEBIBYTES, f"only {through_home} MiB went by home")


def case_next_node_that_fails_at_any_step(ctx):
    """The process goes on where it was, as if nobody had asked."""
    def first_words(node):
        node.take_link()
        node.expect(EXPECT)

    def up_to_arrival(node):
        first_words(node)
        node.link.send(EXPECTED, struct.pack("<ibb", process.pid, 0, 0))
        node.expect(USED), node.expect(ARRIVAL)

    def up_to_pages(node):
        up_to_arrival(node)
        node.link.send(READY, struct.pack("<i", process.pid) + text(b""))
        node.expect(PAGES)

    def has_no_room(node):
        up_to_pages(node)
        node.link.send(IMAGE_DONE, struct.pack("<i", process.pid) + text(b"no room"))

    process = ctx.outsider("remote")
    supervisor, first = tracer_of(process.pid), ctx.stage.node()
    for i, step in enumerate([FakeNode.accept, FakeNode.take_link, first_words, up_to_arrival, up_to_pages, has_no_room]):
        node, said = FakeNode(os.path.join(ctx.stage.directory, f"fake{i}")), []
        asked = threading.Thread(target=lambda address=node.address, answers=said: answers.append(
            mover.move(supervisor, process.pid, mover.NEXT_NODE, ctx.stage.timeout_s, address)))
        asked.start()
        peer = step(node)
        (peer or node.link).socket.close()
        asked.join()
        node.close()
        ctx.expect(said[0], f"{step.__name__}: it says that the process is there")
        ctx.expect(guest_of(process.pid) in processes.descendants(first.pid), f"{step.__name__}: it isn't where it was")
        os.kill(process.pid, signal.SIGUSR1)
        line = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(line == b"USR1\n", f"{step.__name__}: a signal didn't reach it: {line!r}")
    status, out, err = ctx.end(process, b"x")
    ctx.expect((status, out, err) == (5, b"read 1\n", b""), f"{status} {out!r} {err!r}")


def case_next_node_that_dies_at_any_moment(ctx):
    guest = [ctx.guest("keeps_busy")]
    native, stayed = ctx.run(guest), 0
    for delay_ms in range(0, 60, 4):
        other = others_node(ctx)
        process = ctx.start(ctx.stage.words("remote", guest))
        while not guest_of(process.pid) in processes.descendants(ctx.stage.node().pid):
            time.sleep(0.001)
        asked = ctx.start([ctx.stage.omxsup, "migrate", str(process.pid), other.address])
        time.sleep(delay_ms / 1000)                  # the moment that is tried
        ctx.stage.lose(other)
        out, err = process.communicate(timeout=ctx.stage.timeout_s)
        said, _ = asked.communicate(timeout=ctx.stage.timeout_s)
        if b" is on " in said:                       # its memory died with that node
            continue
        stayed += 1
        got = process.returncode, out, err
        ctx.expect(got == native, f"after {delay_ms} ms: {got}, natively {native}")
    ctx.expect(stayed, "it was always there before")


def case_sleep_that_has_travelled_is_stopped_and_travels_on(ctx):
    other = others_node(ctx)
    for place in "home", ctx.stage.node().address:
        process = ctx.outsider("remote", "sleep")
        wait_until(ctx, lambda: "nanosleep" in processes.describe(guest_of(process.pid)), "it doesn't sleep")
        ask(ctx, "migrate", process.pid, other.address)
        os.kill(process.pid, signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        wait_until(ctx, lambda: state_of(guest_of(process.pid)) == "t", "its guest isn't stopped")
        ask(ctx, "migrate", process.pid, place)
        os.kill(process.pid, signal.SIGCONT)
        os.kill(process.pid, signal.SIGUSR1)
        status, out, err = ctx.end(process, b"x")
        is_woken = b"EINTR" in out and b"< 1000: yes" in out
        ctx.expect((status, err) == (5, b"") and is_woken, f"{place}: {status} {out!r} {err!r}")


def case_sleep_ends_though_its_process_goes_from_job_to_job(ctx):
    """One whose rest its program doesn't ask for, so that only who has held it knows. It never stays for as long as that takes."""
    places = itertools.cycle(["home", others_node(ctx).address, "home", ctx.stage.node().address])
    process = ctx.outsider("remote", "nap")
    end = time.monotonic() + ctx.stage.timeout_s
    while not select.select([process.stdout], [], [], 0.1)[0] and time.monotonic() < end:
        ask(ctx, "migrate", process.pid, next(places))
    ctx.expect(time.monotonic() < end, "it sleeps on and on")
    ctx.end(process, b"x")


def case_a_limit_of_cpu_time_counts_what_was_used_before_the_move(ctx):
    code = ("import resource, signal, sys, time\nwarned = []\nsignal.signal(signal.SIGXCPU, lambda *_: warned.append(1))\n"
            "resource.setrlimit(resource.RLIMIT_CPU, (2, 9))\nwhile time.process_time() < 1.2: sum(range(100000))\n"
            "print(flush=True); sys.stdin.readline()\nwhile not warned: sum(range(100000))\nprint(time.process_time(), flush=True)")
    process = ctx.start(["/usr/bin/python3", "-c", code])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, ctx.stage.node().address)
    os.write(process.stdin.fileno(), b"\n")
    used = float(read_line(process.stdout.fileno(), ctx.stage.timeout_s))
    ctx.expect(1.95 < used < 2.8, f"a limit of 2 s has warned after {used} s")
    ctx.end(process, b"")


def case_timers_of_cpu_time_go_wherever_their_process_does(ctx):
    """Also back to it, if it can't leave after all."""
    process = ctx.start([ctx.guest("counts_its_cpu_time"), "by input"])
    def counts(where):
        os.write(process.stdin.fileno(), b".")
        said = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(said == b"all ring: 1, values 3, all time counts: 1\n", f"{where}: {said!r}")
    counts("at home")
    fake = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    asked = ctx.start([ctx.stage.omxsup, "migrate", str(process.pid), fake.address])
    fake.take_link()
    fake.expect(EXPECT)
    fake.link.send(EXPECTED, struct.pack("<ibb", process.pid, 0, 0))
    fake.expect(USED), fake.expect(ARRIVAL)
    fake.link.send(IMAGE_DONE, struct.pack("<i", process.pid) + text(b"no room"))
    ctx.expect(asked.wait(ctx.stage.timeout_s) == 125, "it is away")
    fake.close()
    fake.link.socket.close()
    counts("it has stayed")
    first, other = ctx.stage.node(), others_node(ctx)
    for place in first.address, other.address, "home", other.address:
        ask(ctx, "migrate", process.pid, place)
        counts(place)
    ask(ctx, "detach", process.pid)
    counts("let go")
    ctx.end(process, b"")


def case_process_that_is_stopped_in_a_sleep_travels(ctx):
    """Two relative sleeps, of which one wants to know what is left. Neither ends early, nor says that it was interrupted."""
    script = """import ctypes, threading, time
libc, Time = ctypes.CDLL(None), ctypes.c_long * 2
def sleeps(rest):
    start = time.monotonic()
    said.append((libc.nanosleep(Time(1, 500000000), rest), time.monotonic() - start >= 1.5))
said, other = [], threading.Thread(target=sleeps, args=(Time(),))
other.start(), sleeps(None), other.join(), print(said)"""
    first, other = ctx.stage.node().address, ctx.stage.node(name="other").address
    for places in [first], [first, "home"], [first, "home", first, other]:
        process = ctx.start(["/usr/bin/python3", "-c", script])
        tasks = f"/proc/{process.pid}/task"
        wait_until(ctx, lambda: [open(f"{tasks}/{task}/syscall").read()[:4] for task in os.listdir(tasks)] == ["230 "] * 2, "it doesn't sleep")
        os.kill(process.pid, signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        for place in places:
            ask(ctx, "migrate", process.pid, place)
            wait_until(ctx, lambda: state_of(process.pid) in "Tt", f"it isn't stopped at {place}")
        os.kill(process.pid, signal.SIGCONT)
        out, err = process.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out, err) == (0, b"[(0, True), (0, True)]\n", b""), f"{places}: {process.returncode} {out!r} {err!r}")

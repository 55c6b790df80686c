"""How long a process stands still while it moves, seen by who reads what it writes all the time."""
import contextlib, itertools, os, re, subprocess, threading, time

from bed import BUILD, Bed, OMXSUP, ROUNDS, args, median_of, report
from criu import Criu

MOVED = os.path.join(BUILD, "tests/move_work")


class Ticks:
    """When bytes came, and so the longest time in which none did."""
    def __init__(self, pipe):
        self.pipe, self.longest, self.last = pipe, 0.0, time.monotonic()
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        while os.read(self.pipe, 65536):
            now = time.monotonic()
            self.longest, self.last = max(self.longest, now - self.last), now

    def longest_while(self, act):
        self.longest = 0.0
        act()
        end = time.monotonic()
        while self.last < end:                      # it may still stand
            time.sleep(0.001)
        return self.longest * 1e3


@contextlib.contextmanager
def ticking(bed, mib, threads=0, mappings=0, *more):
    """The process, as big as it gets, and its ticks. As CRIU wants it: in a session of its own, its files from its own mounts."""
    alone = ["sh", "-c", 'exec "$0" "$@" < /dev/null 2> /dev/null', MOVED, *map(str, (mib, threads, mappings, *more))]
    with subprocess.Popen(bed.hosts.command(1, bed.home_cpu, alone), stdout=subprocess.PIPE, env=bed.env,
                          start_new_session=True) as process:
        ticks = None
        try:
            os.read(process.stdout.fileno(), 1)
            ticks = Ticks(process.stdout.fileno())
            yield process, ticks
        finally:
            process.kill()
            if ticks: ticks.reader.join()           # until the last one who writes has ended


def moving(bed, *kind, other="home"):
    """Between the bed's node and home, or another node. (ms that it stood still on both ways, there, and back, and ms that all of
    it took there, and back, and MiB that travelled there, and back)"""
    with ticking(bed, *kind) as (process, ticks):
        attach = bed.hosts.command(1, bed.home_cpu, [OMXSUP, "attach", str(process.pid), "--to", bed.node])
        attached = subprocess.Popen(attach, stdout=subprocess.PIPE, env=bed.env)
        attached.stdout.readline()                  # the first way there, which fetches what the program maps

        def there_and_back():
            back, there = journey(bed, process, ticks, other), journey(bed, process, ticks, bed.node)
            return there[0] + back[0], *itertools.chain(*zip(there, back))
        try:
            return median_of(ROUNDS, there_and_back)
        finally:
            process.kill()
            attached.wait()


def journey(bed, process, ticks, place):
    """(ms that it stands still, ms that all of it takes, MiB that travel)"""
    words = bed.hosts.command(1, bed.home_cpu, [OMXSUP, "migrate", str(process.pid), place])   # a supervisor's door is one of its host's
    start, said = time.monotonic(), []
    still = ticks.longest_while(lambda: said.append(subprocess.check_output(words, env=bed.env, text=True)))
    return still, (time.monotonic() - start) * 1e3, float(re.search(r"([\d.]+) MiB travelled", said[0])[1])


def leaving_first(bed, mib):
    """To a node that has nothing of it."""
    def once():
        with ticking(bed, mib) as (process, ticks):
            return journey(bed, process, ticks, bed.node)
    return median_of(ROUNDS, once)


def moving_by_criu(bed, mib):
    """(ms that the same process stands still on its way there, ms that all of it takes)"""
    def once():
        with ticking(bed, mib) as (process, ticks), Criu(bed, process) as criu:
            took = []
            still = ticks.longest_while(lambda: took.append(criu.move()))
            return still, took[0] * 1e3
    return median_of(ROUNDS, once)


def after_detach(bed):
    """Of the same work, done by a process that has been away and let go of, and by one that never was: (ratio, native seconds)"""
    def work(was_away):
        line = ("import os, sys, time\nprint(flush=True); sys.stdin.readline(); start = time.monotonic()\n"
                "for _ in range(1000000): os.getppid(); time.monotonic()\nprint(time.monotonic() - start)")
        here = lambda *words: bed.hosts.command(1, bed.home_cpu, list(words))
        with subprocess.Popen(here("/usr/bin/python3", "-c", line), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            for words in (["migrate", str(process.pid), bed.node], ["detach", str(process.pid)]) if was_away else ():
                subprocess.run(here(OMXSUP, *words), check=True, stdout=subprocess.DEVNULL)
            return float(process.communicate(b"\n")[0])
    def once():
        native = work(False)
        return work(True) / native, native
    return median_of(3 * ROUNDS, once)


def stop_and_copy(bed, how, mib, *kind):
    """Of a process all of whose memory travels while it stands still, against the stream before and after."""
    before, (_, there, back, _, _, *travelled), after = bed.pingpong("--stream"), moving(bed, mib, *kind), bed.pingpong("--stream")
    stream = (before["stream_mb_s"] + after["stream_mb_s"]) / 2
    for way, ms, in_all in zip(("there", "back"), (there, back), travelled):
        report(f"moves: {mib} MiB {way}, against the stream, {how}", mib * 1.048576 / ms * 1e3 / stream, ">= 0.8", stream_mb_s=stream,
               still_ms=ms, travelled_mib=in_all)


def all_of(bed, where, wanted):
    if not wanted("moves"):
        return
    for name, size, goal in (("a small process (2 MiB)", (2,), "<= 20"), ("200 threads", (2, 200), "<= 100"),
                             ("10,000 mappings", (2, 0, 10000), "<= 100")):
        both, there, back, *_ = moving(bed, *size)
        report(f"moves: {name}, there and back, stands still{where}", both, goal, "ms", there_ms=there, back_ms=back)
    ratio, seconds = after_detach(bed)
    report(f"moves: calls and clocks after detach, against native{where}", ratio, "1.00", native_s=seconds)
    mib = 256 if args.quick else 1024
    _, there, back, *took = moving(bed, mib)
    with Bed(bed.hosts, without=["write-tracking"]) as old:
        by_digests = moving(old, mib, 0, 0, "direct")[1:3]
    for way, ms, in_all, compared in zip(("there", "back"), (there, back), took, by_digests):
        report(f"moves: {mib} MiB {way}, stands still{where}", ms, "", "ms", in_all_ms=in_all)
        report(f"moves: {mib} MiB {way} where no kernel tells of writes, stands still{where}", compared, "", "ms")
    # Pre-copy soon gives up on this one.
    stop_and_copy(bed, f"rewriting all of it{where}", mib, 4, 0, "rewrites")
    with Bed(bed.hosts, without=["precopy"]) as bare:
        stop_and_copy(bare, "by stop-and-copy" + where, mib)
    with Bed(bed.hosts, node_cpu=bed.home_cpu) as other:
        for name, *size in (("a small process (2 MiB)", 2), ("200 threads", 2, 200), ("10,000 mappings", 2, 0, 10000),
                            (f"{mib} MiB", mib)):
            _, there, back, *took = moving(bed, *size, other=other.node)
            report(f"moves: {name}, from node to node, stands still{where}", (there + back) / 2, "", "ms", in_all_ms=sum(took[:2]) / 2)
    for size in (64, mib) if args.criu else ():
        for what, ours, criu in zip(("standing still", "in all"), leaving_first(bed, size), moving_by_criu(bed, size)):
            report(f"moves: {size} MiB there, {what}, against CRIU{where}", ours / criu, "< 1", ours_ms=ours, criu_ms=criu)

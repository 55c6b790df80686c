"""A guest's node answers its questions for its own CPU time (docs/internals/forwarding.md#cpu-time)."""
from delegations import Guest
from interface import Script

ASKS = """
import os, resource, time
def figures():
    times, own, thread = os.times(), resource.getrusage(0), resource.getrusage(resource.RUSAGE_THREAD)
    return (*times, *own[:2], *thread[:2], time.process_time(), time.thread_time())
rows, began = [figures()], time.monotonic()
while len(rows) < 1000 or rows[-1][-2] < rows[0][-2] + 0.3:
    rows.append(figures())
lasted = time.monotonic() - began
grown = [last - first for first, last in zip(rows[0], rows[-1])]
print(all(list(column) == sorted(column) for column in zip(*rows)), grown[4] > 0.25, grown[4] < lasted + 0.05,
      [grown[first] + grown[first + 1] > 0.25 for first in (0, 5, 7)])"""
# One thread keeps asking, so the node always has an answer from before the wait.
WAITS = """
import os, resource, threading, time
def ask():
    while True:
        os.times(), resource.getrusage(resource.RUSAGE_CHILDREN), time.sleep(0.001)
threading.Thread(target=ask, daemon=True).start()
seen = []
for count in range(1, 6):
    if not os.fork():
        while time.process_time() < 0.05:
            pass
        os._exit(0)
    os.wait()
    seen += [sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) >= 0.05 * count,
             sum(os.times()[2:4]) >= 0.05 * count - 0.041]
print(all(seen))"""
# Each forwarded call ends the node's right to answer, so that the threads' questions to home cross.
CROSSES = """
import ctypes, os, threading
libc, verdicts = ctypes.CDLL(None), []
def ask():
    usage, seen = (ctypes.c_long * 18)(), []
    for count in range(3000):
        libc.getrusage(0, usage)
        seen.append((usage[0] + usage[2]) * 1000000 + usage[1] + usage[3])
        if count % 3 == 0:
            libc.getpriority(0, 0)
    verdicts.append(seen == sorted(seen))
threads = [threading.Thread(target=ask) for _ in range(4)]
[thread.start() for thread in threads], [thread.join() for thread in threads]
print(verdicts.count(True))"""


def case_a_guest_reads_its_growing_usage_without_round_trips(ctx):
    stats, = Script(ctx).stats("--on", ctx.stage.node().address, "/usr/bin/python3", "-Sc", ASKS,
                               out=r"\ATrue True True \[True, True, True]\n\Z")
    for name in "getrusage", "times":
        ctx.expect(stats["calls"][name]["forwarded"] < 200, f"{name}: {stats['calls'][name]}")


def case_the_usage_of_children_shows_right_after_a_wait(ctx):
    Script(ctx).call("run", "--on", ctx.stage.node().address, "/usr/bin/python3", "-Sc", WAITS, out=r"\ATrue\n\Z")


def case_no_thread_sees_the_usage_go_back(ctx):
    Script(ctx).call("run", "--on", ctx.stage.node().address, "/usr/bin/python3", "-Sc", CROSSES, out=r"\A4\n\Z")


def case_a_bad_question_for_usage_fails_on_a_node_too(ctx):
    guest = Guest(ctx)
    guest.does("c = ctypes.CDLL(None, use_errno=True); room = ctypes.create_string_buffer(144)")
    for _ in range(2):
        guest.gives("c.syscall(98, 0, room), c.syscall(98, 0, 8), ctypes.get_errno()", (0, -1, 14))
        guest.gives("c.syscall(98, 7, room), ctypes.get_errno()", (-1, 22))
        guest.gives("c.syscall(100, room) != -1, c.syscall(100, None) != -1, c.syscall(100, 8)", (True, True, -1))
    ctx.expect(ctx.end(guest.process, b"") == (0, b"", b""), "the guest has not ended well")

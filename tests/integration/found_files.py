"""Files that were open before their process moved (docs/internals/delegations.md#files-from-before-a-move)."""
import json
import pathlib
import re

from context import read_line, wait_until
from delegations import Guest, let_age, users_file
from interface import Script
from policy_rules import ask

RECORDS = b"".join(b"%07d\n" % number for number in range(20_000))
# For each line of its input it reads so many records from the descriptor in argv[1], and prints the last.
TAKES_RECORDS = """
import ctypes, os, sys
ctypes.CDLL(None).prctl(0x59616d61, ctypes.c_long(-1))  # PR_SET_PTRACER_ANY
if "hidden" in sys.argv:
    ctypes.CDLL(None).prctl(4, 0)
for line in sys.stdin:
    print([int(os.read(int(sys.argv[1]), 8)) for _ in range(int(line))][-1], flush=True)"""
# A child shares the offset in a way that argv[1] names. It begins to read only after its parent has read for a while.
SHARES = """
import ctypes, os, select, socket, sys, threading
file, (ours, theirs), (go, start) = os.open("records", os.O_RDONLY), socket.socketpair(), os.pipe()
def rest():
    return list(iter(lambda: os.read(file, 8), b""))
def share():
    global file
    theirs.send(b"r")
    while sys.argv[1] == "renumbered" and not select.select([go], [], [], 0)[0]:
        for number in [100, 101] * 50:
            old, file = file, os.dup2(file, number)
            os.close(old)
    while sys.argv[1] == "renamed" and not select.select([go], [], [], 0)[0]:
        os.rename("records", "away"), os.rename("away", "records")
    os.read(go, 1)
    if sys.argv[1] == "in-transit":
        file, = socket.recv_fds(theirs, 1, 1)[1]
    theirs.sendall(b"".join(rest()))
    os._exit(0)
def share_in_own_table(steps):
    assert ctypes.CDLL(None).unshare(0x400) == 0
    steps.wait()
    steps.wait()
    share()
if not os.fork():
    os.setsid()
    if sys.argv[1] == "non-dumpable":
        ctypes.CDLL(None).prctl(4, 0)
    if sys.argv[1] == "in-transit":
        os.close(file)
    if sys.argv[1] == "own-table":
        thread = threading.Thread(target=share_in_own_table, args=[steps := threading.Barrier(2)])
        thread.start()
        steps.wait()
        os.close(file)
        steps.wait()
        thread.join()
    share()
theirs.close()
ours.recv(1)
if sys.argv[1] == "in-transit":
    socket.send_fds(ours, [b"f"], [file])
print(flush=True)
input()
taken = [os.read(file, 8) for _ in range(100)]
os.write(start, b"g")
taken += rest() + ours.makefile("rb").readlines()
print(len(taken), b"".join(sorted(taken)) == open("records", "rb").read())"""


def guest_that_has_opened_at_home(ctx, statement, options=()):
    guest = Guest(ctx, options=options)
    guest.script.call("migrate", guest.pid, "home")
    guest.does(statement)
    guest.script.call("migrate", guest.pid, ctx.stage.node().address)
    return guest


def case_a_file_from_before_a_move_is_read_on_the_node(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    guest = guest_that_has_opened_at_home(ctx, "f = os.open('records', 0); os.read(f, 80)")
    guest.gives("[int(os.read(f, 8)) for _ in range(5000)] == list(range(10, 5010))", True)
    guest.script.call("migrate", guest.pid, "home")
    guest.gives("int(os.read(f, 8))", 5010)
    guest.has_served("read", 4900)


def case_a_file_from_before_a_move_is_written_and_sought_on_the_node(ctx):
    guest = guest_that_has_opened_at_home(ctx, "f = os.open('out', os.O_WRONLY | os.O_CREAT); os.write(f, b'head')")
    guest.gives("[(os.write(f, b'abcd'), os.lseek(f, -2, 1))[1] for _ in range(2000)] == list(range(6, 4006, 2))", True)
    guest.has_served("lseek", 1900)
    written = pathlib.Path(ctx.stage.work, "out").read_bytes()
    ctx.expect(written == b"head" + b"ab" * 2000 + b"cd", f"it has written {written[:40]!r}…")


def case_a_search_does_not_find_a_file_whose_close_is_held_back(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    guest = guest_that_has_opened_at_home(ctx, "import fcntl; f = os.open('records', 0)", ["--recover=always"])
    guest.does("""def flags_after_close(reads):
    other = os.open('records', 0)
    fcntl.flock(other, fcntl.LOCK_SH)
    os.read(other, 8)
    for _ in range(reads): os.read(f, 8)
    os.close(other)
    os.read(f, 8)
    return ctypes.CDLL(None).fcntl(other, fcntl.F_GETFL)""")
    guest.gives("{flags_after_close(reads) for reads in [11, *range(30)]}", {-1})
    ctx.expect(guest.is_away(), "it has come home")
    guest.has_served("read", 0)


def case_a_guest_that_may_be_receiving_a_descriptor_leaves_its_offset_at_home(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    guest = guest_that_has_opened_at_home(ctx, "import socket, threading; f = os.open('records', 0)")
    guest.does("ours, theirs = socket.socketpair()\n"
               "threading.Thread(target=socket.recv_fds, args=[ours, 1, 1]).start()")
    tasks = pathlib.Path(f"/proc/{guest.pid}/task")
    wait_until(ctx, lambda: any((task / "syscall").read_text().startswith("47 ") for task in tasks.iterdir()),
               "no thread of the deputy waits in recvmsg")
    guest.gives("[os.lseek(f, 0, 1) for _ in range(1000)] == [0] * 1000", True)
    guest.gives("theirs.send(b'x')", 1)
    guest.has_served("lseek", 0)
    seeks = json.loads(pathlib.Path(ctx.stage.work, "stats").read_text())["calls"]["lseek"]
    ctx.expect(seeks["served_on_node"] < 500, f"lseek: {seeks}")


def case_one_search_finds_all_files_from_before_a_move(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    guest = guest_that_has_opened_at_home(ctx, "files = [os.open('records', 0) for _ in range(40)]")
    guest.gives("all(int(os.read(f, 8)) == number for number in range(200) for f in files)", True)
    guest.has_served("read", 7000)


def case_a_file_from_before_a_move_is_read_on_the_node_while_a_child_computes(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    guest = guest_that_has_opened_at_home(ctx, "child = os.fork()\nwhile not child: pass\nf = os.open('records', 0)")
    guest.gives("[int(os.read(f, 8)) for _ in range(5000)] == list(range(5000))", True)
    guest.does("os.kill(child, 9); os.wait()")
    guest.has_served("read", 4000)


def case_an_offset_that_another_process_shares_stays_at_home(ctx):
    let_age(users_file(ctx, "records", RECORDS), 0.05)
    script, node = Script(ctx), ctx.stage.node().address
    for how in "plain", "non-dumpable", "in-transit", "renumbered", "renamed", "own-table":
        job = script.start("run", "--home", "/usr/bin/python3", "-Sc", SHARES, how)
        read_line(job.stdout.fileno(), ctx.stage.timeout_s)
        script.call("migrate", job.pid, node)
        script.ends(job, 0, out=r"\A20000 True\n\Z", given=b"\n")


def reads_at_home(pid):
    return int(re.search(r"syscr: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text())[1])


def case_an_offset_from_outside_the_job_stays_at_home(ctx):
    """The other reader has a session of its own and is non-dumpable, so only root could find its descriptor."""
    let_age(path := users_file(ctx, "records", RECORDS), 0.05)
    script = Script(ctx)
    first, second = ctx.stage.node().address, ctx.stage.node(under=("env",)).address
    for way in "run", "second supervisor", "attach":
        with open(path, "rb") as file:
            words, passed = ["/usr/bin/python3", "-Sc", TAKES_RECORDS, str(file.fileno())], [file.fileno()]
            outsider = ctx.start(["setsid", *words, "hidden"], pass_fds=passed)
            under = [] if way == "attach" else [ctx.stage.omxsup, "run", "--on", first, "--"]
            job = ctx.start([*under, *words], pass_fds=passed)
        taken = [ask(ctx, each, "1") for each in (outsider, job)]
        if way != "run":
            script.call("migrate", job.pid, second)
        before = reads_at_home(job.pid)
        taken += [ask(ctx, each, "100") for each in (job, outsider, job, outsider)]
        ctx.expect(reads_at_home(job.pid) - before >= 200, f"{way}: the node has read ahead")
        ctx.expect(taken == ["0", "1", "101", "201", "301", "401"], f"{way}: the turns end with the records {taken}")
        script.ends(outsider, 0, given=b"")
        script.ends(job, 0, given=b"")

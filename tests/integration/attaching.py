"""Processes that were running before omxsup knew of them."""
import contextlib
import json
import os
import random
import select
import signal
import socket
import struct
import subprocess
import time

from context import guest_of, read_line, state_of, tracer_of, wait_until
from harness import processes
from harness.frames import ASK, PROTOCOL_VERSION, frame, text


def attach(ctx, pid, *options):
    node = ctx.stage.node()
    return ctx.start([ctx.stage.omxsup, "attach", str(pid), f"--to={node.address}", *options], stdin=subprocess.DEVNULL)


def ask(ctx, *words):
    asked = ctx.start([ctx.stage.omxsup, *map(str, words)], stdin=subprocess.DEVNULL)
    out, err = asked.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(asked.returncode == 0, f"{' '.join(map(str, words))}: {err.decode()}")
    return out.decode()


def refused(ctx, *words):
    """With one line that says why. On a busy machine, lines of progress may come before it."""
    status, out, err = ctx.run_beside([ctx.stage.omxsup, *map(str, words)])
    *earlier, last = err.splitlines(keepends=True) or [b""]
    err = b"".join(line for line in earlier if not line.startswith(b"omxsup: waiting for process")) + last
    ctx.expect((status, out, err.count(b"\n")) == (125, b"", 1), f"{words}: {status} {out!r} {err!r}")
    return err


def place_of(ctx, pid):
    return {p["pid"]: p["place"] for p in json.loads(ask(ctx, "ps", "--json"))}.get(pid)


def end_of_attach(ctx, attached, wanted=0):
    out, err = attached.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(attached.returncode == wanted, f"attach ended with {attached.returncode}: {out!r} {err!r}")
    return err


def case_attached_process_does_the_same_elsewhere(ctx):
    native = ctx.run([ctx.guest("keeps_busy")])
    process = ctx.start([ctx.guest("keeps_busy")])
    attached = attach(ctx, process.pid)
    line = read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(b"is away" in line, f"attach said {line!r}")
    out, err = process.communicate(timeout=ctx.stage.timeout_s)
    got = process.returncode, out, err
    ctx.expect(got == native, f"attached: {got}, natively {native}")
    end_of_attach(ctx, attached)


def case_program_executed_at_home_stands_still_when_it_is_stopped(ctx):
    echoes = "echo away; read line; exec sh -c 'echo home; read line; echo $line'"
    process = ctx.start([ctx.stage.omxsup, "run", "--on", ctx.stage.node().address, "--", "sh", "-c", echoes])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "home")
    os.write(process.stdin.fileno(), b"\n")
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    os.kill(process.pid, signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED)
    for _ in range(2):                                 # its supervisor has seen to the stop by then
        place_of(ctx, process.pid)
    ctx.expect(state_of(process.pid) in "tT", f"its state is {state_of(process.pid)}")
    os.kill(process.pid, signal.SIGCONT)
    out, _ = process.communicate(b"on\n", timeout=ctx.stage.timeout_s)
    ctx.expect(out == b"on\n", f"it said {out!r}")


def case_attached_process_moves_there_and_back(ctx):
    """In the middle of a call that waits. What it says is the same, and in the end nobody has anything to do with it."""
    process = ctx.start([ctx.guest("outsider")])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    attached = attach(ctx, process.pid)
    wait_until(ctx, lambda: place_of(ctx, process.pid) == "testnode", "it isn't on the node")
    ctx.expect(guest_of(process.pid) != process.pid, "there is no guest of it")
    for _ in range(3):
        ask(ctx, "migrate", process.pid, "home")
        ctx.expect(place_of(ctx, process.pid) == "home", "it isn't home")
        ask(ctx, "migrate", process.pid, "testnode")
        ctx.expect(place_of(ctx, process.pid) == "testnode", "it isn't on the node again")
    os.kill(process.pid, signal.SIGUSR1)
    ctx.expect(read_line(process.stdout.fileno()) == b"USR1\n", "a signal didn't reach it")
    ask(ctx, "detach", process.pid)
    end_of_attach(ctx, attached)
    ctx.expect(tracer_of(process.pid) == 0, "somebody traces it still")
    os.kill(process.pid, signal.SIGUSR2)
    out, _ = process.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (12, b"USR2\n"), f"it ended with {process.returncode} {out!r}")


def case_attached_while_its_threads_execute(ctx):
    """It may leave or not, and notices nothing of that. And whoever asked for it doesn't wait for what is no more."""
    for _ in ctx.sample(range(4)):
        process = ctx.start([ctx.guest("executes_by_its_threads"), "200"])
        attached = attach(ctx, process.pid)
        ctx.run_beside([ctx.stage.omxsup, "detach", str(process.pid)])               # in vain, if it couldn't leave
        out, _ = process.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out) == (0, b"executed\n"), f"it ended with {process.returncode} {out!r}")
        attached.communicate(timeout=ctx.stage.timeout_s)


def case_killed_while_its_threads_execute(ctx):
    """Its supervisor knew a thread that has ended under another number. And who can't leave just then is let go of for good."""
    for _ in range(30):
        process = ctx.start([ctx.guest("executes_by_its_threads"), "700"])
        attached = attach(ctx, process.pid)
        said, _, _ = select.select([attached.stdout, attached.stderr], [], [], 0.2)
        if attached.stderr in said:
            attached.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect(process.poll() is None, "an attach in vain kept hold of it")
        process.kill()
        process.communicate(timeout=ctx.stage.timeout_s)
        attached.communicate(timeout=ctx.stage.timeout_s)


def detach_at_once(supervisor, pid):
    """`omxsup detach`, without the time that a command takes to start, and without waiting for what comes of it."""
    detach, asked = 3, socket.socket(socket.AF_UNIX)
    with contextlib.suppress(ConnectionError):       # it may be over already
        asked.connect(f"\0omxsup/{supervisor}")
        asked.sendall(frame(ASK, struct.pack("<IBi", PROTOCOL_VERSION, detach, pid) + text(b"")))
    return asked


def case_let_go_in_the_midst_of_leaving(ctx):
    """Then it may be in its deputy's code already, where nothing but its supervisor can help it on."""
    guest = ctx.guest("keeps_busy")
    native = ctx.run([guest])
    chance = random.Random(ctx.stage.seed)
    for turn in range(60):
        process = ctx.start([guest]) if turn % 10 == 0 else process
        attached = attach(ctx, process.pid)
        wait_until(ctx, lambda: tracer_of(process.pid) or attached.poll() is not None, "nobody takes hold of it")
        time.sleep(chance.uniform(0.002, 0.012))             # the moment that is tried
        with detach_at_once(tracer_of(process.pid), process.pid):
            attached.communicate(timeout=ctx.stage.timeout_s)
        if turn % 10 < 9:
            continue
        got = ctx.end(process)
        ctx.expect(got == native, f"{got}, natively {native}")


def case_let_go_while_it_makes_a_thread(ctx):
    """One that nobody has seen stop yet, and that executes another program later: it is free, too. Two at once, or it would have
    begun before its maker can be let go."""
    words = ctx.stage.words("remote", [ctx.guest("executes_by_its_threads"), "150", "1"], ["--stats=/dev/null"])
    for _ in ctx.sample(range(20)):
        several = [ctx.start(["env", "AWAIT_INPUT=1", *words]) for _ in range(2)]
        for process in several:
            wait_until(ctx, lambda: place_of(ctx, process.pid), "it is in no job")
            ask(ctx, "migrate", process.pid, "home")
        for process in several:
            detach_at_once(tracer_of(process.pid), process.pid).close()
            os.write(process.stdin.fileno(), b"\n")
        for process in several:
            got = ctx.end(process)
            ctx.expect(got == (0, b"executed\n", b""), f"{got}")


def case_attached_in_the_moment_in_which_it_executes(ctx):
    """Then the kernel has each of the two wait for the other: see Seizing in supervisor/cli/run/attach.cc."""
    for _ in range(8):
        process = ctx.start([ctx.guest("executes_when_it_is_traced")])
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        attached = attach(ctx, process.pid)
        out, _ = process.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out) == (0, b"executed\n"), f"it ended with {process.returncode} {out!r}")
        attached.communicate(timeout=ctx.stage.timeout_s)


def case_stopped_process_travels_and_stays_stopped(ctx):
    """One that waits for input, and one that computes; until SIGCONT, wherever that finds them."""
    waits = "import sys\nfor line in sys.stdin: print(line.strip().upper(), flush=True)"
    computes = "import sys\nfor n in range(10 ** 9):\n  if n % 100000 == 0: print(n, flush=True)"
    for script, asks in (waits, True), (computes, False):
        process = ctx.start(["python3", "-c", script])
        attached = attach(ctx, process.pid)
        read_line(attached.stdout.fileno(), ctx.stage.timeout_s)

        def answers(wait_s):
            return bool(select.select([process.stdout], [], [], wait_s)[0])

        addresses = {"testnode": ctx.stage.node().address, "other": ctx.stage.node(name="other").address}
        for place in "home", "testnode", "other", "testnode":
            os.kill(process.pid, signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
            while answers(0.05):                     # what was written before
                os.read(process.stdout.fileno(), 65536)
            if asks:
                process.stdin.write(b"hello\n"), process.stdin.flush()
            ask(ctx, "migrate", process.pid, addresses.get(place, place))
            ctx.expect(place_of(ctx, process.pid) == place, f"it isn't at {place}")
            ctx.expect(not answers(0.1), f"it goes on at {place} although it is stopped")
            ctx.expect(state_of(process.pid) in "Tt", f"it is {state_of(process.pid)} at {place}")
            os.kill(process.pid, signal.SIGCONT)
            ctx.expect(answers(ctx.stage.timeout_s), f"it doesn't go on at {place}")
            if asks:
                got = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
                ctx.expect(got == b"HELLO\n", f"it said {got!r} at {place}")
        process.kill()
        process.communicate(timeout=ctx.stage.timeout_s)
        attached.communicate(timeout=ctx.stage.timeout_s)


def case_ps_tells_what_a_process_uses(ctx):
    """The same wherever it is, and what it says of itself."""
    script = """import sys, time
memory = b"x" * (64 << 20)
while time.process_time() < 0.3: pass
print("ready", flush=True)
for line in sys.stdin:
    print(int(time.process_time() * 1000), int(open("/proc/self/statm").read().split()[1]) * 4096, flush=True)"""
    process = ctx.start(["python3", "-c", script])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    attached = attach(ctx, process.pid)
    read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    for moves, place in (1, "testnode"), (2, "home"), (3, "testnode"):
        if moves > 1:
            ask(ctx, "migrate", process.pid, place)
        process.stdin.write(b"\n"), process.stdin.flush()
        cpu_ms, resident = map(int, read_line(process.stdout.fileno(), ctx.stage.timeout_s).split())
        told, = (p for p in json.loads(ask(ctx, "ps", "--json")) if p["pid"] == process.pid)
        ctx.expect((told["place"], told["moves"]) == (place, moves), f"{told}")
        ctx.expect(-50 < told["cpu_ms"] - cpu_ms < 150, f"it has used {cpu_ms} ms: {told}")      # of four parts in ticks
        ctx.expect(abs(told["resident_bytes"] - resident) < 8 << 20, f"it has {resident} bytes: {told}")
    process.communicate(timeout=ctx.stage.timeout_s)
    end_of_attach(ctx, attached)


def case_process_goes_on_from_node_to_node(ctx):
    """Its job has one, any other one is named by its address; the shell that started it notices nothing."""
    first, second = ctx.stage.node(), ctx.stage.node(("--link=epoll",))
    process = ctx.outsider("remote")
    for node in second, first, second:
        said = ask(ctx, "migrate", process.pid, node.address)
        ctx.expect(f"is on {node.address}" in said, f"migrate said {said!r}")
        ctx.expect(guest_of(process.pid) in processes.descendants(node.pid), f"it isn't on {node.address}")
    os.kill(process.pid, signal.SIGUSR1)
    ctx.expect(read_line(process.stdout.fileno()) == b"USR1\n", "a signal didn't reach it")
    refused(ctx, "migrate", process.pid, "unix:" + ctx.stage.work + "/none")
    ctx.expect(guest_of(process.pid) in processes.descendants(second.pid), "it isn't where it was")
    ctx.end(process, b"x")


def case_process_of_no_job_is_moved(ctx):
    process = ctx.start([ctx.guest("outsider")])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    node = ctx.stage.node()
    err = refused(ctx, "migrate", process.pid, "testnode")
    ctx.expect(b"host 'testnode' can't be looked up" in err, f"it doesn't say why: {err!r}")
    ask(ctx, "migrate", process.pid, node.address)
    ctx.expect(place_of(ctx, process.pid) == "testnode", "it isn't on the node")
    ask(ctx, "detach", process.pid)
    ctx.expect(tracer_of(process.pid) == 0, "somebody traces it still")
    ctx.end(process, b"x")


def case_what_a_process_did_at_home_counts_on_the_node(ctx):
    """Nobody saw it lower its limit."""
    script = """import resource, signal
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
f = open("f", "wb", 0)
print(f.write(b"x"), input(), flush=True)
resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000))
print("limited", input(), flush=True)
print(f.write(bytes(2000)))
f.write(b"x")"""
    process = ctx.start(["python3", "-c", script])
    attached = attach(ctx, process.pid)
    read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "home")
    process.stdin.write(b"there\n"), process.stdin.flush()
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "testnode")
    out, err = process.communicate(b"and here\n", timeout=ctx.stage.timeout_s)
    ctx.expect(out == b"limited and here\n999\n", f"it wrote more: {out!r}")
    ctx.expect(b"File too large" in err, f"it wrote on: {err!r}")
    end_of_attach(ctx, attached)


def case_interrupted_attach_brings_its_process_home(ctx):
    process = ctx.start([ctx.guest("outsider")])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    attached = attach(ctx, process.pid)
    wait_until(ctx, lambda: place_of(ctx, process.pid) == "testnode", "it isn't on the node")
    attached.send_signal(signal.SIGINT)
    end_of_attach(ctx, attached)
    ctx.expect(tracer_of(process.pid) == 0, "somebody traces it still")
    process.communicate(b"x", timeout=ctx.stage.timeout_s)


def case_shell_is_attached_with_its_children(ctx):
    script = "for i in 1 2 3; do sleep 0.2; echo $i; done | cat; read line; sleep 0.1; echo end $line"
    process = ctx.start(["bash", "-c", script])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    attached = attach(ctx, process.pid, "--family")
    wait_until(ctx, lambda: place_of(ctx, process.pid) == "testnode", "it isn't on the node")
    out, _ = process.communicate(b"here\n", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (0, b"2\n3\nend here\n"), f"it ended with {process.returncode} {out!r}")
    end_of_attach(ctx, attached)


def case_python_travels_with_its_worker_processes(ctx):
    """They share memory, so whoever of them is asked takes all along: away, home, and to another node."""
    script = """import multiprocessing, os, sys
def work(go, lock, counter, results):
    go.wait()
    for _ in range(500):
        with lock: counter.value += 1
    results.put(os.getpid())
if __name__ == "__main__":
    context = multiprocessing.get_context("fork")
    go, lock, counter, results = context.Event(), context.Lock(), context.Value("i", 0), context.Queue()
    workers = [context.Process(target=work, args=(go, lock, counter, results)) for _ in range(3)]
    for w in workers: w.start()
    print(*(w.pid for w in workers), flush=True)
    input()
    go.set()
    print(sorted(results.get() for _ in workers) == sorted(w.pid for w in workers), counter.value)
    for w in workers: w.join()"""
    process = ctx.start(["python3", "-c", script])
    workers = list(map(int, read_line(process.stdout.fileno(), ctx.stage.timeout_s).split()))
    family, other = {process.pid, *workers}, ctx.stage.node(("--link=epoll",))

    def expect_all(place):
        places = {p["pid"]: p["place"] for p in json.loads(ask(ctx, "ps", "--json")) if p["pid"] in family}
        ctx.expect(places == dict.fromkeys(family, place), f"not all are at {place}: {places}")

    attached = attach(ctx, process.pid)
    read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    expect_all("testnode")
    ask(ctx, "migrate", workers[1], "home")
    expect_all("home")
    ask(ctx, "migrate", workers[2], "testnode")
    expect_all("testnode")
    ask(ctx, "migrate", process.pid, other.address)
    ctx.expect(all(guest_of(pid) in processes.descendants(other.pid) for pid in family), "not all are on the other node")
    got = ctx.end(process, b"\n")
    ctx.expect(got == (0, b"True 1500\n", b""), f"it ended with {got}")
    end_of_attach(ctx, attached)


def case_shared_file_is_mapped_wherever_its_process_is(ctx):
    """It stores what it reads, and prints what was there before."""
    script = """import mmap, sys
f = open("shared", "w+b")
f.write(b"first"), f.flush()
m = mmap.mmap(f.fileno(), 5)
for line in sys.stdin:
    before, m[:] = m[:], line.strip().encode()
    print(before.decode(), flush=True)"""
    process = ctx.start(["python3", "-c", script])
    path = os.path.join(ctx.stage.work, "shared")

    def expect_swap(given, wanted):
        process.stdin.write(given + b"\n"), process.stdin.flush()
        got = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        with open(path, "r+b") as file:
            now = file.read()
            ctx.expect((got, now) == (wanted + b"\n", given), f"it found {got!r} and left {now!r}")
            file.seek(0), file.write(b"home!")

    expect_swap(b"began", b"first")
    attached = attach(ctx, process.pid)
    for _ in range(2):
        wait_until(ctx, lambda: place_of(ctx, process.pid) == "testnode", "it isn't on the node")
        expect_swap(b"there", b"home!")
        ask(ctx, "migrate", process.pid, "home")
        expect_swap(b"again", b"home!")
        ask(ctx, "migrate", process.pid, "testnode")
    ask(ctx, "detach", process.pid)
    with open(f"/proc/{process.pid}/maps") as maps:
        ctx.expect(path in maps.read(), "it hasn't mapped the file itself")
    end_of_attach(ctx, attached)
    expect_swap(b"alone", b"home!")
    ctx.end(process, b"")


def case_what_cannot_leave_goes_on_at_home(ctx):
    """With a sentence that says why, as if nobody had asked."""
    script = """import mmap, sys
f = open("shared", "w+b")
f.truncate(1 << 40)
m = mmap.mmap(f.fileno(), 1 << 40)
print("ready", flush=True)
sys.stdin.read(1)
print(len(m))"""
    process = ctx.start(["python3", "-c", script])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    err = end_of_attach(ctx, attach(ctx, process.pid), 125)
    ctx.expect(b"shared" in err, f"the reason isn't named: {err!r}")
    ctx.expect(tracer_of(process.pid) == 0, "somebody traces it still")
    out, _ = process.communicate(b"x", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (0, b"1099511627776\n"), f"it ended with {process.returncode} {out!r}")
    ctx.expect_failure([ctx.stage.omxsup, "attach", "999999999", "--to=unix:/none"], 125)


def case_who_may_not_trace_is_told_what_is_missing(ctx):
    if ctx.user.uid == 0:
        return
    closes = "import ctypes, sys; ctypes.CDLL(None).prctl(4, 0); print(flush=True); sys.stdin.read()"
    process = ctx.start(["python3", "-c", closes])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    others = [(os.getpid(), b"belongs to user 0")] if os.getuid() == 0 else []
    for pid, remedy in [(process.pid, b"is not dumpable"), *others]:
        err = refused(ctx, "attach", pid, "--to=" + ctx.stage.node().address)
        ctx.expect(remedy in err and b"root" in err, f"it says {err!r}")
    ctx.end(process, b"")


def case_whose_memory_is_anothers_stays(ctx):
    """It would go, and the other one with it."""
    process = ctx.start([ctx.guest("outsider"), "twin"])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    err = end_of_attach(ctx, attach(ctx, process.pid), 125)
    ctx.expect(b"runs in its memory" in err, f"the reason isn't named: {err!r}")
    out, _ = process.communicate(b"x", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (5, b"read 1\ntwin exited with 7\n"), f"it ended with {process.returncode} {out!r}")


def case_killed_on_its_way_home_with_memory_that_others_share(ctx):
    """Which goes on with them, whole."""
    script = """import mmap, os, time
pages = 60000
m = mmap.mmap(-1, pages * 4096)
m.write(b"x" * len(m))
child = os.fork()
if child == 0:
    print(os.getpid(), flush=True)
    time.sleep(1000)
print(os.waitpid(child, 0)[1], m[::4096].count(b"x"[0]) - pages)"""
    process = ctx.start(ctx.stage.words("remote", ["python3", "-c", script]))
    child = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s))
    asked = ctx.start([ctx.stage.omxsup, "migrate", str(child), "home"])
    def comes():
        return any(p["pid"] == child and p["why"].startswith("comes home") for p in json.loads(ask(ctx, "ps", "--json")))
    wait_until(ctx, lambda: comes() or asked.poll() is not None, "it didn't set out")
    os.kill(child, signal.SIGKILL)
    asked.communicate()
    out, err = process.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (0, b"9 0\n"), f"it ended with {process.returncode} {out!r} {err!r}")


def case_who_shares_a_file_is_on_one_machine_with_the_other(ctx):
    """A parent with so much to map that its child, which comes home with it, has long been there."""
    script = """import mmap, os
shared = open("shared", "w+b")
shared.truncate(1 << 20)
memory = mmap.mmap(shared.fileno(), 0)
its, ours = os.pipe()
child = os.fork()
if child == 0:
    os.close(ours)
    os.read(its, 1)
    memory[0] = 1
    os._exit(0)
many = [mmap.mmap(-1, 4096, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, 1 + 2 * (i % 2)) for i in range(30000)]
print(child, flush=True)
input()
os.close(ours)
os.waitpid(child, 0)
print(memory[0])"""
    process = ctx.start(ctx.stage.words("remote", ["python3", "-c", script]))
    child = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s))
    asked = ctx.start([ctx.stage.omxsup, "migrate", str(child), "home"])
    wait_until(ctx, lambda: place_of(ctx, child) == "home", "it doesn't come home")
    status, _, err = ctx.run_beside([ctx.stage.omxsup, "migrate", str(child), "testnode"])
    ctx.expect(status == 0 or b"home" in err, f"it isn't said why the child stays: {err!r}")        # until its parent is there
    asked.communicate(timeout=ctx.stage.timeout_s)
    for place in "home", "testnode":
        ask(ctx, "migrate", child, place)
        ctx.expect(place_of(ctx, process.pid) == place, f"its parent isn't at {place} when the child is said to be")
    got = ctx.end(process, b"\n")
    ctx.expect(got == (0, b"1\n", b""), f"it ended with {got}")


def case_moved_hundreds_of_times(ctx):
    """Threads that compute, sleep, pass messages and wait for each other, wherever they are. OMXSUP_MOVES says how often."""
    stage, wanted = ctx.stage, int(os.environ.get("OMXSUP_MOVES", "300"))
    command = [ctx.guest("keeps_busy")]
    native, _ = stage.run("native", command)
    for _ in range(wanted):
        if sum(stage.moves.values()) >= wanted or ctx.complaints:
            break
        outcome, left = stage.run("moved", command)
        ctx.complaints += outcome.differences(native) + left
        stage.seed += 1
    ctx.expect(sum(stage.moves.values()) >= wanted or ctx.complaints, f"only {stage.moves}")
    if ctx.complaints:
        ctx.complaints.append(f"seed {stage.seed - 1}")


def case_let_go_with_its_parents_memory(ctx):
    """The child of a vfork: only what it executes is on its own. Until then its parent waits, for what it writes."""
    guest = ctx.guest("comes_home_in_a_vfork")
    native = ctx.run([guest])
    process = ctx.start(["env", "AWAIT_INPUT=1", *ctx.stage.words("remote", [guest])])
    def children_at_home():
        return [p["pid"] for p in json.loads(ask(ctx, "ps", "--json"))
                if p["pid"] in processes.descendants(process.pid) and p["place"] == "home"]
    wait_until(ctx, children_at_home, "no child came home")
    [child] = children_at_home()
    # The request is answered only after the child's exec.
    with detach_at_once(tracer_of(child), child):
        got = ctx.end(process, b"\n")
    ctx.expect(got == native, f"{got}, natively {native}")


def case_a_filter_that_all_have_keeps_nobody_at_home(ctx):
    """As in a container. One more is the program's own."""
    within, node = ctx.guest("in_a_container"), ctx.stage.node().address
    script = "echo begun; read line; (echo $line) | cat"
    job = ctx.start([within, ctx.stage.omxsup, "run", "--on", node, "--", "sh", "-c", script])
    stranger, own = ctx.start([within, "sh", "-c", script]), ctx.start([within, within, "sh", "-c", script])
    for process in job, stranger, own:
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(place_of(ctx, job.pid) not in ("home", None), "the job has stayed at home")
    for place in "home", node:
        ask(ctx, "migrate", job.pid, place)
    status, _, err = ctx.run_beside([within, ctx.stage.omxsup, "attach", str(own.pid), f"--to={node}"])
    ctx.expect(status == 125 and b"filter" in err, f"with a filter of its own: {status} {err!r}")
    attached = ctx.start([within, ctx.stage.omxsup, "attach", str(stranger.pid), f"--to={node}"], stdin=subprocess.DEVNULL)
    line = read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(b"is away" in line, f"attach said {line!r}")
    for process in job, stranger, own:
        out, err = process.communicate(b"done\n", timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out, err) == (0, b"done\n", b""), f"{process.returncode} {out!r} {err!r}")
    end_of_attach(ctx, attached)


WAITS_BY_SYSCALL = """
import ctypes, struct, threading
call, word, minute = ctypes.CDLL(None).syscall, ctypes.c_int(7), struct.pack("qq", 60, 0)
threading.Thread(target=call, args=(230, 1, 0, minute, 0), daemon=True).start()
waiter = threading.Thread(target=lambda: print("futex", call(202, ctypes.byref(word), 128, 7, minute)))
waiter.start()
print("poll", call(7, ctypes.create_string_buffer(struct.pack("ihh", 0, 1, 0)), 1, 60000))
while waiter.is_alive(): call(202, ctypes.byref(word), 129, 1), waiter.join(0.01)
"""


def case_waits_that_were_stopped_once_travel(ctx):
    """The kernel has resumed them, and doesn't tell any more what they are."""
    process = ctx.start(["/usr/bin/python3", "-c", WAITS_BY_SYSCALL])

    def calls():
        tasks = f"/proc/{process.pid}/task"
        return sorted(open(f"{tasks}/{task}/syscall").read().split()[0] for task in os.listdir(tasks))
    wait_until(ctx, lambda: calls() == ["202", "230", "7"], "it doesn't wait")
    os.kill(process.pid, signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)
    os.kill(process.pid, signal.SIGCONT)
    wait_until(ctx, lambda: calls() == ["219"] * 3, "its waits aren't resumed")
    first, other = ctx.stage.node().address, ctx.stage.node(name="other").address
    for place in first, "home", first, other:
        ask(ctx, "migrate", process.pid, place)
    out, err = process.communicate(b"x", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out, err) == (0, b"poll 1\nfutex 0\n", b""), f"{process.returncode} {out!r} {err!r}")


def case_a_limit_of_file_sizes_loses_nothing(ctx):
    """A deputy's memory is a file. Under a low limit a process stays at home, and it is said why."""
    node, script = ctx.stage.node().address, "echo begun; read line; echo $line"
    for limit, leaves in (100 << 20, False), (4 << 30, True):
        limited = ["prlimit", f"--fsize={limit}", ctx.stage.omxsup]
        job, stranger = ctx.start([*limited, "run", "--on", node, "--", "sh", "-c", script]), ctx.start(["sh", "-c", script])
        for process in job, stranger:
            read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect((place_of(ctx, job.pid) != "home") == leaves, f"{limit}: the job is at {place_of(ctx, job.pid)}")
        status, _, err = ctx.run_beside([*limited, "migrate", str(stranger.pid), node])
        ctx.expect(status == 0 if leaves else status == 125 and b"ulimit -f" in err, f"{limit}: {status} {err!r}")
        for process in job, stranger:
            out, err = process.communicate(b"done\n", timeout=ctx.stage.timeout_s)
            ctx.expect((process.returncode, out, err) == (0, b"done\n", b""), f"{limit}: {process.returncode} {out!r} {err!r}")

"""A process that a user has brought home stays traced and in its job, until that user detaches it."""
import json
import os
import pathlib
import signal

from attaching import ask, place_of, refused
from context import guest_of, read_line, tracer_of, wait_until
from harness import processes


def needs_strangers(ctx):
    scope = pathlib.Path("/proc/sys/kernel/yama/ptrace_scope")
    if ctx.user.uid != 0 and scope.exists() and scope.read_text().strip() != "0":
        ctx.skip("Yama lets ordinary users trace only their descendants")


def case_a_detached_process_can_be_straced_and_leaves_again(ctx):
    needs_strangers(ctx)
    process, node = ctx.outsider("remote"), ctx.stage.node().address
    ask(ctx, "detach", process.pid)
    strace = ctx.start(["strace", "-e", "trace=write", "-e", "signal=none", "-p", str(process.pid)])
    said = read_line(strace.stderr.fileno(), ctx.stage.timeout_s)
    ctx.expect(b"attached" in said and b"not permitted" not in said, f"strace says {said!r}")
    os.kill(process.pid, signal.SIGUSR1)
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"USR1\n", "a signal didn't reach it")
    said = read_line(strace.stderr.fileno(), ctx.stage.timeout_s)
    ctx.expect(said.startswith(b'write(1, "USR1\\n", 5)'), f"strace has seen {said!r}")
    err = refused(ctx, "migrate", process.pid, node)
    ctx.expect(f"traced by process {strace.pid}".encode() in err, f"migrate says {err!r}")
    strace.terminate()
    strace.communicate(timeout=ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, node)
    ctx.expect(guest_of(process.pid) != process.pid, "it has not left")
    ended = ctx.end(process, b"x")
    ctx.expect(ended == (5, b"read 1\n", b""), f"{ended}")


def case_what_a_process_starts_at_home_is_its_jobs(ctx):
    """The job is over when the last of them is detached."""
    process = ctx.start(ctx.stage.words("remote", ["sh", "-c", f"echo; read x; {ctx.guest('outsider')}; echo $?"]))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    supervisor = tracer_of(process.pid)
    ask(ctx, "migrate", process.pid, "home")
    os.write(process.stdin.fileno(), b"\n")
    child = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s).split()[1])
    for pid in process.pid, child:
        standing = place_of(ctx, pid), tracer_of(pid)
        ctx.expect(standing == ("home", supervisor), f"the place and the tracer of {pid} are {standing}")
    for place in "testnode", "home":
        ask(ctx, "migrate", process.pid, place)
    ask(ctx, "migrate", child, "testnode")
    ctx.expect(tracer_of(child) == supervisor and guest_of(child) != child, "it isn't on its job's node")
    ask(ctx, "migrate", child, "home")
    ask(ctx, "detach", child)
    places = place_of(ctx, process.pid), place_of(ctx, child)
    ctx.expect(places == ("home", None), f"ps shows the parent and its child at {places}")
    ask(ctx, "detach", process.pid)
    wait_until(ctx, lambda: processes.has_ended(supervisor), "the supervisor outlives its job")
    ended = ctx.end(process, b"x")
    ctx.expect(ended == (0, b"read 1\n5\n", b""), f"{ended}")


def case_a_detached_process_without_its_main_thread_stays_untraced(ctx):
    """The attempt to move it fails, and its other thread can still execute a program."""
    needs_strangers(ctx)
    code = ("import ctypes, os, sys, threading\nprint(flush=True); sys.stdin.readline()\n"
            "threading.Thread(target=lambda: (sys.stdin.readline(), os.execlp('echo', 'echo', 'executed'))).start()\n"
            "ctypes.CDLL(None).pthread_exit(None)")
    process = ctx.start(ctx.stage.words("remote", ["/usr/bin/python3", "-c", code]))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "detach", process.pid)
    os.write(process.stdin.fileno(), b"\n")
    wait_until(ctx, lambda: processes.has_ended(process.pid), "its main thread goes on")
    err = refused(ctx, "migrate", process.pid, ctx.stage.node().address)
    ctx.expect(b"main thread has ended" in err, f"migrate says {err!r}")
    wait_until(ctx, lambda: not any(map(tracer_of, os.listdir(f"/proc/{process.pid}/task"))), "a thread is traced")
    ended = ctx.end(process, b"\n")
    ctx.expect(ended == (0, b"executed\n", b""), f"{ended}")


def case_statistics_count_a_request_to_come_home(ctx):
    process = ctx.outsider("remote", options=["--stats=stats"])
    ask(ctx, "migrate", process.pid, "home")
    ctx.end(process, b"x")
    with open(os.path.join(ctx.stage.work, "stats")) as file:
        ctx.expect(json.load(file)["came_home"] == {"asked": 1}, "--stats doesn't tell of it")

"""Who has been brought home to stay is traced by nobody, and is its job's all the same."""
import json
import os
import signal

from attaching import ask, place_of, refused
from context import guest_of, read_line, tracer_of, wait_until
from harness import processes


def listed(ctx, pid):
    return next((p for p in json.loads(ask(ctx, "ps", "--json")) if p["pid"] == pid), None)


def needs_strangers(ctx):
    scope = "/proc/sys/kernel/yama/ptrace_scope"
    if ctx.user.uid != 0 and os.path.exists(scope) and open(scope).read().strip() != "0":
        ctx.skip("Yama lets ordinary users trace only their descendants")


def case_process_at_home_can_be_straced_and_leaves_again(ctx):
    needs_strangers(ctx)
    process = ctx.outsider("remote")
    supervisor = tracer_of(process.pid)
    ask(ctx, "migrate", process.pid, "home")
    strace = ctx.start(["strace", "-e", "trace=write", "-e", "signal=none", "-p", str(process.pid)])
    said = read_line(strace.stderr.fileno(), ctx.stage.timeout_s)
    ctx.expect(b"attached" in said and b"not permitted" not in said, f"strace says {said!r}")
    os.kill(process.pid, signal.SIGUSR1)
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"USR1\n", "a signal didn't reach it")
    said = read_line(strace.stderr.fileno(), ctx.stage.timeout_s)
    ctx.expect(said.startswith(b'write(1, "USR1\\n", 5)'), f"strace has seen {said!r}")
    its = listed(ctx, process.pid)
    ctx.expect(its and (its["place"], its["why"]) == ("home", f"process {strace.pid} traces it"), f"ps says {its}")
    err = refused(ctx, "migrate", process.pid, "testnode")
    ctx.expect(f"traced by process {strace.pid}".encode() in err, f"migrate says {err!r}")
    strace.terminate()
    strace.communicate(timeout=ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "testnode")
    ctx.expect(tracer_of(process.pid) == supervisor, "it is in another job")
    its = listed(ctx, process.pid)
    ctx.expect(its and (its["place"], its["moves"]) == ("testnode", 2), f"ps says {its}")
    ended = ctx.end(process, b"x")
    ctx.expect(ended == (5, b"read 1\n", b""), f"{ended}")


def case_what_a_process_starts_at_home_is_its_jobs(ctx):
    """Until that is let go of. And the job is over with the last of them."""
    needs_strangers(ctx)
    process = ctx.start(ctx.stage.words("remote", ["sh", "-c", f"echo; read x; {ctx.guest('outsider')}; echo $?"]))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    supervisor = tracer_of(process.pid)
    ask(ctx, "migrate", process.pid, "home")
    os.write(process.stdin.fileno(), b"\n")
    child = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s).split()[1])
    ctx.expect((place_of(ctx, child), tracer_of(child)) == ("home", 0), f"ps says {listed(ctx, child)}")
    for place in "testnode", "home":
        ask(ctx, "migrate", process.pid, place)
    ask(ctx, "migrate", child, "testnode")
    ctx.expect(tracer_of(child) == supervisor and guest_of(child) != child, "it isn't on its job's node")
    ask(ctx, "migrate", child, "home")
    ask(ctx, "detach", child)
    ctx.expect((place_of(ctx, process.pid), place_of(ctx, child)) == ("home", None), "it is listed still, or its parent isn't")
    ask(ctx, "detach", process.pid)
    wait_until(ctx, lambda: processes.has_ended(supervisor), "the supervisor of nobody stays")
    ended = ctx.end(process, b"x")
    ctx.expect(ended == (0, b"read 1\n5\n", b""), f"{ended}")


def case_who_cannot_be_had_back_as_a_whole_is_let_go_again(ctx):
    """Its main thread has ended meanwhile. The other one executes a program then, which is nothing to its supervisor."""
    needs_strangers(ctx)
    code = ("import ctypes, os, sys, threading\nprint(flush=True); sys.stdin.readline()\n"
            "threading.Thread(target=lambda: (sys.stdin.readline(), os.execlp('echo', 'echo', 'executed'))).start()\n"
            "ctypes.CDLL(None).pthread_exit(None)")
    process = ctx.start(ctx.stage.words("remote", ["/usr/bin/python3", "-c", code]))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "home")
    os.write(process.stdin.fileno(), b"\n")
    wait_until(ctx, lambda: processes.has_ended(process.pid), "its main thread goes on")
    err = refused(ctx, "migrate", process.pid, "testnode")
    ctx.expect(b"main thread has ended" in err, f"migrate says {err!r}")
    wait_until(ctx, lambda: not any(map(tracer_of, os.listdir(f"/proc/{process.pid}/task"))), "a thread of it is traced still")
    ctx.expect(place_of(ctx, process.pid) == "home", "it isn't its job's any more")
    ended = ctx.end(process, b"\n")
    ctx.expect(ended == (0, b"executed\n", b""), f"{ended}")


def case_job_that_is_counted_stays_traced_at_home(ctx):
    process = ctx.outsider("remote", options=["--stats=stats"])
    ask(ctx, "migrate", process.pid, "home")
    ctx.expect(tracer_of(process.pid), "it has been let go of")
    ctx.end(process, b"x")
    with open(os.path.join(ctx.stage.work, "stats")) as file:
        ctx.expect(json.load(file)["came_home"] == {"asked": 1}, "--stats doesn't tell of it")

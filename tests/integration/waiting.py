"""Who waits for long when he is to move."""
from attaching import ask, place_of, state_of
from context import read_line, tracer_of, wait_until


def case_who_waits_for_an_hour_moves_at_once(ctx):
    """One of its threads sleeps, another one is in a call at home."""
    code = ("import socket, threading, time\n"
            "door = socket.create_server(('127.0.0.1', 0))\n"
            "threading.Thread(target=door.accept, daemon=True).start()\n"
            "print('waits', flush=True)\n"
            "time.sleep(3600)")
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + ctx.stage.node().address, "--", "/usr/bin/python3", "-c", code])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    for place in ("home", "testnode") * 3:
        ask(ctx, "migrate", process.pid, place)
        ctx.expect(place_of(ctx, process.pid) == place, f"it isn't at {place}")
    ask(ctx, "detach", process.pid)
    ctx.expect(tracer_of(process.pid) == 0, "somebody traces it still")
    # It runs for a moment, to enter its sleep again.
    wait_until(ctx, lambda: state_of(process.pid) == "S", "it waits no more")
    process.kill()
    ctx.end(process)


def case_who_waits_leaves_no_memory_behind(ctx):
    """Though its deputy is in that call."""
    code = "import sys; memory = bytes(range(256)) * (1 << 18); print(len(memory), flush=True); print(len(sys.stdin.readline()))"
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + ctx.stage.node().address, "--", "/usr/bin/python3", "-c", code])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)

    def resident_mib():
        with open(f"/proc/{process.pid}/status") as status:
            return next(int(line.split()[1]) >> 10 for line in status if line.startswith("VmRSS"))

    for _ in range(2):
        ask(ctx, "migrate", process.pid, "home")
        ctx.expect(resident_mib() >= 64, "its memory isn't home")
        ask(ctx, "migrate", process.pid, "testnode")
        wait_until(ctx, lambda: resident_mib() < 8, "its memory is at home still")
    status, out, err = ctx.end(process, b"word\n")
    ctx.expect((status, out, err) == (0, b"5\n", b""), f"{status} {out!r} {err!r}")

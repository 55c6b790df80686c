"""Relative time-outs and CPU clocks of a process that is migrated."""
import itertools
import os
import pathlib
import select
import time

from attaching import ask, place_of
from context import read_line, tracer_of, wait_until
from interface import Script
from refused_moves import cluster_of_two

TIME_OUT_MS, LATENESS_MS = 3000, 1200
TIMED_OUT = ["sigtimedwait: EAGAIN", "futex: ETIMEDOUT", "semtimedop: EAGAIN", "epoll_wait: 0", "epoll_pwait2: 0",
             "poll: 0", "ppoll: 0", "select: 0", "recv: EAGAIN", "send: EAGAIN", "accept: EAGAIN"]
# The numbers of write, recvfrom, semtimedop and accept4.
BLOCKED_IN = {"1", "45", "220", "288"}


def start(ctx, mode, guest, *arguments):
    process = ctx.start(ctx.stage.words(mode, [ctx.guest(guest), *map(str, arguments)]))
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s), f"{guest} did not start")
    return process


def has_output(process, patience_s):
    return bool(select.select([process.stdout], [], [], patience_s)[0])


def expect_lines(ctx, process, lines, given=b""):
    status, out, err = ctx.end(process, given)
    wrong = set(out.decode().splitlines()) ^ set(lines)
    ctx.expect((status, err, wrong) == (0, b"", set()),
               f"status {status}, stderr {err!r}, wrong or missing: {sorted(wrong)}")


def expect_time_outs(ctx, process):
    expect_lines(ctx, process, [f"{end}, on time" for end in TIMED_OUT] + ["registers_changed: no"])


def move_late_in_the_wait(ctx, mode, *places):
    """A time-out that restarted now would be later than is allowed."""
    process = start(ctx, mode, "waits_for_its_time", TIME_OUT_MS, LATENESS_MS)
    ctx.expect(not has_output(process, TIME_OUT_MS / 2000), "the waits ended before the migration")
    for place in places:
        ask(ctx, "migrate", process.pid, place)
    expect_time_outs(ctx, process)


def case_time_outs_go_on_when_their_process_leaves(ctx):
    move_late_in_the_wait(ctx, "native", ctx.stage.node().address)


def case_time_outs_go_on_when_their_process_changes_its_supervisor(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    job = script.start("run", "--lock", ctx.guest("waits_for_its_time"), TIME_OUT_MS, LATENESS_MS)
    script.says(job, r"\S")
    ctx.expect(not has_output(job, TIME_OUT_MS / 2000), "the waits ended before the migration")
    script.call("migrate", job.pid, "beta")
    expect_time_outs(ctx, job)


def case_time_outs_go_on_when_their_process_comes_home(ctx):
    move_late_in_the_wait(ctx, "remote", "home")


def case_time_outs_end_although_their_process_keeps_moving(ctx):
    first, other = ctx.stage.node().address, ctx.stage.node(name="other").address
    process = start(ctx, "remote", "waits_for_its_time", TIME_OUT_MS, LATENESS_MS)
    last_move = time.monotonic() + TIME_OUT_MS / 1000 * 0.6
    for place in itertools.cycle([other, "home", first, "home", other, first]):
        if time.monotonic() > last_move or has_output(process, 0.15):
            break
        ask(ctx, "migrate", process.pid, place)
    expect_time_outs(ctx, process)


def calls_of(pid):
    return {file.read_text().split()[0] for file in pathlib.Path(f"/proc/{pid}/task").glob("*/syscall")}


def case_shortened_waits_still_end_by_their_events(ctx):
    node = ctx.stage.node().address
    woken = [end.partition(":")[0] + (": 0" if end.startswith(("futex", "sem")) else ": positive") for end in TIMED_OUT]
    for places in [node, "home"], [node, "home", node]:
        process = start(ctx, "native", "waits_for_its_time", 600_000, 0, "woken")
        for place in places:
            ask(ctx, "migrate", process.pid, place)
            if place == node:
                wait_until(ctx, lambda pid=process.pid: calls_of(pid) >= BLOCKED_IN, "its waits do not go on")
        expect_lines(ctx, process, [f"{end}, early" for end in woken] + ["registers_changed: no"], b"\n")


def compute(ctx, process, steps="."):
    for step in steps:
        os.write(process.stdin.fileno(), step.encode())
        while (line := read_line(process.stdout.fileno(), ctx.stage.timeout_s)).endswith(b"has decreased\n"):
            ctx.expect(False, f"before step {step!r} of {steps!r}: {line!r}")
        ctx.expect(line == b"computed\n", f"it does not compute: {line!r}")


def expect_no_decrease(ctx, process):
    expect_lines(ctx, process, ["seen_by_new_thread >= last[1]: yes",
                                "last[2] <= elapsed && last[1] <= 2 * elapsed: yes"])


def case_cpu_time_never_decreases_over_many_moves(ctx):
    first, other = ctx.stage.node().address, ctx.stage.node(name="other").address
    process = start(ctx, "remote", "cpu_time_never_decreases", "by input")
    for place in "home", first, "home", first, other, "home":
        ask(ctx, "migrate", process.pid, place)
        compute(ctx, process)
    expect_no_decrease(ctx, process)


def case_cpu_time_survives_an_exec_after_coming_home(ctx):
    process = start(ctx, "remote", "cpu_time_never_decreases", "in steps")
    ask(ctx, "migrate", process.pid, "home")
    compute(ctx, process, "xx")
    ctx.expect(place_of(ctx, process.pid) == "home", "its new program has left")
    ask(ctx, "migrate", process.pid, ctx.stage.node().address)
    compute(ctx, process, ".xhx")
    ctx.expect(place_of(ctx, process.pid) != "home", "its last program has not left")
    expect_no_decrease(ctx, process)


def case_cpu_time_survives_an_exec_that_ends_its_stay(ctx):
    os.symlink("/lib/x86_64-linux-gnu/libm.so.6", os.path.join(ctx.stage.work, "libtsan.so"))
    process = start(ctx, "remote", "cpu_time_never_decreases", "in steps")
    for steps in ".s", "x.s":
        compute(ctx, process, steps)
        ctx.expect(place_of(ctx, process.pid) == "home", "its new program has left")
    expect_no_decrease(ctx, process)


def case_cpu_time_survives_an_exec_on_the_next_node(ctx):
    process = start(ctx, "spread", "cpu_time_never_decreases", "in steps")
    supervisors = set()
    for step in "xxtxtx":
        compute(ctx, process, step)
        supervisors.add(tracer_of(process.pid))
    ctx.expect(len(supervisors) == 2, f"its supervisors were {supervisors}")
    expect_no_decrease(ctx, process)


def case_cpu_time_survives_a_change_of_supervisor(ctx):
    first, other = ctx.stage.node().address, ctx.stage.node(name="other").address
    process = start(ctx, "remote", "cpu_time_never_decreases", "in steps")
    compute(ctx, process, "m")
    for place, steps in (other, "."), (first, "xm"), (other, "h"):
        former = tracer_of(process.pid)
        ask(ctx, "migrate", process.pid, place)
        ctx.expect(tracer_of(process.pid) != former, "it has kept its supervisor")
        compute(ctx, process, steps)
    expect_no_decrease(ctx, process)


def case_watched_cpu_time_leaves_nothing_behind(ctx):
    process = start(ctx, "remote", "cpu_time_never_decreases", "by input")
    ask(ctx, "migrate", process.pid, "home")
    compute(ctx, process)
    ask(ctx, "detach", process.pid)
    wait_until(ctx, lambda: not tracer_of(process.pid), "it is still traced")
    compute(ctx, process)
    status, _, err = ctx.end(process, b"")
    ctx.expect((status, err) == (0, b""), f"status {status}, stderr {err!r}")


def case_a_handler_unwinds_from_a_clock_after_each_move(ctx):
    """The program has begun with the kernel's vDSO, so its unwinder does not know omxsup's."""
    process = start(ctx, "native", "unwinds_from_clocks")
    for place in ctx.stage.node().address, "home":
        ask(ctx, "migrate", process.pid, place)
        os.write(process.stdin.fileno(), b"\n")
        line = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(line == b"0 broken walks, 0 wrong answers\n", f"at {place}: {line!r}")
    expect_lines(ctx, process, [])


def case_queued_signals_keep_their_order_in_a_clock_at_home(ctx):
    command = ["sh", "-c", 'echo; read line; exec "$0"', ctx.guest("queued_signals_interrupt_clocks")]
    process = ctx.start(ctx.stage.words("remote", command))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ask(ctx, "migrate", process.pid, "home")
    expect_lines(ctx, process, ["pipe(turns): 0", "the sender exited with 0", "60 signals, 0 out of order"], b"\n")

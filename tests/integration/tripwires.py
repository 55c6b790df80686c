"""A watched process at home stops only at the calls that ask for usage, and gets whole figures from them."""
import os
import signal

from attaching import ask, place_of
from context import guests_of, read_line, state_of, tracer_of, wait_until
from harness.processes import sleeps_of
from interface import Script
from newer_libraries import TESTS, build
from refused_moves import cluster_of_two


def answer(ctx, job, given):
    os.write(job.stdin.fileno(), given.encode())
    return read_line(job.stdout.fileno(), ctx.stage.timeout_s).decode()


def take(ctx, job, steps):
    """See take_step in programs/asks_for_usage.c."""
    for index, step in enumerate(steps):
        line = answer(ctx, job, step)
        ctx.expect(line == "done\n", f"step {index} of {steps!r}: {line[:200]!r}")


def brought_home(ctx, *command):
    job = Script(ctx).start("run", "--grace=1", "--on", ctx.stage.node().address, *command)
    answer(ctx, job, "")
    ask(ctx, "migrate", job.pid, "home")
    return job


def asker(ctx, *flags):
    build(ctx, "cc", "-w", "-pthread", *flags, TESTS / "programs/asks_for_usage.c", "-o", "asker")
    return brought_home(ctx, "./asker")


def finish(ctx, job):
    Script(ctx).ends(job, 0, out=r"\A\Z", given=b"")


def case_tripwires_catch_each_way_to_ask_for_usage(ctx):
    job = asker(ctx)
    take(ctx, job, "f+f+cp+w+fuf")
    finish(ctx, job)


def case_tripwires_are_armed_beside_a_thread_that_only_computes(ctx):
    job = asker(ctx)
    take(ctx, job, "x+f")
    finish(ctx, job)


def case_a_threads_stat_counts_its_earlier_stays(ctx):
    program = """if True:
        import sys, time
        while True:
            end = time.thread_time() + 0.2
            while time.thread_time() < end: sum(range(100000))
            fields = open("/proc/thread-self/stat").read().rpartition(")")[2].split()
            print((int(fields[11]) + int(fields[12])) / 100 - time.thread_time(), flush=True)
            sys.stdin.read(1) or sys.exit()"""
    job = brought_home(ctx, "/usr/bin/python3", "-c", program)
    errors = [float(answer(ctx, job, "."))]
    ask(ctx, "migrate", job.pid, ctx.stage.node(name="other").address)
    errors.append(float(answer(ctx, job, ".")))
    ctx.expect(all(abs(error) < 0.1 for error in errors), f"its stat differs from its clock by {errors} s")
    finish(ctx, job)


def case_tripwires_survive_moves_in_the_middle_of_a_check(ctx):
    job = asker(ctx)
    take(ctx, job, "w+(")
    for node in [ctx.stage.node(), ctx.stage.node(name="other")] * 5:
        ask(ctx, "migrate", job.pid, node.address)
        take(ctx, job, "to")
        ask(ctx, "migrate", job.pid, "home")
        take(ctx, job, ")+(f")
    take(ctx, job, ")")
    finish(ctx, job)


def case_tripwires_do_no_harm_without_a_supervisor(ctx):
    job = asker(ctx)
    take(ctx, job, "w+u")
    ask(ctx, "detach", job.pid)
    take(ctx, job, "+")
    finish(ctx, job)

    job = asker(ctx)
    take(ctx, job, "w+")
    os.kill(tracer_of(job.pid), signal.SIGKILL)
    wait_until(ctx, lambda: not tracer_of(job.pid), "it is still traced")
    take(ctx, job, "+u+s+")
    finish(ctx, job)


def case_tripwires_leave_unusual_programs_stopping_at_each_call(ctx):
    for flags, steps in ([], "+sf-f"), ([], "r-r"), ([], "u-f"), (["-static"], "-f"):
        job = asker(ctx, *flags)
        take(ctx, job, steps)
        finish(ctx, job)


def case_tripwires_let_a_non_dumpable_process_install_a_filter(ctx):
    job = asker(ctx)
    take(ctx, job, "w+ds")
    finish(ctx, job)


def case_tripwires_let_a_handler_unwind(ctx):
    job = asker(ctx)
    take(ctx, job, "+bf+")
    finish(ctx, job)


def case_tripwires_let_a_signal_interrupt_the_announced_call(ctx):
    job = asker(ctx)
    take(ctx, job, "h+")
    supervisor = tracer_of(job.pid)
    os.kill(supervisor, signal.SIGSTOP)
    try:
        wait_until(ctx, lambda: state_of(supervisor) == "T", "the supervisor does not stop")
        os.write(job.stdin.fileno(), b"i")
        wait_until(ctx, lambda: state_of(job.pid) == "t", "it announces no call")
        os.kill(job.pid, signal.SIGCHLD)
    finally:
        os.kill(supervisor, signal.SIGCONT)
    ctx.expect((line := answer(ctx, job, "")) == "done\n", f"the wait gives {line!r}")
    take(ctx, job, "f+")
    finish(ctx, job)


def expect_few_stops(ctx, job):
    """The job makes some thousand calls for each line."""
    for _ in range(2):
        before = sleeps_of(job.pid)
        ctx.expect(answer(ctx, job, "\n") == "\n", "it does not answer")
    ctx.expect((stops := sleeps_of(job.pid) - before) < 50, f"it stops {stops} times")
    finish(ctx, job)


SHELL = ["bash", "-c", "times >/dev/null; while echo; read; do for i in {1..500}; do : </dev/null; done; done"]


def case_tripwires_spare_a_shell_that_has_come_home(ctx):
    expect_few_stops(ctx, brought_home(ctx, *SHELL))


def case_tripwires_spare_a_shell_that_was_recovered(ctx):
    job = Script(ctx).start("run", "--recover=always", "--on", ctx.stage.node().address, *SHELL)
    answer(ctx, job, "")
    for guest in guests_of(job.pid):
        os.kill(guest, signal.SIGKILL)
    wait_until(ctx, lambda: place_of(ctx, job.pid) == "home", "it is not recovered")
    expect_few_stops(ctx, job)


POOL = """
import multiprocessing, os, sys
with multiprocessing.get_context("fork").Pool(1) as pool:
    print(pool.apply(os.getpid), flush=True)
    for line in sys.stdin:
        pool.apply(abs, [sum(os.getppid() for _ in range(3000))])
        print(flush=True)"""


def case_tripwires_spare_the_parent_of_a_pool(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    job = script.start("run", "--wide", "--io-bound", "/usr/bin/python3", "-c", POOL)
    script.call("migrate", int(answer(ctx, job, "")), "beta")
    expect_few_stops(ctx, job)

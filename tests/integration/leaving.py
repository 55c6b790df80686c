"""States in which common programs often are, and in which they have to be able to leave home."""
import os
import pathlib
import signal

from context import wait_until
from interface import Script
from policy_rules import Evaluator
from refused_moves import FOREIGN_TIMER, cluster_of_two, is_balanced

SIZE = 1 << 20
TEXT = "".join(f"{n:07}\n" for n in range(SIZE // 8))
WRITES = ("os.write(1, text)", "os.writev(1, [text[:100], text[100:70000], text[70000:]])",
          "pool.submit(os.write, 1, text).result()")


def block_in_write(ctx, script, write, *before):
    """The job has written a part of TEXT to its full standard output, and the first byte has been read."""
    job = Evaluator(script, "--io-bound")
    job.gives("not (pool := __import__('concurrent.futures').futures.ThreadPoolExecutor())", False)
    job.gives(f"len(text := b''.join(b'%07d\\n' % n for n in range({SIZE // 8})))", SIZE)
    for expression in before:
        job.gives(expression, 0)
    os.write(job.process.stdin.fileno(), write.encode() + b"\n")
    os.read(job.process.stdout.fileno(), 1)
    tasks = pathlib.Path(f"/proc/{job.pid}/task")
    wait_until(ctx, lambda: any(each.read_text().startswith(("1 ", "20 ")) for each in tasks.glob("*/syscall")),
               "it does not write")
    return job


def expect_whole_write(ctx, script, job, how):
    out, _ = script.ends(job.process, 0, err=r"\A\Z", given=b"")
    ctx.expect(out == TEXT[1:] + f"{SIZE}\n", f"{how}: it has written {len(out)} bytes, ending {out[-20:]!r}")


def case_a_process_leaves_during_a_write_to_a_full_pipe(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    for write in WRITES:
        for places in ["beta"], ["beta", "home", "beta"]:
            job = block_in_write(ctx, script, write)
            for place in places:
                script.call("migrate", job.pid, place)
                script.is_at(job.pid, place)
            expect_whole_write(ctx, script, job, f"{write} at {places}")


def case_a_write_to_a_full_pipe_outlasts_a_refused_move(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    # The supervisor finds the first obstacle at once. The node finds the second when it has the image.
    small = script.node("small", "--job-memory=16M").address
    for write in WRITES:
        for obstacle, node in (FOREIGN_TIMER, "beta"), ("len(ballast := b'x' * (64 << 20)) * 0", small):
            job = block_in_write(ctx, script, write, obstacle)
            script.fails("migrate", job.pid, node)
            ctx.expect(is_balanced(script, job.pid), "it is not balanced any more")
            expect_whole_write(ctx, script, job, f"{write} after {obstacle}")


def case_a_handler_ends_a_write_that_has_left_home(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    job = block_in_write(ctx, script, WRITES[0], "int(__import__('signal').signal(10, lambda *_: 0))")
    script.call("migrate", job.pid, "beta")
    os.kill(job.pid, signal.SIGUSR1)
    wait_until(ctx, lambda: "ShdPnd:\t0000000000000000" in pathlib.Path(f"/proc/{job.pid}/status").read_text(),
               "the signal is not taken")
    out, _ = script.ends(job.process, 0, err=r"\A\Z", given=b"")
    counts = [count for count in range(len(out) - 8, len(out)) if out == TEXT[1:count] + f"{count}\n"]
    ctx.expect(counts and counts[0] < SIZE, f"it has written {len(out)} bytes, ending {out[-20:]!r}")


def case_threads_leave_on_their_signal_stacks(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    job = script.start("run", "--io-bound", ctx.guest("waits_on_its_signal_stack"))
    script.says(job, "ready")
    for place in "beta", script.node("gamma").address, "home":
        script.call("migrate", job.pid, place)
    script.ends(job, 0, out=r"\A(.*: yes\n){2}\Z", given=b"")


def case_libuv_gets_no_ring_in_a_balanced_job(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    script.call("run", ctx.guest("does_as_libuv_does"), "counts", out=r"\A0 rings$")
    asks = "import ctypes; print(ctypes.CDLL(None).syscall(425, 256, ctypes.create_string_buffer(120)))"
    native, balanced = (script.call("run", *where, "/usr/bin/python3", "-c", asks)[0] for where in (["--home"], []))
    ctx.expect(balanced == native, f"another program gets {balanced}, and natively {native}")

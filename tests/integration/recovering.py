"""Jobs that outlive their node, which is killed or cut off (docs/reference/recovery.md)."""
import contextlib
import lzma
import os
import pathlib
import pty
import random
import re
import select
import subprocess
import time

from context import read_line, wait_until
from harness.cluster import await_value
from harness.killer import RECOVERY_LINE
from harness.mortal_nodes import mortal_cluster

SWEEP = os.path.join(os.path.dirname(__file__), "..", "programs", "sweep.py")
FAILURES = ("killed", "cut off")
LONG_S = 600
RECOVERY_WITH_REPEATS = re.compile(rb"omxsup: .* continues at home from its checkpoint of .*\n")


def in_work(ctx, name):
    return pathlib.Path(ctx.stage.work, name)


def native_output(ctx, words):
    return subprocess.run(list(map(str, words)), cwd=ctx.stage.work, env=ctx.stage.environment(), check=True,
                          stdout=subprocess.PIPE).stdout


def finish(ctx, job, least_recoveries=1, line=RECOVERY_LINE):
    """Returns its output. Its stderr may have nothing but the lines of recoveries."""
    out, err = job.communicate(b"", timeout=LONG_S)
    rest, recoveries = line.subn(b"", err)
    ctx.expect((job.returncode, rest) == (0, b"") and recoveries >= least_recoveries,
               f"{job.args[2:]} has ended with {job.returncode} after {recoveries} recoveries: {err[-600:]!r}")
    return out


def expect_native_simulation(ctx, kib, log, summary):
    steps = int(summary.split()[0])
    native = native_output(ctx, [ctx.guest("simulates"), "none" if log is None else "-", kib, 0, steps])
    ctx.expect((log or b"") + summary == native, f"the simulation has written {log!r} {summary!r}, not {native!r}")


class Screen:
    """The job's stdout is a terminal."""

    def __init__(self, ctx, site, *words):
        self.ctx, self.shown = ctx, b""
        self.master, slave = pty.openpty()
        ctx.user.give(os.ttyname(slave))
        self.job = site.cluster.start("setsid", "--ctty", "--wait", "sh", "-c", 'exec "$@" >&0', "sh",
                                      ctx.stage.omxsup, "run", *words, stdin=slave)
        os.close(slave)

    def read_line(self):
        with contextlib.suppress(OSError):  # The terminal has been closed.
            self.shown += (line := read_line(self.master, self.ctx.stage.timeout_s).replace(b"\r", b""))
            return line
        return b""

    def has_more(self):
        return bool(select.select([self.master], [], [], 0)[0])

    def read_to_end(self):
        while self.read_line():
            pass
        os.close(self.master)
        return self.shown.splitlines(keepends=True)


def everyday_jobs_survive(ctx, how):
    chance = random.Random(ctx.stage.seed)
    text = b"".join(b"%d %x\n" % (n, chance.getrandbits(40)) for n in range(400_000))
    in_work(ctx, "data").write_bytes(text)
    ctx.user.give(in_work(ctx, "data"))
    simulates = ctx.guest("simulates")
    with mortal_cluster(ctx, lab7=()) as site:
        site.cluster.environment["OMP_NUM_THREADS"] = "3"
        screen = Screen(ctx, site, simulates, "-", 256, 1000)
        logger, threaded = site.run(simulates, "log", 256, 20), site.run(simulates, "none", 20_000, 50)
        screen.read_line()
        printer = next(pid for pid, row in site.rows().items() if pid not in (logger.pid, threaded.pid))
        for pid in printer, logger.pid, threaded.pid:
            site.send(pid, "lab7")
        site.cluster.omxsup("checkpoint", threaded.pid)
        packer = site.run("xz", "-6", "-T1", "data")
        site.send(packer.pid, "lab7")
        pids = printer, logger.pid, threaded.pid, packer.pid

        def have_written_and_are_protected():
            # Right after a line, the next one is furthest away.
            while screen.read_line() and screen.has_more():
                pass
            packed = in_work(ctx, "data.xz")
            return packed.exists() and packed.stat().st_size > 0 and \
                {(row["place"], row["protection"]) for pid, row in site.rows().items() if pid in pids}
        await_value(have_written_and_are_protected, {("lab7", "protected")}.__eq__, "all four to be protected")
        site.nodes["lab7"].fail(how)
        for pid in pids[:3]:
            site.await_row(pid, "the recovery", place="home", recoveries=1)
        finish(ctx, packer)
        logged = in_work(ctx, "log").stat().st_size
        wait_until(ctx, lambda: in_work(ctx, "log").stat().st_size > logged, "the simulation does not go on")
        in_work(ctx, "stop").touch()
        summary = finish(ctx, logger)
        expect_native_simulation(ctx, 256, in_work(ctx, "log").read_bytes(), summary)
        expect_native_simulation(ctx, 20_000, None, finish(ctx, threaded))
        # It has earned too little for a checkpoint before each line, so some may appear again.
        *lines, summary = dict.fromkeys(line for line in screen.read_to_end() if not line.startswith(b"omxsup: "))
        finish(ctx, screen.job, 1, RECOVERY_WITH_REPEATS)
        expect_native_simulation(ctx, 256, b"".join(lines), summary)
    ctx.expect(lzma.decompress(in_work(ctx, "data.xz").read_bytes()) == text, "xz has written something else")
    ctx.expect(not in_work(ctx, "data").exists(), "xz has not removed its input")


def case_everyday_jobs_survive_a_node_that_is_killed(ctx):
    everyday_jobs_survive(ctx, "killed")


def case_everyday_jobs_survive_a_node_that_is_cut_off(ctx):
    everyday_jobs_survive(ctx, "cut off")


def away_on(site, name):
    return [row for row in site.rows().values() if row["place"] == name]


def tasks_survive(ctx, words, is_task, least_s):
    """The node fails when tasks of the balanced job have been there for so long, and have earned their checkpoints."""
    def is_due(rows):
        has_task = any(is_task(row) and row["since_ms"] > least_s * 1000 for row in rows)
        return has_task and all(row["protection"] == "protected" for row in rows)

    native = sorted(native_output(ctx, words).splitlines())
    for how in FAILURES:
        with mortal_cluster(ctx, one_cpu_each=True, lab7=()) as site:
            job = site.run(*words)
            await_value(lambda: away_on(site, "lab7"), is_due, "protected tasks on the node", 120)
            site.nodes["lab7"].fail(how)
            out = finish(ctx, job)
            ctx.expect(sorted(out.splitlines()) == native, f"{how}: {out!r}")


def case_an_r_sweep_survives_its_node(ctx):
    if subprocess.run(["sh", "-c", "command -v Rscript"], stdout=subprocess.DEVNULL).returncode != 0:
        ctx.skip("Rscript is not installed")
    code = "set.seed(as.integer(commandArgs(TRUE))); s <- 0; for (i in 1:6000) s <- s + sum(sort(rnorm(2e4))^2); s"
    tasks_survive(ctx, ["sh", "-c", f"seq 4 | xargs -P4 -n1 Rscript -e '{code}'"],
                  lambda row: row["program"].endswith("/R"), 3)


def pool_survives(ctx, task_s):
    """The two machines have a CPU each, so each of the four tasks takes twice its CPU time."""
    program = f"""
import hashlib, multiprocessing
def task(n):
    state = b"%d" % n
    for _ in range({steps_for(task_s / 2)}):
        state = hashlib.sha256(state).digest()
    return state.hex()
with multiprocessing.Pool(4) as pool:
    print(*pool.map(task, range(4), 1), sep="\\n")"""
    tasks_survive(ctx, ["/usr/bin/python3", "-c", program], lambda row: row["cpu_ms"] > task_s * 150, 1)


def steps_for(seconds):
    measure = "import hashlib, timeit; print(timeit.timeit(lambda: hashlib.sha256(b'x').digest(), number=200_000))"
    return int(seconds * 200_000 / float(subprocess.check_output(["/usr/bin/python3", "-c", measure])))


def case_a_pool_survives_in_the_middle_of_its_tasks(ctx):
    pool_survives(ctx, 20)


def jobs_of_short_tasks(ctx):
    """(title, script, options): the options send the pipeline's programs to the node, where no balancer would."""
    for n in range(10):
        functions = (f"int f{n}_{k}(int x) {{ for (int i = 0; i < x; i++) x ^= i * {k} % 7; return x; }}\n"
                     for k in range(60))
        in_work(ctx, f"unit{n}.c").write_text("".join(functions))
    in_work(ctx, "Makefile").write_text("CFLAGS = -O2\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n")
    pipeline = "seq 600000 | perl -ne '$x = 0; $x += $_ for 1..30; print' | sha256sum"
    return [("make", "make -s -B -j4 && cat *.o | sha256sum && rm *.o", []),
            ("pipeline", pipeline, ["--on=lab7"]),
            ("pool", f"/usr/bin/python3 {ctx.stage.reachable(SWEEP)} fork 4 300000", [])]


def always_survives(ctx, runs, how):
    chance, recoveries = random.Random(ctx.stage.seed), {}
    with mortal_cluster(ctx, one_cpu_each=True, lab7=()) as site:
        node = site.nodes["lab7"]
        for title, script, options in jobs_of_short_tasks(ctx):
            native = native_output(ctx, ["sh", "-c", script])
            began = time.monotonic()
            ctx.expect(finish(ctx, site.run("--recover=always", *options, "sh", "-c", script), 0) == native, title)
            length_s = time.monotonic() - began
            for _ in range(runs):
                job = site.run("--recover=always", *options, "sh", "-c", script)
                await_value(lambda job=job: job.poll() is not None or node.guest_count(), bool, "a guest", LONG_S)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    job.wait(chance.uniform(0, length_s * 0.7))
                node.fail(how)
                out, err = job.communicate(b"", timeout=LONG_S)
                rest, count = RECOVERY_LINE.subn(b"", err)
                ctx.expect((job.returncode, out, rest) == (0, native, b""),
                           f"{title}, {how}: {job.returncode} {out} {err}")
                recoveries[title] = recoveries.get(title, 0) + count
                node.kill()
                node.host.cut(False)
                node.start()
                site.await_nodes()
    print("recoveries:", recoveries)
    ctx.expect(sum(recoveries.values()) > 0, "no process was ever on the node when that failed")


def case_short_tasks_always_survive(ctx):
    always_survives(ctx, 1, "killed")


def case_short_tasks_survive_twenty_kills(ctx):
    always_survives(ctx, 20, "killed")


def case_short_tasks_survive_twenty_cuts(ctx):
    always_survives(ctx, 20, "cut off")


def case_a_recovered_process_is_balanced_again(ctx):
    with mortal_cluster(ctx, one_cpu_each=True, lab7=(), lab8=()) as site:
        site.cluster.environment["OMP_NUM_THREADS"] = "1"
        site.nodes["lab8"].kill()
        await_value(site.cluster.usable_nodes, ["head", "lab7"].__eq__, "lab8 to be missed")
        # Even a pause of zero sleeps for the timer slack. With short steps, one CPU would be enough for both.
        job = site.run("sh", "-c", f"for i in 1 2; do {ctx.guest('simulates')} none 16384 0 & done; wait")
        pid = await_value(lambda: away_on(site, "lab7"), bool, "a move")[0]["pid"]
        site.await_row(pid, "its protection", protection="protected")
        site.nodes["lab7"].kill()
        site.await_row(pid, "the recovery", recoveries=1)
        site.nodes["lab8"].start()
        again = await_value(lambda: away_on(site, "lab8"), bool, "a move to the other node", 60)[0]
        ctx.expect(site.cluster.json("why", pid)["balanced"], "the recovered process is pinned")
        site.await_row(again["pid"], "its protection", protection="protected")
        site.nodes["lab8"].kill()
        await_value(lambda: sum(row["recoveries"] for row in site.rows().values()), (2).__eq__, "the second recovery")
        in_work(ctx, "stop").touch()
        for summary in finish(ctx, job, 2).splitlines(keepends=True):
            ctx.expect(re.fullmatch(rb"\d+ steps: \w+\n", summary), f"it has printed {summary!r}")


def case_a_job_goes_on_while_its_standard_error_is_full(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        fills = "import fcntl, os; os.write(2, b'x' * fcntl.fcntl(2, fcntl.F_GETPIPE_SZ)); print(flush=True); input()"
        job = site.run("--on=lab7", "--recover=always", "python3", "-Sc", fills + "; print('goes on')")
        read_line(job.stdout.fileno(), ctx.stage.timeout_s)
        site.await_row(job.pid, "its checkpoint", protection="protected")
        site.nodes["lab7"].kill()
        job.stdin.write(b"\n")
        job.stdin.flush()
        ctx.expect(read_line(job.stdout.fileno(), ctx.stage.timeout_s) == b"goes on\n", "the job stands")
        ctx.expect(RECOVERY_LINE.fullmatch(job.communicate()[1].lstrip(b"x")), "the message is lost")

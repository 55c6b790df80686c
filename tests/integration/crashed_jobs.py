"""Real jobs save themselves, run on, crash and are restored. Each is right, or `restore` names the file in the way."""
import random
import shutil
import signal

from automatic_saves import header_of
from harness import processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from saving import RAN_ON, Saves

STEPS = 40
# Each step prints a line to stderr, and waits for a line of input.
R_APPENDS = f"""input <- file("stdin", "r")
for (i in 1:{STEPS}) {{ cat(i * i, "\\n", file = "results.txt", append = TRUE); message(i); readLines(input, 1) }}
cat(sum(scan("results.txt", quiet = TRUE)), "\\n")
"""
SQLITE_REOPENED = f"""sqlite3 state.db 'create table t (n)'
for i in $(seq {STEPS}); do sqlite3 state.db "insert into t values ($i)"; echo $i >&2; read -r _; done
sqlite3 state.db 'select count(*), sum(n) from t'
"""
XARGS_SWEEP = f"""mkdir results; exec 3<&0
seq {STEPS} | xargs -P3 -n1 bash -c 'seq $(($0 * 20000)) | cksum >results/$0; echo $0 >&2; read -r _ <&3'
cat results/* | cksum
"""


def is_right_or_names_file(ctx, words, script, culprit):
    saves, chance = Saves(ctx), random.Random(ctx.stage.seed)
    saves.write("script", script)
    native, _ = saves.ends(ctx.start([*words, "script"]), 0, out=r"\d", given=b"")
    ctx.stage.fresh_work()
    saves.write("script", script)

    def take_steps(count):
        for _ in range(count):
            job.stdin.write(b"\n"), job.stdin.flush()
            ctx.expect((said := saves.error_line_of(job)).strip().isdigit(), f"the job says {said!r}")
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run("--save-to", saves.file, "--save-every=2s", "--", *words, "script")
        take_steps(chance.randint(2, STEPS // 2))
        before = header_of(saves)
        await_value(lambda: header_of(saves), lambda now: now not in (None, before), "a save")
        take_steps(chance.randint(4, STEPS // 4))
        processes.kill_all(processes.descendants())
        saves.ends(job, -signal.SIGKILL)
    out, said = saves.ends(saves.restore("--truncate-outputs"), 0, err=RAN_ON, given=b"")
    is_named = culprit and f"  {saves.work / culprit}: it has changed" in said
    ctx.expect(out == native or is_named, f"it prints {out!r}, but natively {native!r}, and says {said}")


def case_a_crashed_r_job_that_appends_is_right_or_names_its_file(ctx):
    if not shutil.which("Rscript"):
        ctx.skip("Rscript is not installed")
    is_right_or_names_file(ctx, ["Rscript"], R_APPENDS, "results.txt")


def case_a_crashed_job_with_sqlite_is_right_or_names_its_file(ctx):
    is_right_or_names_file(ctx, ["bash"], SQLITE_REOPENED, "state.db")


def case_a_crashed_xargs_sweep_is_right(ctx):
    is_right_or_names_file(ctx, ["bash"], XARGS_SWEEP, None)

"""Real programs are saved at a random moment while they have guests, and are restored without their cluster."""
import contextlib
import random
import shutil
import signal
import subprocess
import time

from harness.mortal_nodes import mortal_cluster
from harness.outcome import files_below
from saving import QUIET, Saves

NODE = "lab7"
MOST_ATTEMPTS = 5
SIMULATION = """import concurrent.futures, logging, numpy, zlib
logging.basicConfig(filename="out.log", level=logging.INFO)
states = [numpy.arange(n, n + 1_000_000, dtype=numpy.uint64) for n in range(3)]
def advance(state):
    for _ in range(8):
        state *= numpy.uint64(6364136223846793005)
        state += state >> numpy.uint64(33)
    return zlib.crc32(state)
with concurrent.futures.ThreadPoolExecutor(3) as threads:
    for step in range(16):
        logging.info("step %d: %s", step, sums := list(threads.map(advance, states)))
        print(step, sum(sums), flush=True)
"""
POOL = """import multiprocessing
data = bytes(range(256)) * 40_000
def task(n):
    return sum(range(n, 2_000_000)) + data[n]
with multiprocessing.Pool(3) as pool:
    for result in pool.imap(task, range(24)):
        print(result, flush=True)
"""
MCLAPPLY = """task <- function(n) { s <- 0; for (i in 1:1e5) s <- s + i %% n; s }
print(unlist(parallel::mclapply(2:13, task, mc.cores = 3)))
"""
MAKEFILE = "all: $(foreach n,1 2 3 4 5 6,out-$n.o)\n\tcksum $^\nout-%.o: unit.c\n\t@cc -O2 -DN=$* -c $< -o $@\n"
UNIT = "".join(f"int f{n}(int* a, int n) {{ int s = N; while (n--) s += a[n] * {n} % (s | 1); return s; }}\n"
               for n in range(40))
PIPELINE = "seq 1200000 | awk '{ print $1 * 7 % 1000003 }' | gzip | tee out.gz | gzip -d | cksum"


def ends_within(job, seconds):
    with contextlib.suppress(subprocess.TimeoutExpired):
        job.wait(seconds)
    return job.returncode is not None


def await_guest(ctx, site, job):
    """The balancer leaves a lone process at home, and any process on a busy machine, so one is sent if none is away."""
    while not ends_within(job, 0.05):
        rows = site.rows()
        if any(row["place"] == NODE for row in rows.values()):
            return True
        if busiest := max(rows, key=lambda pid: rows[pid]["cpu_ms"], default=None):
            site.cluster.start(ctx.stage.omxsup, "migrate", busiest, NODE).communicate(timeout=ctx.stage.timeout_s)
    return False


def save_after(saves, words, seconds):
    """Returns the job's output until the save, or None if it has ended before. No daemon is left."""
    ctx = saves.ctx
    with mortal_cluster(ctx, **{NODE: ()}) as site:
        job = site.run("--", *words)
        is_saved = False
        if not ends_within(job, seconds) and await_guest(ctx, site, job):
            saver = site.cluster.start(ctx.stage.omxsup, "save", "--exit", job.pid, saves.file)
            said = saver.communicate(timeout=ctx.stage.timeout_s)[1]
            is_saved = saver.returncode == 0
            ctx.expect(is_saved or b"has ended" in said or b"no job" in said, f"after {seconds:.2f} s: {said}")
        out, _ = saves.ends(job, -signal.SIGKILL if is_saved else 0, err=QUIET)
        site.home.stop(signal.SIGKILL)
    ctx.complaints += ctx.stage.leftover_processes()
    return out if is_saved else None


def gives_native_result(ctx, words, inputs):
    saves = Saves(ctx)

    def prepare():
        ctx.stage.fresh_work()
        for name, text in inputs.items():
            saves.write(name, text)
    prepare()
    began = time.monotonic()
    native, _ = saves.ends(ctx.start(words), 0, out=r"\d")
    seconds = random.Random(ctx.stage.seed).uniform(0, 0.7) * (time.monotonic() - began)
    native_files = files_below(saves.work)
    for _ in range(MOST_ATTEMPTS):
        prepare()
        if (before := save_after(saves, words, seconds)) is not None:
            after, _ = saves.ends(saves.restore(), 0, err=QUIET)
            ctx.expect(before + after == native, f"it prints {before!r} and {after!r}, but natively {native!r}")
            return ctx.expect((files := files_below(saves.work)) == native_files, f"{files}, natively {native_files}")
        seconds /= 2
    ctx.complaints.append("the job has always ended before its save")


def case_a_restored_numpy_simulation_gives_its_native_result(ctx):
    if ctx.run(["/usr/bin/python3", "-c", "import numpy"])[0] != 0:
        ctx.skip("numpy is not installed")
    gives_native_result(ctx, ["/usr/bin/python3", "simulation.py"], {"simulation.py": SIMULATION})


def case_a_restored_make_gives_its_native_result(ctx):
    gives_native_result(ctx, ["make", "-j3"], {"Makefile": MAKEFILE, "unit.c": UNIT})


def case_a_restored_pipeline_gives_its_native_result(ctx):
    gives_native_result(ctx, ["bash", "-o", "pipefail", "-c", PIPELINE], {})


def case_a_restored_python_pool_gives_its_native_result(ctx):
    gives_native_result(ctx, ["/usr/bin/python3", "pool.py"], {"pool.py": POOL})


def case_a_restored_mclapply_gives_its_native_result(ctx):
    if not shutil.which("Rscript"):
        ctx.skip("Rscript is not installed")
    gives_native_result(ctx, ["Rscript", "tasks.R"], {"tasks.R": MCLAPPLY})

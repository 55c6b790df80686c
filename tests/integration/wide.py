"""What programs see of the cluster's CPUs, with --wide and without it."""
import os
import shutil

from interface import Script
from policy_rules import rule
from refused_moves import cluster_of_two

OWN = len(os.sched_getaffinity(0))
# Commands that size a pool of processes, by the program that each needs.
POOLS = {
    "nproc": "nproc",
    "getconf": "getconf _NPROCESSORS_ONLN",
    "python3": "/usr/bin/python3 -c 'import os; print(os.cpu_count())'",
    "grep": "grep -c ^processor /proc/cpuinfo",
    "parallel": "parallel --number-of-threads",
    "Rscript": "Rscript -e 'writeLines(format(parallel::detectCores()))'",
}
# A library that sizes its pool of threads.
OPENMP = """/usr/bin/python3 -c 'import ctypes; print(ctypes.CDLL("libgomp.so.1").omp_get_max_threads())'"""


def answer(script, command, *options):
    return script.call("run", *options, "--", "sh", "-c", command, err=r"\A\Z")[0].strip()


def case_wide_shows_the_cluster_to_pools_of_processes(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    for command in (command for program, command in POOLS.items() if shutil.which(program)):
        native, narrow, wide = (answer(script, command, *options) for options in (["--home"], [], ["--wide"]))
        ctx.expect((narrow, wide) == (native, str(2 * OWN)), f"{command}: {native}, {narrow}, with --wide {wide}")
    for command in (OPENMP, "OMP_NUM_THREADS=3 nproc", f"taskset -c {min(os.sched_getaffinity(0))} nproc",
                    "/usr/bin/python3 -c 'import os; print(sorted(os.environ)); os.system(\"env\")'",
                    "LD_PRELOAD=libm.so.6 /usr/bin/python3 -c 'import os; print(os.environ[\"LD_PRELOAD\"])'"):
        native, wide = (answer(script, command, option) for option in ("--home", "--wide"))
        ctx.expect(wide == native, f"{command}: natively {native}, with --wide {wide}")
    ctx.expect(answer(script, "nproc", "--wide", "--nodes=nobody") == str(OWN), "a forbidden node counts")


def case_wide_counts_the_nodes_that_a_job_names(ctx):
    script = Script(ctx)
    nodes = ",".join(script.node(name).address for name in ("alpha", "beta", "gamma"))
    seen = answer(script, f"until [ $(nproc) = {3 * OWN} ]; do :; done; {POOLS['python3']}", "--wide", "--on", nodes)
    ctx.expect(seen == str(3 * OWN), f"Python sees {seen} CPUs")


def case_the_policy_makes_programs_wide(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    rule(ctx, "match = 'bash'", "wide = true", "[[program]]", "match = 'getconf'", "wide = false")
    seen = answer(script, f"nproc; bash -c 'nproc; {POOLS['getconf']}'").split()
    ctx.expect(seen == [str(OWN), str(2 * OWN), str(os.cpu_count())], f"they see {seen}")
    rule(ctx, "wide = true", f"deny-paths = ['{ctx.stage.environment()['XDG_CACHE_HOME']}']")
    ctx.expect(answer(script, "nproc") == str(OWN), "a program was given a library that it may not read")

"""What programs see of the cluster's CPUs, with --wide and without it."""
import contextlib
import functools
import json
import os
import pathlib
import resource
import shlex
import shutil
import signal
import subprocess

from big_cluster import CPUS, big_cluster
from context import wait_until
from harness import processes
from interface import Script
from newer_libraries import MUSL
from policy_rules import rule
from served_home import ServedHome

TESTS = pathlib.Path(__file__).parent.parent
OWN = len(os.sched_getaffinity(0))
# Commands that size a pool of processes, by the program that each needs.
POOLS = {
    "nproc": "nproc",
    "getconf": "getconf _NPROCESSORS_ONLN",
    "python3": "/usr/bin/python3 -c 'import os; print(os.cpu_count())'",
    "grep": "grep -c ^processor /proc/cpuinfo",
    "cat": "cat /proc/cpuinfo | grep -c ^processor",
    "parallel": "parallel --number-of-threads",
}
# A library that sizes its pool of threads.
OPENMP = """/usr/bin/python3 -c 'import ctypes; print(ctypes.CDLL("libgomp.so.1").omp_get_max_threads())'"""
PINS = """import os
cpus = os.sched_getaffinity(0)
for wanted in [{cpu} for cpu in cpus] + [cpus]:
    os.sched_setaffinity(0, wanted)
    assert os.sched_getaffinity(0) == wanted
print(len(cpus))"""
UNDER_FILTER = """import ctypes, os, struct, sys
libc, allow = ctypes.CDLL(None), ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7fff0000))
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, struct.pack("HP", 1, ctypes.addressof(allow))) == 0
os.execv(sys.argv[1], sys.argv[1:])"""
SHORT_FORKS = f"""import multiprocessing, os
with multiprocessing.get_context("fork").Pool({OWN}):
    for _ in range(50):
        os.waitpid(os.fork() or os._exit(0), 0)"""
# The forks wait for each other. The first ones open the link, and the second ones find its other end stopped.
TWO_POOLS = f"""import os
for word in "linked", "done":
    reader, writer = os.pipe()
    for _ in range({OWN + 3}):
        if not os.fork():
            os.close(writer)
            os._exit(len(os.read(reader, 1)))
    os.close(writer)
    assert not any(os.wait()[1] for _ in range({OWN + 3}))
    print(word, flush=True)
    os.read(0, 1)"""
# The callback of dl_iterate_phdr runs under the loader's lock, and waits for the thread that counts.
COUNTS_WHILE_LOADER_IS_LOCKED = """import ctypes, os, threading
@ctypes.CFUNCTYPE(ctypes.c_int)
def visit():
    thread = threading.Thread(target=lambda: print(os.cpu_count(), len(os.sched_getaffinity(0))))
    thread.start()
    thread.join()
    return 1
ctypes.CDLL(None).dl_iterate_phdr(visit, None)"""


def answer(script, command, *options):
    return script.call("run", *options, "--", "sh", "-c", command, err=r"\A\Z")[0].strip()


def prints(script, command, wanted, *options):
    seen = answer(script, command, *options).split()
    script.expect(seen == [str(word) for word in wanted], f"{command} with {options}: {seen}, not {wanted}")


def signal_all(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def in_big_cluster(case):
    @functools.wraps(case)
    def run(ctx):
        with big_cluster(ctx) as script:
            case(ctx, script)
    return run


def check_counts(ctx, script, cpus):
    resource.setrlimit(resource.RLIMIT_NOFILE, (8192, 8192))
    for command in (command for program, command in POOLS.items() if shutil.which(program)):
        native, narrow, wide = (answer(script, command, *options) for options in (["--home"], [], ["--wide"]))
        ctx.expect((narrow, wide) == (native, str(cpus)), f"{command}: {native}, {narrow}, with --wide {wide}")
    for command in (OPENMP, "OMP_NUM_THREADS=3 nproc", f"taskset -c {min(os.sched_getaffinity(0))} nproc",
                    "cat /proc/cpuinfo >copy; grep -c ^processor copy",
                    "unset OMXSUP_CPUS; /usr/bin/python3 -c 'import os; print(sorted(os.environ)); os.system(\"env\")'",
                    "LD_PRELOAD=libm.so.6 /usr/bin/python3 -c 'import os; print(os.environ[\"LD_PRELOAD\"])'"):
        native, wide = (answer(script, command, option) for option in ("--home", "--wide"))
        ctx.expect(wide == native, f"{command}: natively {native}, with --wide {wide}")
    ctx.expect(answer(script, "nproc", "--wide", "--nodes=nobody") == str(OWN), "a forbidden node counts")
    workers = "PYTEST_XDIST_AUTO_NUM_WORKERS"
    pytest = f"""/usr/bin/python3 -c 'import os; print(os.getenv("{workers}"))' pytest"""
    prints(script, f"echo $OMXSUP_CPUS; {pytest}; {workers}=1 {pytest}", [cpus, cpus, 1], "--wide")
    prints(script, f"/usr/bin/python3 -c '{PINS}'", [cpus], "--wide")
    # A pool must fit into its parent's descriptors, but may pin its workers to any CPU that nproc has counted.
    last = f"/usr/bin/python3 -c 'import os; os.sched_setaffinity(0, [{cpus - 1}]); print(os.cpu_count())'"
    prints(script, f"ulimit -n 256; nproc; {last}", [cpus, max(48, os.cpu_count())], "--wide")
    # R sets this variable, and counts with grep.
    prints(script, f"R_SESSION_TMPDIR=/tmp {POOLS['grep']}", [100], "--wide")
    if shutil.which("Rscript"):
        prints(script, "Rscript -e 'writeLines(format(parallel::detectCores()))'", [100], "--wide")


@in_big_cluster
def case_wide_shows_the_cluster_to_pools_of_processes(ctx, script):
    check_counts(ctx, script, CPUS)


def case_wide_shows_1024_cpus(ctx):
    with big_cluster(ctx, 1024) as script:
        check_counts(ctx, script, 1024)


@in_big_cluster
def case_wide_shows_the_real_cpus_to_a_process_that_cannot_use_others(ctx, script):
    own = sorted(os.sched_getaffinity(0))
    count = "/usr/bin/python3 -c 'import os; print(len(os.sched_getaffinity(0)))'"
    prints(script, f"taskset -c {','.join(map(str, own))} sh -c 'nproc; echo $OMXSUP_CPUS'; nproc", [OWN, OWN, CPUS],
           "--wide")
    script.call("run", "--wide", "nproc", before=["taskset", "-c", str(own[0])], out=f"^{1 if OWN > 1 else CPUS}$")
    prints(script, f"/usr/bin/python3 -c '{UNDER_FILTER}' {count}", [OWN], "--wide")
    for option in "--lock", "--io-bound":
        prints(script, count, [OWN], "--wide", option)
    for setting, cpus in ("leave = false", OWN), ("deny-nodes = 'beta'", OWN), ("max-processes-away = 5", OWN + 5):
        rule(ctx, "match = 'python3*'", setting)
        prints(script, f"{count}; nproc", [cpus, CPUS], "--wide")


def peak_mib_at_home(pid):
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10


@in_big_cluster
def case_wide_begins_the_added_workers_of_a_pool_on_the_node(ctx, script):
    shutil.copy(TESTS / "programs/idle_pool.py", ctx.stage.work)
    workers = OWN + 6
    for method in "fork", "spawn", "forkserver":
        job = script.start("run", "--wide", "/usr/bin/python3", "idle_pool.py", method, workers)
        pids = [int(script.says(job, r"\d+$")) for _ in range(workers)]
        peaks = [peak_mib_at_home(pid) for pid in pids]
        # The others come home for a moment, to open the pool's semaphores.
        ctx.expect(method != "fork" or sum(peak > 40 for peak in peaks) <= OWN, f"they have had {peaks} MiB at home")
        wait_until(ctx, lambda: sum(script.row_of(pid)["place"] == "home" for pid in pids) <= OWN,
                   f"after a {method} too many workers are at home")
        script.ends(job, 0, given=b"")


@in_big_cluster
def case_wide_keeps_short_forks_beside_a_pool_at_home(ctx, script):
    prints(script, f"/usr/bin/python3 -c '{SHORT_FORKS}'", [], "--wide")
    moves = ctx.stage.nodes["alpha"].log().count("it has just started")
    ctx.expect(moves < 10, f"{moves} of 50 short forks have been placed")


@in_big_cluster
def case_a_placed_fork_begins_at_home_if_its_node_does_not_answer(ctx, script):
    job = script.start("run", "--wide", "/usr/bin/python3", "-c", TWO_POOLS)
    script.says(job, "linked")
    daemon = ctx.stage.nodes["beta"].pid
    sessions = list(processes.descendants(daemon))
    signal_all(sessions, signal.SIGSTOP)
    try:
        job.stdin.write(b"\n")
        job.stdin.flush()
        script.says(job, "done")
    finally:
        signal_all(sessions, signal.SIGCONT)
    script.ends(job, 0, given=b"")
    ctx.expect("it has just started" in ctx.stage.nodes["alpha"].log(), "no fork has been placed")


@in_big_cluster
def case_wide_takes_no_lock_of_the_dynamic_loader(ctx, script):
    prints(script, f"/usr/bin/python3 -c '{COUNTS_WHILE_LOADER_IS_LOCKED}'", [CPUS, CPUS], "--wide")


@in_big_cluster
def case_wide_keeps_the_threads_of_joblibs_workers_at_their_size(ctx, script):
    ctx.stage.timeout_s = max(ctx.stage.timeout_s, 120)  # One command takes some 8 s of CPU time.
    program = ('import joblib, os; print(*joblib.Parallel(2)([joblib.delayed(os.getenv)("OMP_NUM_THREADS")]), '
               'joblib.effective_n_jobs(-1))')
    threads, _ = answer(script, f"/usr/bin/python3 -c '{program}'", "--home").split()
    prints(script, f"/usr/bin/python3 -c '{program}'; OMP_NUM_THREADS=7 /usr/bin/python3 -c '{program}'",
           [threads, CPUS, 7, CPUS], "--wide")


def case_wide_counts_the_nodes_that_a_job_names(ctx):
    script = Script(ctx)
    nodes = ",".join(script.node(name).address for name in ("alpha", "beta", "gamma"))
    seen = answer(script, f"until [ $(nproc) = {3 * OWN} ]; do :; done; {POOLS['python3']}", "--wide", "--on", nodes)
    ctx.expect(seen == str(3 * OWN), f"Python sees {seen} CPUs")


@in_big_cluster
def case_the_policy_makes_programs_wide(ctx, script):
    rule(ctx, "match = 'bash'", "wide = true", "[[program]]", "match = 'getconf'", "wide = false")
    seen = answer(script, f"nproc; bash -c 'nproc; {POOLS['getconf']}'").split()
    ctx.expect(seen == [str(OWN), str(CPUS), str(os.cpu_count())], f"they see {seen}")
    rule(ctx, "wide = true", f"deny-paths = ['{ctx.stage.environment()['XDG_CACHE_HOME']}']")
    prints(script, "nproc; echo $OMXSUP_CPUS", [CPUS, CPUS])
    rule(ctx, "match = 'bash'", "wide = false")
    prints(script, "bash -c 'nproc; echo $OMXSUP_CPUS'", [OWN], "--wide")


@in_big_cluster
def case_a_rule_changes_the_list_of_pools(ctx, script):
    rule(ctx, "match = ['pins_*', 'perl']", "sizes-pool = true", "[[program]]", "match = 'nproc'", "sizes-pool = false")
    # Perl asks from one of its libraries.
    command = (f"{ctx.guest('pins_to_each_cpu')}; nproc; "
               f"perl -MPOSIX -e 'print sysconf({os.sysconf_names['SC_NPROCESSORS_ONLN']})'")
    prints(script, command, [CPUS, OWN, CPUS], "--wide")
    prints(script, command, [os.cpu_count(), OWN, os.cpu_count()])


@in_big_cluster
def case_wide_lets_workers_pin_themselves(ctx, script):
    prints(script, f"{ctx.guest('pins_to_each_cpu')} $(nproc)", [os.cpu_count()], "--wide")
    last = f"taskset -c {CPUS - 1}"
    prints(script, f"{last} {last} nproc; taskset -c 1023 true 2>/dev/null; echo $?",
           [1 if OWN > 1 else 2, 1], "--wide")
    source = r'int main() { _Pragma("omp parallel num_threads(2)") __builtin_puts("pinned"); }'
    subprocess.run(["cc", "-fopenmp", "-xc", "-", "-o", f"{ctx.stage.work}/omp"], input=source, text=True, check=True)
    prints(script, f"GOMP_CPU_AFFINITY={CPUS - 1} ./omp", ["pinned"] * 2, "--wide")


@in_big_cluster
def case_a_wide_shell_may_pin_after_it_was_sent_to_one_node(ctx, script):
    job = script.start("run", "--wide", "sh", "-c", "n=$(nproc); echo $n; read line; taskset -c $((n - 1)) echo pinned")
    script.says(job, str(CPUS))
    script.call("migrate", job.pid, "beta")
    script.ends(job, 0, r"\Apinned\n\Z", r"\A\Z", given=b"\n")


@in_big_cluster
def case_wide_passes_on_an_exception_that_interrupts_an_adapter(ctx, script):
    # The audit hook stands in for a signal handler, which raises at a random moment.
    program = """import os, sys
def interrupt(event, arguments):
    if event == "compile" and b"omxsup.wide" in arguments[0]: raise TimeoutError
sys.addaudithook(interrupt)
try:
    exec("os.cpu_count(); [0 for _ in range(999)]", {"__name__": "dask.system", "os": os})
except TimeoutError: print("raised")"""
    prints(script, f"/usr/bin/python3 -c '{program}'", ["raised"], "--wide")


def build_pinning_program(path, *compiler):
    subprocess.run([*compiler, "-pthread", TESTS / "guests/pins_to_each_cpu.c", "-o", path], check=True)


@in_big_cluster
def case_wide_lets_static_and_musl_programs_pin_themselves(ctx, script):
    for compiler in ["cc", "-static"], ["cc", "-static-pie"], [*MUSL, "-static"], MUSL:
        build_pinning_program(f"{ctx.stage.work}/pins", *compiler)
        native = answer(script, "./pins", "--home")
        prints(script, "./pins $(nproc); ./pins 1024 || echo refused", [native, "refused"], "--wide")
        prints(script, f"until [ $(nproc) -gt {OWN} ]; do :; done; ./pins $(nproc)", [native],
               "--wide", "--on", "alpha,beta")
    prints(script, "cp pins nproc; ./nproc", [CPUS], "--wide")
    shows = f"taskset {1 << 63:x} grep Cpus_allowed_list /proc/self/status"
    prints(script, f"busybox {shows}", answer(script, shows, "--wide").split(), "--wide")


def case_wide_lets_a_served_static_program_pin_itself(ctx):
    with ServedHome(ctx) as home, big_cluster(ctx, script=home.script):
        build_pinning_program(home.disk / "pins", "cc", "-static")
        prints(home.script, f"{home.path}/pins $(nproc);" * 2, [os.cpu_count()] * 2, "--wide")


def case_wide_gives_dask_more_workers_of_the_native_size(ctx):
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    resource.setrlimit(resource.RLIMIT_NOFILE, (8192, 8192))
    shutil.copy(TESTS / "programs/dask_sizes.py", ctx.stage.work)
    with big_cluster(ctx) as script:
        native, wide = (json.loads(script.call("run", option, "/usr/bin/python3", "dask_sizes.py")[0])
                        for option in ("--home", "--wide"))
    wanted = native | {"grow": [[CPUS * workers, *size] for workers, *size in native["grow"]]}
    ctx.expect(wide == wanted, f"{wide}, not {wanted}")


@in_big_cluster
def case_wide_gives_psutil_figures_for_each_cpu(ctx, script):
    counts = "print(len(cpu_percent(percpu=True)), len(cpu_times(percpu=True)), cpu_count(), boot_time() > 0)"
    prints(script, f"/usr/bin/python3 -c 'from psutil import *; {counts}'", [CPUS] * 3 + [True], "--wide")
    prints(script, "/usr/bin/python3 -c 'import psutil; print(len(psutil.cpu_freq(True)))'", [CPUS], "--wide")
    as_dask = '__name__ = "dask.dataframe.io.csv"; import psutil; print(psutil.cpu_count())'
    prints(script, f"/usr/bin/python3 -c '{as_dask}'", [os.cpu_count()], "--wide")


def case_wide_reaches_into_containers(ctx):
    script = Script(ctx)
    nodes = ",".join(script.node(name).address for name in ("alpha", "beta"))
    if ctx.start(["unshare", "-rm", "true"]).wait():
        ctx.skip("this user may not make namespaces")

    def inside(hidden, command):
        mounts = "".join(f"mount -t tmpfs -o ro none {path} && " for path in ("$XDG_CACHE_HOME", *hidden))
        return f"until [ $(nproc) = {2 * OWN} ]; do :; done; unshare -rm sh -c {shlex.quote(mounts + command)}"

    traces = """/usr/bin/python3 -c 'import os; print(*os.listdir("/proc/self/fd"), os.getenv("LD_PRELOAD"))'"""
    prints(script, inside([], f"nproc; {POOLS['cat']}; taskset -c {2 * OWN - 1} {traces}"),
           [2 * OWN, 2 * OWN, 0, 1, 2, 3, None], "--wide", "--on", nodes)
    # There is no way to the library, and the dynamic loader must not complain of that.
    prints(script, inside(["/proc"], "nproc"), [OWN], "--wide", "--on", nodes)


def case_wide_without_a_cluster_sets_its_variable(ctx):
    prints(Script(ctx), "echo $OMXSUP_CPUS", [OWN], "--wide")


@in_big_cluster
def case_wide_is_not_forgotten(ctx, script):
    omxsup = ctx.stage.omxsup
    prints(script, f"{omxsup} run nproc; {omxsup} run --home printenv OMXSUP_CPUS; env -i nproc; env -i env",
           [CPUS, OWN, CPUS], "--wide")
    prints(script, f"for to in home balance; do {omxsup} migrate $$ $to >/dev/null; done; nproc", [CPUS], "--wide")
    prints(script, "cp /usr/bin/nproc many-tools; ln -s many-tools nproc; ./nproc", [CPUS], "--wide")


def case_work_that_escapes_the_job_is_named_once(ctx):
    script = Script(ctx)
    nodes = ",".join(script.node(name).address for name in ("alpha", "beta"))

    def says(command, line):
        script.call("run", "--wide", "--on", nodes, "sh", "-ec", command, err=rf"\A{line}\Z")

    says("cp /bin/true docker; ./docker ps", "")
    says("for i in 1 2 3 4; do ./docker run image & done; wait", r"omxsup: Docker.*apptainer.*\n")
    prints(script, "./docker run image", [], "--on", nodes)
    tmux = "env TMUX_TMPDIR=$PWD SHELL=/bin/sh tmux -f /dev/null -L"
    answer(script, f"{tmux} old new -d cat", "--home")
    try:
        says(f"{tmux} old ls; {tmux} own new -d cat; {tmux} own new -d cat; {tmux} own kill-server", "")
        says(f"{tmux} old new -d cat; {tmux} old new -d cat", r"omxsup: this tmux server .*tmux -L.*\n")
    finally:
        answer(script, f"{tmux} old kill-server", "--home")

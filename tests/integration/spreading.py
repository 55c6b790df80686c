"""Jobs of many short tasks, which are placed when they begin. Load is what they test, so they run alone."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

from balancing import burn, two_hosts
from context import read_line
from harness import isolation, processes
from harness.cluster import Cluster, await_value
from ushering import tight_home

PLACED = r"moved process \d+ \(([^)]+)\).* to (\S+): it has just started"
LONG_S = 1500


def links_to(daemon):
    return len(re.findall(r"job \d+ of .* begins", daemon.log()))


def output_of(ctx, job):
    out, err = job.communicate(b"", timeout=LONG_S)
    ctx.expect((job.returncode, err) == (0, b""), f"{job.args[-1]} has ended with {job.returncode}: {err[-500:]!r}")
    return out


def case_a_make_of_a_hundred_files_opens_one_link(ctx):
    work = pathlib.Path(ctx.stage.work)
    units = ctx.sample(range(100))
    for n in units:
        functions = (f"int f{n}_{k}(int x) {{ for (int i = 0; i < x; i++) x ^= i * {k} % 7; return x; }}\n"
                     for k in range(30))
        (work / f"unit{n}.c").write_text("".join(functions))
    (work / "Makefile").write_text("CFLAGS = -O2\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n")
    with two_hosts(ctx) as hosts:
        output_of(ctx, hosts.run("make -s -j4"))
        placed = re.findall(PLACED, hosts.home.log())
        ctx.expect(len(placed) >= len(units) // 10 and links_to(hosts.node) == 1,
                   f"{hosts.home.log()}\n{hosts.node.log()}")
    built = {path.name: path.read_bytes() for path in work.glob("*.o")}
    subprocess.run(["make", "-s", "-B", "-j2"], cwd=work, env=ctx.stage.environment(), check=True)
    ctx.expect(built == {path.name: path.read_bytes() for path in work.glob("*.o")}, "the objects differ")


def case_short_commands_stay_at_home(ctx):
    status = "git init -q repo; cd repo; touch $(seq 300); git add .; for i in $(seq 100); do git status; done"
    # Linking takes nearly as much CPU time as a task needs to be placed. Parsing takes a fifth of that.
    check = "echo 'int main() { return 0; }' >test$1.c; for i in $(seq 40); do cc -fsyntax-only test$1.c; done"
    with two_hosts(ctx) as hosts:
        output_of(ctx, hosts.run(f"check() {{ {check}; }}; check 1 & check 2 & ({status}) >/dev/null; wait"))
        ctx.expect(links_to(hosts.node) == 0, f"something has left:\n{hosts.home.log()}")


def case_configure_stays_at_home(ctx):
    if not shutil.which("autoconf"):
        ctx.skip("autoconf is not installed")
    headers = " ".join(f"{name}.h" for name in "fcntl limits locale math netdb poll pwd signal time wchar".split())
    pathlib.Path(ctx.stage.work, "configure.ac").write_text(
        f"AC_INIT([a], [1])\nAC_PROG_CC\nAC_CHECK_HEADERS([{headers}])\nAC_FUNC_FORK\nAC_FUNC_MKTIME\n"
        "AC_CHECK_FUNCS([dup2 getcwd memset select socket strdup strtol uname])\nAC_OUTPUT\n")
    with two_hosts(ctx) as hosts:
        output_of(ctx, hosts.cluster.start("autoconf"))
        output_of(ctx, hosts.run("./configure && ./configure"))
        ctx.expect(links_to(hosts.node) == 0, f"something has left:\n{hosts.home.log()}")


def case_forks_are_placed_and_share_their_siblings_pages(ctx):
    mib, tasks = 48, 24
    program = f"""
import hashlib, multiprocessing, os, time
ballast = os.urandom({mib} << 20)
def task(n):
    while time.process_time() < 0.4:
        sum(range(100_000))
    return hashlib.sha1(ballast).digest()
with multiprocessing.get_context("fork").Pool(4, maxtasksperchild=1) as pool:
    print(pool.map(task, range({tasks}), 1).count(hashlib.sha1(ballast).digest()))"""
    with two_hosts(ctx) as hosts:
        job = hosts.cluster.start(ctx.stage.omxsup, "run", "--stats=stats", "/usr/bin/python3", "-c", program)
        ctx.expect(output_of(ctx, job) == b"%d\n" % tasks, "a child had other memory than its parent")
        arrivals = hosts.node.log().count(" arrives")
        ctx.expect(arrivals >= 5 and re.search(PLACED, hosts.home.log()), hosts.home.log())
    stats = pathlib.Path(ctx.stage.work, "stats").read_text()
    sent_mib = sum(map(int, re.findall(r'"link": \{"bytes_to_node": (\d+)', stats))) >> 20
    ctx.expect(0 < sent_mib < 2 * mib + 8 * arrivals, f"{sent_mib} MiB were sent for {arrivals} children of {mib} MiB")


def case_a_pipeline_uses_both_hosts(ctx):
    stage = "perl -ne '$x = 0; $x += $_ for 1..200; print'"
    pipeline = f"seq 400000 | {' | '.join([stage] * 4)} | cmp - <(seq 400000)"
    with two_hosts(ctx) as hosts:
        output_of(ctx, hosts.run(pipeline))
        ctx.expect(" arrives" in hosts.node.log(), f"nothing has moved:\n{hosts.home.log()}")


def case_no_task_is_lost_when_its_job_is_disturbed(ctx):
    task = burn(0.08) + "print qq(@ARGV\\n)"
    numbers = "n=0; until [ -e stop ]; do for i in 1 2 3 4 5 6 7 8; do echo $((++n)); done; read -u 3; done"
    with two_hosts(ctx) as hosts:
        job = hosts.cluster.start(ctx.stage.omxsup, "run", "--wide", "--summary", "bash", "-c",
                                  f"exec 3<&0; ({numbers}) | xargs -P6 -n1 perl -e '{task}'")
        printed = []

        def run_round(disturb=lambda: None):
            """The job runs eight tasks, and is disturbed after the first."""
            for index in range(8):
                printed.append(int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)))
                if index == 0:
                    disturb()
            os.write(job.stdin.fileno(), b"\n")

        def stop_and_continue():
            for number in [signal.SIGSTOP, signal.SIGCONT] * 10:
                os.killpg(os.getpgid(job.pid), number)
                hosts.cluster.omxsup("ps")

        def cut_link():
            hosts.there.cut(True)
            hosts.cluster.omxsup("ps")
            hosts.there.cut(False)

        def restart_node():
            hosts.node.stop()
            hosts.node = hosts.there.daemon()

        def restart_home():
            hosts.home.stop(signal.SIGKILL)
            hosts.start_home_daemon()

        def end_leader():
            os.kill(processes.tracer_of(job.pid), signal.SIGTERM)

        for disturb in stop_and_continue, cut_link, restart_node, restart_home, stop_and_continue, end_leader:
            before = len(re.findall(PLACED, hosts.home.log()))
            await_value(lambda: run_round() or len(re.findall(PLACED, hosts.home.log())), (before + 3).__le__,
                        f"tasks to be placed before {disturb.__name__}", 60)
            run_round(disturb)
        pathlib.Path(ctx.stage.work, "stop").touch()
        out, err = job.communicate(b"", timeout=ctx.stage.timeout_s)
        printed += map(int, out.split())
        is_whole = sorted(printed) == list(range(1, len(printed) + 1)) and len(printed) % 8 == 0
        ctx.expect(job.returncode == 0 and is_whole, f"status {job.returncode}, {sorted(printed)}, {err!r}")


def case_a_burst_of_starts_does_not_exhaust_home(ctx):
    """Natively these would need 10 GiB at once."""
    task = "$size = 20 << 20; $memory = q(x) x $size;" + burn(0.06) + "print qq(@ARGV\\n)"
    with tight_home(ctx, 700, there=()) as site:
        script = f"for i in $(seq 500); do perl -e '{task}' $i & done; wait"
        out = output_of(ctx, site.cluster.start(ctx.stage.omxsup, "run", "--wide", "bash", "-c", script))
        ctx.expect(sorted(map(int, out.split())) == list(range(1, 501)), f"{len(out.split())} tasks have finished")


def size_of_supervisors(job):
    """Their number, and the means of their private memory in KiB and of their descriptors."""
    leader = processes.tracer_of(job.pid)
    supervisors = [leader, *processes.descendants(leader)]
    status = "".join(pathlib.Path(f"/proc/{pid}/status").read_text() for pid in supervisors)
    kib = sum(map(int, re.findall(r"RssAnon:\s+(\d+)", status)))
    descriptors = sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in supervisors)
    return len(supervisors), kib / len(supervisors), descriptors / len(supervisors)


def case_ten_thousand_tasks_run_over_sixteen_daemons(ctx):
    cpus = sorted(os.sched_getaffinity(0))
    if not isolation.is_private() or len(cpus) < 2:
        ctx.skip("hosts need root and two CPUs")
    task = burn(0.06) + "print $ARGV[0] ** 2, qq(\\n)"
    batch = f"seq $first $((first + 1999)) | xargs -P 32 -n 1 perl -e '{task}' >>squares"
    script = f"for first in $(seq 1 2000 10000); do {batch}; echo done; read line; done"
    with Cluster(ctx.stage, home_cpu=cpus[0]) as cluster:
        home = cluster.daemon("--name=here")
        nodes = [cluster.host(f"n{n}", cpus[1 + n % (len(cpus) - 1)]).daemon() for n in range(16)]
        await_value(lambda: len(cluster.usable_nodes()), (17).__eq__, "all nodes")
        job = cluster.start(ctx.stage.omxsup, "run", "--wide", "bash", "-c", script)
        sizes = []
        for _ in range(5):
            ctx.expect(read_line(job.stdout.fileno(), LONG_S) == b"done\n", "a batch has not ended")
            daemon_kib = int(re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{home.pid}/status").read_text())[1])
            sizes.append((*size_of_supervisors(job), daemon_kib))
            os.write(job.stdin.fileno(), b"\n")
        output_of(ctx, job)
        placed = [node for _, node in re.findall(PLACED, home.log())]
        print(json.dumps({"placed": len(placed), "nodes": len(set(placed)), "links": sum(map(links_to, nodes)),
                          "supervisors, KiB, descriptors, daemon's KiB": sizes}))
    squares = pathlib.Path(ctx.stage.work, "squares").read_text().split()
    ctx.expect(sorted(map(int, squares)) == [n * n for n in range(1, 10_001)], "the output is wrong")
    ctx.expect(len(placed) >= 1000 and len(set(placed)) > 1, f"only {len(placed)} were placed, on {set(placed)}")
    ctx.expect(max(size[0] for size in sizes) <= 17, f"there are more supervisors than nodes: {sizes}")
    grows = any(last > 1.5 * max(first, second) for first, second, *_, last in list(zip(*sizes))[1:])
    ctx.expect(not grows, f"home grows with the number of tasks: {sizes}")

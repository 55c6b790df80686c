"""Several users who want the same machine."""
import contextlib
import os
import pathlib
import subprocess
import types

from context import read_line
from harness import processes
from harness.cgroups import cgroups
from harness.cluster import await_value
from harness.machine import Machine
from secure_links import hosts
from system_service import FIRST, ROOT, SECOND

# It has its user's number as its name, and computes from the first line of its input to the end of that.
SPIN = """
import ctypes, os, threading
ctypes.CDLL(None).prctl(15, b"%d" % os.getuid())
print(flush=True)
os.read(0, 1)
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
while True: pass
"""


@contextlib.contextmanager
def spinning(ctx, machine, users, *run):
    jobs = [machine.start(user, *run, "python3", "-c", SPIN) for user in users]
    for job in jobs:
        if read_line(job.stdout.fileno(), ctx.stage.timeout_s) != b"\n":
            raise RuntimeError(f"a job has not started: {job.communicate()}")
    for job in jobs:
        os.write(job.stdin.fileno(), b"\n")
    yield
    for job in jobs:
        said = job.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect(job.returncode == 0, f"a job has ended with {job.returncode} {said}")


def guests_files(user, name):
    pids = [pid for pid in processes.descendants()
            if processes.name_of(pid) == str(user) and processes.name_of(processes.parent_of(pid)) == "omxsup-worker"]
    return [pathlib.Path(f"/proc/{pid}/{name}") for pid in pids]


def second_users_part():
    """Of the next second of CPU time that the guests get."""
    files = [guests_files(user, "stat") for user in (FIRST, SECOND)]

    def ticks():
        return [sum(int(field) for file in own for field in file.read_text().split()[13:15]) for own in files]
    before = ticks()
    after = await_value(ticks, lambda now: sum(now) - sum(before) >= os.sysconf("SC_CLK_TCK"), "guests that compute")
    return (after[1] - before[1]) / (sum(after) - sum(before))


def await_halves():
    await_value(second_users_part, lambda part: 0.4 < part < 0.6, "equal shares")


@contextlib.contextmanager
def shared_cpu(ctx, *options, delegated=False):
    """Two machines with system services. The second has one CPU."""
    cpus = os.sched_getaffinity(0)
    with contextlib.ExitStack() as stack, hosts(ctx) as cluster:
        here, there = Machine(cluster, "here", min(cpus)), Machine(cluster, "there", max(cpus))
        here.omxsup(ROOT, "cluster", "init", "--system")
        keys = os.stat(here.path("/etc/omxsup/keys"))
        account = types.SimpleNamespace(uid=keys.st_uid, gid=keys.st_gid)
        enter = stack.enter_context(cgroups(ctx, owner=account)).enter if delegated else None
        token = here.omxsup(ROOT, "cluster", "token", "--system")
        words = there.words(ROOT, "omxsup", "node", "--system", "--join", here.address, "--token", token, *options)
        node = processes.Child(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, preexec_fn=enter)
        ctx.expect(b"listening" in read_line(node.stdout.fileno(), ctx.stage.timeout_s), "the node has not started")
        yield here, there, ["omxsup", "run", "--on", there.address]
        there.omxsup(ROOT, "cluster", "leave", "--system")
        log = node.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect((b"guests run in cgroups" in log) == delegated, log)


def case_two_users_get_half_of_a_node_each_by_cgroups(ctx):
    with shared_cpu(ctx, delegated=True) as (here, _, run):
        with spinning(ctx, here, [FIRST, FIRST, SECOND, FIRST, FIRST], *run):
            await_halves()


def shares_by_autogroups(ctx, nice):
    switch = pathlib.Path("/proc/sys/kernel/sched_autogroup_enabled")
    if not switch.exists() or switch.read_text() != "1\n" or not is_in_root_cpu_cgroup():
        ctx.skip("autogroups have no effect here")
    with shared_cpu(ctx, f"--guest-nice={nice}") as (here, there, run):
        def await_usual_weight(user):
            await_value(lambda: {int(file.read_text().split()[-1]) for file in guests_files(user, "autogroup")},
                        {nice}.__eq__, "the usual weight")
        with spinning(ctx, here, [FIRST] * 4, *run):
            with spinning(ctx, here, [SECOND], *run):
                await_halves()
                with spinning(ctx, there, [ROOT]):
                    await_usual_weight(SECOND)
            await_usual_weight(FIRST)


def is_in_root_cpu_cgroup():
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "cpu" in controllers.split(","):
            return path == "/" and os.path.exists("/sys/fs/cgroup/cpu/release_agent")
    root = pathlib.Path("/sys/fs/cgroup")
    return not [*root.glob("cpu.weight"), *root.glob("*/cpu.weight")]


def case_a_user_with_more_jobs_gets_lighter_autogroups(ctx):
    shares_by_autogroups(ctx, 0)


def case_a_user_with_fewer_jobs_is_favoured_while_the_owner_is_idle(ctx):
    shares_by_autogroups(ctx, 19)


def case_another_clusters_guests_are_load_but_no_owner(ctx):
    with hosts(ctx) as cluster:
        machine = Machine(cluster, "shared", max(os.sched_getaffinity(0)))
        machine.call(ROOT, "cp", ctx.stage.omxsup, "/usr/local/bin/omxsup")
        for user in FIRST, SECOND:
            machine.call(ROOT, "install", "-d", "-o", user, f"/run/{user}")
            machine.omxsup(user, "cluster", "init")

        def await_load(load, outside):
            # Outside load is reported only once it has lasted, so a wrong one shows in later looks.
            looks = []

            def has_lasted(node):
                # The command that looks is load too.
                looks.append(node["load"] > load - 0.5 and round(node["outside_load"]) == outside)
                return looks[-20:].count(True) >= 18
            await_value(lambda: machine.json(FIRST, "nodes")[0], has_lasted, f"a load of {load}, {outside} outside")
        with spinning(ctx, machine, [SECOND] * 3, "omxsup", "run", "--on", "shared"):
            await_load(3, 0)
            with spinning(ctx, machine, [SECOND], "omxsup", "run", "--local-node"):
                await_load(4, 1)

"""Jobs that outgrow a node's limits, with a delegated cgroup and without one."""
import contextlib
import json
import os
import re
import tempfile

import holders
from context import guest_of, wait_until
from harness.cgroups import cgroups
from harness.node import Node


class LimitedNode:
    def __init__(self, ctx, options, group):
        directory = tempfile.mkdtemp(dir=ctx.stage.directory)
        ctx.user.give(directory)
        self.ctx, self.group = ctx, group
        self.node = Node(ctx.stage.omxsup, directory, ctx.user, ctx.stage.environment(), options, prepare=group.enter)
        self.run = [ctx.stage.omxsup, "run", "--on=" + self.node.address]

    def holder(self, *options, **how):
        return holders.Holder(self.ctx, self.ctx.start([*self.run, *options, "--", *holders.command(self.ctx)], **how))

    def expect_place(self, holder, place):
        rows = json.loads(self.ctx.run_beside([self.ctx.stage.omxsup, "ps", "--json"])[1])
        found = [row["place"] for row in rows if row["pid"] == holder.pid]
        self.ctx.expect(found == [place], f"it is at {found}, not at {place}:\n{self.node.log()}")

    def expect_in_log(self, pattern):
        self.ctx.expect(re.search(pattern, self.node.log()), f"the log lacks {pattern}:\n{self.node.log()}")


@contextlib.contextmanager
def limited_node(ctx, *options, delegated=False, **around):
    with cgroups(ctx, owner=ctx.user if delegated else None, **around) as group:
        limited = LimitedNode(ctx, [*options, *([] if delegated else ["--without=cgroups"])], group)
        try:
            yield limited
            ctx.expect(group.oom_kills() == 0, f"the kernel has killed a process:\n{limited.node.log()}")
        finally:
            ctx.complaints += limited.node.stop()
        left = [path for each in group.paths.values() for path in each.glob("omxsup-guests-*")]
        ctx.expect(not left, f"the node has left its cgroups: {left}")


def spares_the_second_job(ctx, limited, limit):
    bystander = limited.holder().do("grow 150")
    hog = limited.holder().do("grow 600 400")
    limited.expect_place(hog, "home")
    limited.expect_in_log(rf"process {hog.pid} of user {ctx.user.uid}@\S+ has \d+ MiB and is asked to leave: .*{limit}")
    hog.expect_whole(600)
    for verb in "fork", "spawn", "threads":
        bomb = limited.holder().do(f"{verb} 310")
        limited.expect_place(bomb, "home")
        limited.expect_in_log(rf"process {bomb.pid} of \S+ \S+ leaves: clone.*limit of processes")
        bomb.expect_whole(0)
    ctx.expect(ctx.run_beside([*limited.run, "echo", "new"]) == (0, b"new\n", b""), "the node takes no new job")
    limited.expect_place(bystander.do("fork 5"), "testnode")
    bystander.expect_whole(150)


def case_a_hog_and_a_fork_bomb_in_delegated_cgroups(ctx):
    with limited_node(ctx, "--max-memory=400M", "--max-processes=40", delegated=True) as limited:
        limited.expect_in_log(r"guests run in cgroups \(.*memory, pids\)")
        spares_the_second_job(ctx, limited, "--max-memory")


def case_a_hog_and_a_fork_bomb_without_cgroups(ctx):
    with limited_node(ctx, "--job-memory=256M", "--job-processes=30") as limited:
        limited.expect_in_log("kept by sampling alone")
        spares_the_second_job(ctx, limited, "--job-memory")


def case_a_hog_and_a_fork_bomb_in_a_cgroup_around_the_node(ctx):
    with limited_node(ctx, memory_mib=512, tasks=300) as limited:
        spares_the_second_job(ctx, limited, "running out of memory")


def case_programs_started_from_home_beyond_the_limit_of_processes_run(ctx):
    with limited_node(ctx, "--job-processes=4", delegated=True) as limited:
        limited.holder().do("home").do("spawn 50").expect_whole(0)
        limited.expect_in_log("leaves: the node's limit of processes")


def case_a_node_refuses_a_process_that_does_not_fit(ctx):
    with limited_node(ctx, "--max-memory=128M") as limited:
        holder = holders.Holder(ctx, ctx.start(holders.command(ctx))).do("grow 400")
        status, _, err = ctx.run_beside([ctx.stage.omxsup, "migrate", str(holder.pid), limited.node.address])
        ctx.expect(status == 125 and b"--max-memory" in err, f"{status} {err}")
        holder.expect_whole(400)


def case_forked_memory_counts_once(ctx):
    with limited_node(ctx, "--job-memory=200M") as limited:
        holder = limited.holder().do("grow 100")
        for _ in range(5):
            holder.do("fork 20")
        limited.expect_place(holder, "testnode")
        holder.expect_whole(100)


def case_a_guest_with_no_place_is_ended_with_the_reason(ctx):
    with limited_node(ctx, "--job-memory=160M", "--patience=2") as limited, cgroups(ctx, memory_mib=64) as home:
        holder = limited.holder(preexec_fn=lambda: (home.enter(), ctx.user.become()))
        holder.begin("grow 300 400")
        status, _, err = holder.end()
        ctx.expect(status == 125 and b"--job-memory, and no other machine has taken it" in err, f"{status} {err}")
        limited.expect_in_log(rf"process {holder.pid} .* is ended")


def case_guests_yield_cpu_and_memory_to_the_owner(ctx):
    def read(pid, name):
        with open(f"/proc/{pid}/{name}") as file:
            return file.read().strip()

    environment = {name: value for name, value in ctx.stage.environment().items() if name != "OMXSUP_GUEST_NICE"}
    node = ctx.stage.nodes["polite"] = Node(ctx.stage.omxsup, ctx.stage.directory, ctx.user, environment)
    script = "nice; cat /proc/$$/oom_score_adj; read x"
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, "--", "sh", "-c", script])
    said = [holders.read_line(process.stdout.fileno(), 100).decode().strip() for _ in range(2)]
    own = str(os.nice(0)), read("self", "oom_score_adj")
    ctx.expect(tuple(said) == own, f"the program sees {said}, natively {own}")
    guest = guest_of(process.pid)
    worker = int(read(guest, "stat").rpartition(")")[2].split()[1])
    for pid, wanted in (guest, ("19", "900")), (worker, own), (node.pid, own):
        found = str(os.getpriority(os.PRIO_PROCESS, pid)), read(pid, "oom_score_adj")
        ctx.expect(found == wanted, f"{read(pid, 'comm')} has {found}, not {wanted}")
    if os.path.exists(f"/proc/{guest}/autogroup"):
        wait_until(ctx, lambda: read(guest, "autogroup").endswith("nice 19"), "the guest's autogroup is not lowered")
        ctx.expect(read(worker, "autogroup").endswith("nice 0"), "the worker's autogroup is lowered")
    ctx.end(process, b"\n")


def case_limits_that_make_no_sense(ctx):
    for option, words in (("--max-memory=512", b"4G"), ("--job-memory=lots", b"not a size"),
                          ("--job-processes=0", b"range")):
        err = ctx.expect_failure([ctx.stage.omxsup, "node", option], 125)
        ctx.expect(words in err, f"{option}: {err}")

"""Balanced jobs on a home whose cgroup has too little memory for them."""
import contextlib
import os
import pathlib
import signal
import subprocess

import holders
from harness import isolation
from harness.cgroups import cgroups
from harness.cluster import Cluster, await_value


class TightHome:
    def __init__(self, ctx, cluster, nodes):
        self.ctx, self.cluster = ctx, cluster
        self.home = cluster.daemon("--name=here")
        self.nodes = {name: cluster.host(name).daemon(*options) for name, options in nodes.items()}
        await_value(cluster.usable_nodes, sorted(["here", *nodes]).__eq__, "all nodes")

    def holder(self, *options):
        words = [self.ctx.stage.omxsup, "run", *options, "--", *holders.command(self.ctx)]
        return holders.Holder(self.ctx, self.cluster.start(*words))

    def await_place(self, holder, places):
        return await_value(lambda: self.cluster.places([holder.pid])[0], places.__contains__, f"a move to {places}")

    def send(self, holder, node):
        """It is balanced there, and stays since it sleeps."""
        self.cluster.omxsup("migrate", holder.do("grow 0").pid, node)
        self.cluster.omxsup("migrate", holder.pid, "balance")
        return holder


@contextlib.contextmanager
def tight_home(ctx, mib, **nodes):
    if not isolation.is_private():
        ctx.skip("hosts need root")
    with cgroups(ctx, memory_mib=mib) as group, Cluster(ctx.stage, home_cgroups=group) as cluster:
        yield TightHome(ctx, cluster, nodes)


def four_growing(ctx, arguments=""):
    """Each grows by 20 MiB a second to 300 MiB, and keeps that until all have."""
    program = " ".join(holders.command(ctx))
    grow = f"(echo grow 300 20; read line <&3) | {program} {arguments}; echo status $?"
    return ["bash", "-c", f"exec 3<&0; for i in 1 2 3 4; do ({grow}) & done; wait"]


def lines_of(ctx, job):
    first = [holders.read_line(job.stdout.fileno(), 60) for _ in range(4)]
    return sorted(first + job.communicate(b"", timeout=ctx.stage.timeout_s)[0].splitlines(keepends=True))


def ushers_four(ctx, arguments, last_line):
    with tight_home(ctx, 700, there=()) as site:
        lines = lines_of(ctx, site.cluster.start(ctx.stage.omxsup, "run", "--", *four_growing(ctx, arguments)))
        log = site.home.log()
        ctx.expect(lines == sorted([b"grow\n", last_line, b"status 0\n"] * 4), f"{lines}\n{log}")
        # How many more leave depends on how long the moves take. The simulator bounds that.
        ctx.expect(log.count("from home to there: memory was running short") >= 2, log)
        ctx.expect("from there to home" not in log, log)
        print(log)


def case_a_job_uses_more_memory_than_its_home_has(ctx):
    ushers_four(ctx, "", holders.last_line(300))


def case_numpy_uses_more_memory_than_its_home_has(ctx):
    native = subprocess.run([*holders.command(ctx), "numpy"], input=b"grow 300\n", capture_output=True)
    if native.returncode != 0:
        ctx.skip("numpy is not installed")
    with tight_home(ctx, 700) as site:
        job = site.cluster.start(*four_growing(ctx, "numpy"))
        await_value(site.cluster.home_cgroups.oom_kills, bool, "the kernel to kill one")
        ctx.expect(b"status 137\n" in job.communicate(b"")[0], "natively none was killed")
    ushers_four(ctx, "numpy", native.stdout.splitlines(keepends=True)[-1])


def case_without_room_nothing_moves_and_why_says_so(ctx):
    with tight_home(ctx, 200, small=["--max-memory=128M"]) as site:
        holder = site.holder().do("grow 150 200")
        await_value(lambda: site.cluster.omxsup("why", holder.pid),
                    lambda said: "no other machine has room" in said, "why")
        ctx.expect(site.cluster.moves([holder.pid]) == 0, site.home.log())
        holder.expect_whole(150)


def case_a_node_that_stops_passes_on_what_does_not_fit_at_home(ctx):
    with tight_home(ctx, 200, first=(), second=()) as site:
        big, small = site.send(site.holder(), "first").do("grow 250"), site.send(site.holder(), "first")
        await_value(lambda: site.cluster.json("why", big.pid)["memory_bytes"], (250 << 20).__lt__, "its size")
        ctx.expect(site.nodes["first"].stop(signal.SIGTERM) == 0, site.nodes["first"].log())
        site.await_place(big, ["second"])
        site.await_place(small, ["home"])
        big.expect_whole(250)
        small.expect_whole(0)


def case_a_guest_that_does_not_fit_at_home_starts_programs_while_its_node_stops(ctx):
    """The child of `system` runs in its parent's memory at first."""
    caller = """import os, sys
print(flush=True)
input()
memory = bytearray(b"x") * (250 << 20)
print(flush=True)
statuses = set()
while not os.path.exists("stop"):
    statuses.add(os.system("echo"))
print(statuses, file=sys.stderr)"""
    with tight_home(ctx, 200, there=()) as site:
        job = site.cluster.start(ctx.stage.omxsup, "run", "--", "/usr/bin/python3", "-Sc", caller)
        holders.read_line(job.stdout.fileno())
        site.cluster.omxsup("migrate", job.pid, "there")
        os.write(job.stdin.fileno(), b"\n")
        holders.read_line(job.stdout.fileno())
        os.kill(site.nodes["there"].pid, signal.SIGTERM)
        said = b""
        while b"can't come home" not in said and (line := holders.read_line(job.stderr.fileno())):
            said += line
        pathlib.Path(ctx.stage.work, "stop").touch()
        said += job.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(job.returncode == 0 and said.endswith(b"{0}\n"), f"status {job.returncode} after {said!r}")


def case_a_guest_that_outgrows_its_node_goes_to_another(ctx):
    with tight_home(ctx, 100, first=["--job-memory=160M"], second=()) as site:
        holder = site.send(site.holder(), "first").do("grow 250")
        site.await_place(holder, ["second"])
        holder.expect_whole(250)


def case_home_makes_room_for_a_guest_that_must_come(ctx):
    with tight_home(ctx, 300, there=()) as site:
        guest, other = site.send(site.holder(), "there").do("grow 180"), site.holder().do("grow 120 200")
        guest.do("home")
        ctx.expect(site.cluster.places([guest.pid, other.pid]) == ["home", "there"], site.home.log())
        other.expect_whole(120)
        status, out, _ = guest.end()
        ctx.expect((status, out) == (0, holders.last_line(180)), f"{status} {out}")


def case_a_guest_that_must_come_home_waits_for_room(ctx):
    with tight_home(ctx, 300, there=()) as site:
        def guest(mib, *options):
            holder = site.holder("--on=10.98.0.2", *options).do(f"grow {mib}")
            holder.begin("home")
            return holder

        other = site.holder("--home").do("grow 150")
        patient, hasty, interrupted, huge = guest(160), guest(160, "--patience=1"), guest(160), guest(300)
        for holder, words in (hasty, b"it has waited 1 s for"), (huge, b"home has 300 MiB in all"):
            status, _, err = holder.end()
            ctx.expect(status == 125 and words in err and b"can't come home (arch_prctl" in err, f"{status} {err}")
        for holder in patient, interrupted:
            ctx.expect("waits for 16" in holder.next_message(), "it does not say that it waits")
        interrupted.process.terminate()
        ctx.expect(interrupted.end()[0] == -signal.SIGTERM, "SIGTERM does not end it while it waits")
        other.expect_whole(150)
        patient.await_answer("home")
        patient.expect_whole(160)

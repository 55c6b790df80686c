"""Jobs that the balancer places on two hosts with one CPU each. Load is what they test, so they run alone."""
import contextlib
import os
import re
import shutil
import signal
import time

from clocks_and_waits import compute
from context import read_line
from harness import isolation, processes
from harness.cluster import Cluster, await_value

COMPUTE = os.path.join(os.path.dirname(__file__), "..", "programs", "compute.py")
DEMO = os.path.join(os.path.dirname(__file__), "..", "..", "examples", "cluster-demo.sh")
# Longer than the time for which a process stays after a move in any case.
STILL_S = 7


def burn(seconds):
    """Perl that computes until it has used so much CPU time."""
    return ("$t = q( ) x 16; do { $x++ for 1..50_000; syscall 228, 2, $t; @t = unpack q(q2), $t } "
            f"until $t[0] + $t[1] / 1e9 >= {seconds};")


class TwoHosts:
    def __init__(self, ctx, cluster, cpu, options):
        self.ctx, self.cluster, self.there = ctx, cluster, cluster.host("there", cpu)
        self.compute = f"/usr/bin/python3 {ctx.stage.reachable(COMPUTE)}"
        self.home = cluster.daemon("--name=here")
        self.node = self.there.daemon(*options)
        self.await_nodes()

    def start_home_daemon(self, *options):
        self.home = self.cluster.daemon("--name=here", "--join", self.there.address, *options)
        self.await_nodes()

    def await_nodes(self):
        await_value(self.cluster.usable_nodes, ["here", "there"].__eq__, "both nodes")

    def await_busy_home(self):
        await_value(lambda: {node["name"]: node["load"] for node in self.cluster.json("nodes")},
                    lambda load: load["here"] >= 0.8 and load["there"] < 0.5, "load at home alone")

    def run(self, script):
        return self.cluster.start(self.ctx.stage.omxsup, "run", "--grace=2", "--", "bash", "-c", script)

    def computers(self, count, mode="", beside=""):
        """A job of so many computing processes, and their pids."""
        job = self.run(f"{beside}\nfor i in $(seq {count}); do {self.compute} $i {mode} & done; wait")
        return job, [self.pids_from(job)[0] for _ in range(count)]

    def pids_from(self, process):
        return [int(word) for word in read_line(process.stdout.fileno(), self.ctx.stage.timeout_s).split()]

    def await_away(self, pids, count, patience_s=processes.PATIENCE_S):
        """Returns those that are away, then the others."""
        def has_spread(places):
            return (places.count("there"), places.count("home")) == (count, len(pids) - count)
        try:
            places = await_value(lambda: self.cluster.places(pids), has_spread, f"{count} of {pids} away", patience_s)
        except RuntimeError as error:
            reasons = (self.cluster.start(self.ctx.stage.omxsup, "why", pid).communicate() for pid in pids[:3])
            report = (error, *(b"".join(said).decode() for said in reasons), self.cluster.omxsup("nodes"))
            raise RuntimeError("\n".join(map(str, report)) + self.home.log()[-1500:]) from None
        return [[pid for pid, at in zip(pids, places) if at == place] for place in ("there", "home")]

    def stays_still(self, pids, seconds=STILL_S):
        before = self.cluster.places(pids), self.cluster.moves(pids)
        time.sleep(seconds)  # That nothing happens is no event.
        after = self.cluster.places(pids), self.cluster.moves(pids)
        self.ctx.expect(before == after, f"places and moves went from {before} to {after}:\n{self.home.log()}")

    def await_reason(self, pid, words):
        return await_value(lambda: self.cluster.omxsup("why", pid), lambda said: words in said, f"'{words}' from why")

    def finish(self, job, pids, count):
        """Ends the processes, and compares what `count` of them print with their native output."""
        for pid in pids:
            os.kill(pid, signal.SIGUSR1)
        out, err = job.communicate(timeout=self.ctx.stage.timeout_s)
        native = self.cluster.start("bash", "-c", f"for i in $(seq {count}); do {self.compute} $i once; done")
        wanted = sorted(native.communicate()[0].splitlines())
        self.ctx.expect((job.returncode, sorted(out.splitlines())) == (0, wanted), f"{job.returncode} {out} {err}")
        return err


@contextlib.contextmanager
def two_hosts(ctx, *options):
    cpus = sorted(os.sched_getaffinity(0))
    if not isolation.is_private() or len(cpus) < 2:
        ctx.skip("two hosts need root and two CPUs")
    with Cluster(ctx.stage, home_cpu=cpus[0]) as cluster:
        yield TwoHosts(ctx, cluster, cpus[1], options)


def case_eight_processes_spread_and_stay(ctx):
    with two_hosts(ctx) as hosts:
        job, pids = hosts.computers(8)
        away, at_home = hosts.await_away(pids, 4)
        hosts.stays_still(pids)
        ctx.expect(hosts.cluster.moves(pids) == 4, f"there were more moves than four:\n{hosts.home.log()}")
        why = hosts.cluster.json("why", away[0])
        last = why["last_decision"]
        ctx.expect(why["place"] == last["node"] == "there" and last["gain_s"] >= last["cost_s"] > 0, f"{why}")
        ctx.expect([row["node"] for row in why["passed_over"]] == ["home"], f"{why}")
        await_value(lambda: [(round(node["load"]), node["guests"]) for node in hosts.cluster.json("nodes")],
                    [(4, 0), (4, 4)].__eq__, "nodes to show load and guests")
        for daemon in hosts.home, hosts.node:
            line = rf"moved process {away[0]} \(python3[.\d]*\) of user {ctx.user.uid}@here from home to there: it gets"
            ctx.expect(re.search(line, daemon.log()), f"the log lacks the move:\n{daemon.log()}")
        for pid in at_home:
            os.kill(pid, signal.SIGUSR1)
        hosts.await_away(away, 2)
        ctx.expect(hosts.finish(job, away, 8) == b"", "omxsup has written to the job's stderr")


def case_guests_yield_to_a_nodes_own_users_and_return(ctx):
    with two_hosts(ctx, "--guest-nice=19") as hosts:
        job, pids = hosts.computers(4)
        away, _ = hosts.await_away(pids, 2)
        spinner = hosts.there.spin()
        hosts.await_away(pids, 0)
        ctx.expect("yields to the node's own users" in hosts.cluster.omxsup("why", away[0]), "why does not say so")
        hosts.await_reason(away[0], "own users need its CPUs")
        hosts.there.end_spinner(spinner)
        hosts.await_away(pids, 2)
        hosts.finish(job, pids, 4)


def case_a_process_that_does_io_stays_at_home_or_returns(ctx):
    with two_hosts(ctx) as hosts:
        loop = "git init -q . && touch $(seq 300) && git add . && while [ ! -e stop ]; do git status >/dev/null; done &"
        job, pids = hosts.computers(2, beside=loop)
        (away,), (other,) = hosts.await_away(pids, 1)
        hosts.stays_still(pids, 2)
        ctx.expect(hosts.node.log().count(" arrives") == 1, f"others have left, too:\n{hosts.node.log()}")
        os.kill(away, signal.SIGUSR2)
        ctx.expect(hosts.await_away([away], 0) and hosts.await_away(pids, 1)[0] == [other], "they have not swapped")
        hosts.await_reason(away, "waits for calls to home")
        open(os.path.join(ctx.stage.work, "stop"), "w").close()
        hosts.finish(job, pids, 2)


def case_a_guest_returns_for_its_calls_and_leaves_when_it_computes(ctx):
    """Its calls first go home, and then to a pipe that its node serves."""
    program = """$SIG{USR2} = sub { $phase++ }; syswrite STDOUT, qq($$\\n);
        1 while $phase == 0; mkdir q(.) while $phase == 1;
        1 while $phase == 2; pipe R, W; syswrite(W, 1), sysread(R, $_, 1) while $phase == 3"""
    with two_hosts(ctx) as hosts:
        rival = hosts.cluster.start("sh", "-c", "while :; do :; done")
        job = hosts.run(f"perl -e '{program}'")
        (pid,) = hosts.pids_from(job)
        for away in 1, 0, 1, 0:
            hosts.await_away([pid], away)
            if not away:
                hosts.await_reason(pid, "waits for calls to home")
            os.kill(pid, signal.SIGUSR2)
        ctx.expect(job.communicate(timeout=ctx.stage.timeout_s) == (b"", b"") and job.returncode == 0, "it has failed")
        rival.kill()
        rival.wait()


def case_the_balancer_brings_a_process_back_to_a_free_home(ctx):
    with two_hosts(ctx) as hosts:
        job, pids = hosts.computers(4)
        away, at_home = hosts.await_away(pids, 2)
        for pid in at_home:
            os.kill(pid, signal.SIGUSR1)
        _, (returned,) = hosts.await_away(away, 1)
        line = rf"moved process {returned} .* from there to home: (home has a free CPU|it gets more CPU time)"
        await_value(hosts.home.log, re.compile(line).search, "the balancer's reason")
        ctx.expect(hosts.finish(job, away, 4) == b"", "omxsup has written to the job's stderr")


def case_a_node_that_restarts_is_used_again(ctx):
    with two_hosts(ctx) as hosts:
        job, pids = hosts.computers(2)
        hosts.await_away(pids, 1)
        ctx.expect(hosts.node.stop() == 0, f"the node did not end well:\n{hosts.node.log()}")
        hosts.await_away(pids, 0)
        hosts.node = hosts.there.daemon()
        hosts.await_away(pids, 1)
        ctx.expect(len(hosts.cluster.json("nodes")) == 2, "the node is listed twice")
        hosts.finish(job, pids, 2)


def case_jobs_outlive_their_daemon_and_a_dead_node(ctx):
    with two_hosts(ctx) as hosts:
        job = hosts.run(f"for i in 2 3; do ({hosts.compute} $i; echo status $?) & done; wait")
        pids = [hosts.pids_from(job)[0] for _ in range(2)]
        (away,), (at_home,) = hosts.await_away(pids, 1)
        hosts.home.stop(signal.SIGKILL)
        hosts.await_reason(away, "no cluster")
        hosts.start_home_daemon()
        hosts.await_reason(away, "Passed over")
        hosts.node.stop(signal.SIGKILL)
        line = read_line(job.stderr.fileno(), ctx.stage.timeout_s)
        ctx.expect(b"(%d) continues at home" % away in line, f"the guest is not recovered: {line}")
        for pid in away, at_home:
            os.kill(pid, signal.SIGUSR1)
        out, err = job.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect(job.returncode == 0 and out.count(b"status 0\n") == 2, f"{out} {err}")


def case_attach_pin_and_balance(ctx):
    with two_hosts(ctx) as hosts:
        cluster = hosts.cluster
        job = cluster.start("bash", "-c", f"{hosts.compute} 1 & {hosts.compute} 2; wait")
        first, second = (hosts.pids_from(job)[0] for _ in range(2))
        attach = cluster.start(ctx.stage.omxsup, "attach", first)
        ctx.expect(read_line(attach.stdout.fileno(), ctx.stage.timeout_s) == b"%d is balanced\n" % first, "no word")
        hosts.await_away([first], 1)
        cluster.omxsup("migrate", first, "home")
        ctx.expect(not cluster.json("why", first)["balanced"], "it is not pinned")
        cluster.omxsup("migrate", first, "balance")
        hosts.await_away([first], 1)
        attach.send_signal(signal.SIGINT)
        ctx.expect(attach.wait(ctx.stage.timeout_s) == 0, "attach has failed")
        await_value(lambda: cluster.json("ps"), [].__eq__, "the job to end")
        # A process that a user has sent away stays there, although home is free, until it is handed to the balancer.
        cluster.omxsup("migrate", second, "there")
        os.kill(first, signal.SIGUSR1)
        hosts.stays_still([second], 2)
        cluster.omxsup("migrate", second, "balance")
        hosts.await_away([second], 0)
        hosts.finish(job, [second], 2)


def case_cpu_time_survives_the_execs_of_a_balanced_process(ctx):
    with two_hosts(ctx) as hosts:
        cluster = hosts.cluster
        job = cluster.start(ctx.stage.omxsup, "run", ctx.guest("cpu_time_never_decreases"), "in steps")
        ctx.expect(read_line(job.stdout.fileno(), ctx.stage.timeout_s) == b"computed\n", "it did not start")
        for _ in range(2):
            for place in "there", "home":
                cluster.omxsup("migrate", job.pid, place)
                compute(ctx, job)
                cluster.omxsup("migrate", job.pid, "balance")
                compute(ctx, job, "xx")
        out, err = job.communicate(b"", timeout=ctx.stage.timeout_s)
        ctx.expect((job.returncode, out.count(b": yes\n"), out.count(b"\n")) == (0, 2, 2), f"{out!r} {err!r}")


def case_processes_that_share_memory_move_as_one(ctx):
    with two_hosts(ctx) as hosts:
        rivals = [hosts.cluster.start("sh", "-c", "while :; do :; done") for _ in range(2)]
        job = hosts.run(f"exec {hosts.compute} 1 shares")
        parent, child = hosts.pids_from(job)
        hosts.await_away([parent, child], 2)
        hosts.await_reason(parent, f"shares memory with {child}")
        hosts.stays_still([parent, child], 4)
        ctx.expect(hosts.cluster.json("why", child)["moves_with"] == [parent], "away, they are not a group any more")
        for rival in rivals:
            rival.kill()
            rival.wait()
        hosts.finish(job, [parent], 1)


def case_a_process_that_came_home_for_a_call_leaves_again(ctx):
    with two_hosts(ctx) as hosts:
        rival = hosts.cluster.start("sh", "-c", "while :; do :; done")
        job, (pid,) = hosts.computers(1, "maps")
        hosts.await_away([pid], 1)
        os.kill(pid, signal.SIGUSR2)
        hosts.await_reason(pid, "it came home")
        hosts.await_reason(pid, "its last move failed")
        os.kill(pid, signal.SIGUSR2)
        hosts.await_away([pid], 1)
        rival.kill()
        rival.wait()
        hosts.finish(job, [pid], 1)


def uses_both_hosts(ctx, program, prepare, tasks):
    """`tasks` is a script whose tasks take 20 s or more when they share a CPU."""
    if not shutil.which(program):
        ctx.skip(f"{program} is not installed")
    with two_hosts(ctx) as hosts:
        hosts.cluster.start("bash", "-c", prepare).communicate()
        results = []
        for start in (lambda: hosts.cluster.start("bash", "-c", tasks)), (lambda: hosts.run(tasks)):
            began = time.monotonic()
            job = start()
            results.append((*job.communicate(timeout=500), job.returncode))
            print(f"{program}: {time.monotonic() - began:.1f} s")
        ctx.expect(results[0] == results[1] and results[0][2] == 0, f"natively {results[0]}, balanced {results[1]}")
        ctx.expect(" arrives" in hosts.node.log(), f"nothing has moved:\n{hosts.home.log()}")
        print(hosts.home.log())


def case_a_python_sweep_uses_both_hosts(ctx):
    code = "import random, sys; random.seed(sys.argv[1]); print(sum(random.gauss(0, 1) for _ in range(20_000_000)))"
    uses_both_hosts(ctx, "python3", "", f"for i in 1 2 3 4; do python3 -c '{code}' $i >out$i & done; wait; cat out?")


def case_an_r_sweep_uses_both_hosts(ctx):
    code = "set.seed(as.integer(commandArgs(TRUE))); s <- 0; for (i in 1:3000) s <- s + sum(sort(rnorm(2e4))^2); s"
    uses_both_hosts(ctx, "Rscript", "", f"for i in 1 2 3 4; do Rscript -e '{code}' $i >out$i & done; wait; cat out?")


def case_xz_under_xargs_uses_both_hosts(ctx):
    uses_both_hosts(ctx, "xz", "for i in 1 2 3 4; do seq $i 7 20000000 >data$i; done",
                    "ls data? | xargs -P 4 -n 1 xz -6 -T1 -k -f && sha256sum data?.xz")


def case_ffmpeg_encodes_use_both_hosts(ctx):
    uses_both_hosts(ctx, "ffmpeg", "ffmpeg -v error -f lavfi -i testsrc2=s=960x540:d=20 -q:v 3 in.avi",
                    "for q in 20 22 24 26; do ffmpeg -v error -nostdin -y -i in.avi -c:v libx264 -threads 1 -crf $q "
                    "out$q.mp4 & done; wait; sha256sum out*.mp4")


def case_the_demo_shows_a_job_spread(ctx):
    if len(os.sched_getaffinity(0)) < 2:
        ctx.skip("the demo needs two CPUs")
    status, out, err = ctx.run(["bash", ctx.stage.reachable(DEMO), ctx.stage.omxsup])
    ctx.expect(status == 0 and b"is on demo-there" in out and not err, f"{status}\n{out.decode()}\n{err.decode()}")


def case_programs_are_placed_when_they_start(ctx):
    """Each run is over before the balancer would consider it."""
    task = f"perl -e '{burn(0.2)} print qq(@ARGV\\n)'"
    script = f"for i in $(seq 6); do {task} $i & {task} $i & /bin/true; wait; done"
    with two_hosts(ctx) as hosts:
        # A task is placed if its program is known to compute, and if the daemon has seen that home has no free CPU.
        rival = hosts.cluster.start("sh", "-c", "while :; do :; done")
        hosts.run(f"{task}; {task}; /bin/true; exit").communicate(timeout=ctx.stage.timeout_s)
        hosts.await_busy_home()
        known = len(hosts.home.log())
        out, err = hosts.run(script).communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((out.split(), err) == ([b"%d" % (i // 2) for i in range(2, 14)], b""), f"{out} {err}")
        placed = re.findall(r"moved process \d+ \((\w+)\).*it has just started", hosts.home.log()[known:])
        ctx.expect(len(placed) >= 3 and set(placed) == {"perl"}, f"these were placed: {placed}\n{hosts.home.log()}")
        hosts.home.stop()
        hosts.start_home_daemon("--without=exec-placement")
        hosts.await_busy_home()
        hosts.run(script).communicate(timeout=ctx.stage.timeout_s)
        ctx.expect("it has just started" not in hosts.home.log(), hosts.home.log())
        rival.kill()
        rival.wait()


def case_a_simulation_that_logs_leaves_home(ctx):
    logs = "perl -e 'open F, q(>), $$; syswrite STDOUT, qq($$\\n); while (1) { $x++ for 1..5000; syswrite F, $x }'"
    with two_hosts(ctx) as hosts:
        job = hosts.run(f"{logs} & {logs} & wait")
        pids = hosts.pids_from(job) + hosts.pids_from(job)
        hosts.await_away(pids, 1)
        hosts.stays_still(pids, 2)
        for pid in pids:
            os.kill(pid, signal.SIGTERM)
        job.communicate(timeout=ctx.stage.timeout_s)

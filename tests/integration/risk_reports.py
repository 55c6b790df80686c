"""What a user is told of exposed, lost and recovered processes, and the policy that ends a job after a loss."""
import json
import os
import re
import signal

from context import cpu_ticks, guest_of, read_line, supervisor_of
from harness import processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster

PYTHON = ("/usr/bin/python3", "-uSc")
# Like a pool, it takes no notice of a worker's death.
POOL = """import ctypes, os, select, sys, time
for _ in range(int(sys.argv[1])):
    if os.fork() == 0:
        os.write(1, b"%d\\n" % os.getpid())
        exec(sys.argv[2])
        break
end_of_input = select.poll()
end_of_input.register(0, select.POLLHUP)
end_of_input.poll()
"""
# A process that is not dumpable gets no checkpoint.
WORKS_EXPOSED = "os.read(0, 1); ctypes.CDLL(None).prctl(4, 0)\nwhile time.process_time() < 0.4: sum(range(99999))"
ADVICE = b"--lost=cancel ends"


def next_line(ctx, stream):
    return read_line(stream.fileno(), ctx.stage.timeout_s)


def start_pool(ctx, site, places, *options, work="pass", **variables):
    job = site.run("--grace=0", *options, *PYTHON, POOL, len(places), work, **variables)
    pids = [int(next_line(ctx, job.stdout)) for _ in places]
    for pid, place in zip(pids, places):
        site.send(pid, place)
    return job, pids


def start_guest(ctx, site, *options, work="import sys; sys.stdin.read()"):
    job = site.run(*options, *PYTHON, f"print(); {work}")
    next_line(ctx, job.stdout)
    site.cluster.omxsup("migrate", job.pid, "lab7")
    return job


def errors_at_end(ctx, job):
    return job.communicate(b"", timeout=ctx.stage.timeout_s)[1]


def events_of(site):
    return list(map(json.loads, site.cluster.omxsup("events", "--json").splitlines()))


def await_losses(site, pids):
    await_value(lambda: [event["pid"] for event in events_of(site) if event["lost"]], pids.__eq__, "the losses")


def case_a_job_warns_of_a_few_of_its_exposed_processes(ctx):
    with ctx.stage.with_hold_points(), mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job, pids = start_pool(ctx, site, ["lab7", "lab8"] * 3, work=WORKS_EXPOSED, OMXSUP_TEST_EARLY_WARNINGS="1")
        os.write(job.stdin.fileno(), b"x" * len(pids))
        said = b"".join(next_line(ctx, job.stderr) for _ in range(4)) + errors_at_end(ctx, job)
        named = re.findall(rb"\((\d+)\) and its 0 min of work would be lost with node lab[78], because .*not dumpable; "
                           rb"--recover=always", said)
        ctx.expect(len(set(map(int, named)) & set(pids)) == 3 and said.count(b"\n") == 4 and b"ps --long" in said,
                   f"the job says {said!r}")


def case_a_loss_ends_the_whole_job_if_the_policy_says_so(ctx):
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        site.write_policy('[[program]]\nlost = "job"\n')
        for victim_of in supervisor_of, lambda pid: supervisor_of(guest_of(pid)):
            job, pids = start_pool(ctx, site, ["lab7", "lab7", "lab8", "home"], "--recover=off")
            os.kill(victim_of(pids[0]), signal.SIGKILL)
            ctx.expect(job.wait(ctx.stage.timeout_s) == -signal.SIGKILL, f"its status is {job.returncode}")
            await_value(lambda: list(map(processes.has_ended, pids)), all, "the end of all workers")
            said = errors_at_end(ctx, job)
            named = set(map(int, re.findall(rb"process (\d+) .* is lost", said)))
            ctx.expect(named == set(pids[:2]) and said.count(b"the job is killed") == 1 and ADVICE not in said,
                       f"the job says {said!r}")


def case_the_line_of_a_loss_names_the_option_if_others_may_wait(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        pool, _ = start_pool(ctx, site, ["lab7"], "--recover=off", "--lost=exit")
        lone = start_guest(ctx, site, "--grace=0", "--recover=off", "--lost=exit")
        site.nodes["lab7"].kill()
        for job, status in (pool, 0), (lone, 125):
            said = next_line(ctx, job.stderr) + errors_at_end(ctx, job)
            ctx.expect(b"is lost" in said and (ADVICE in said) == (job is pool) and job.returncode == status,
                       f"status {job.returncode} after {said!r}")


def case_the_death_of_a_supervisor_is_reported(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job = start_guest(ctx, site)
        os.kill(supervisor_of(job.pid), signal.SIGKILL)
        said = errors_at_end(ctx, job)
        ctx.expect(re.fullmatch(rb"omxsup: the supervisor for node lab7 has died.* %d \(.*is lost.*\n" % job.pid, said),
                   f"the job says {said!r}")
        await_losses(site, [job.pid])

        pool, _ = start_pool(ctx, site, ["lab7"])
        os.kill(supervisor_of(pool.pid), signal.SIGKILL)
        said = next_line(ctx, pool.stderr) + errors_at_end(ctx, pool)
        ctx.expect(re.fullmatch(rb"omxsup: the first supervisor .* has died.*\n", said) and pool.returncode == 0,
                   f"status {pool.returncode} after {said!r}")

        # These have only one supervisor each.
        unharmed, lone = (start_guest(ctx, site, "--home") for _ in range(2))
        errors_at_end(ctx, unharmed)
        os.kill(supervisor_of(lone.pid), signal.SIGKILL)
        errors_at_end(ctx, lone)
        await_losses(site, [job.pid, lone.pid])


def case_a_recovery_is_listed_once_and_the_nodes_work_counts(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job = start_guest(ctx, site, "--summary",
                          work="import os\nwhile not os.path.exists('stop'): sum(range(999999))")
        site.cluster.omxsup("lock", job.pid)
        site.cluster.omxsup("migrate", job.pid, "balance")
        guest = guest_of(job.pid)
        await_value(lambda: cpu_ticks([guest]), lambda ticks: ticks >= 200, "two seconds of work")
        site.nodes["lab7"].freeze()
        site.nodes["lab7"].kill()
        site.await_row(job.pid, "the recovery", place="home", recoveries=1)
        await_value(lambda: site.cluster.json("why", job.pid)["place"], "home".__eq__, "the balancer to know")
        open(os.path.join(ctx.stage.work, "stop"), "w").close()
        said = errors_at_end(ctx, job)
        summary = re.search(rb"([\d.]+) s of CPU time.*\n.*lab7 (\d+) %", said)
        ctx.expect(summary and 1 < float(summary[1]) * int(summary[2]) / 100 < 4, f"the job says {said!r}")
        returns = [event["recovered"] for event in events_of(site) if event["to"] == "home"]
        ctx.expect(returns == [True], f"the events are {events_of(site)}")

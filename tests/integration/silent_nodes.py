"""What a user hears of a node that does not answer, `omxsup give-up`, and nodes that are known to be dead."""
import re
import time

from context import guests_of, wait_until
from harness.mortal_nodes import mortal_cluster
from harness.ssh import SshHost
from interface import Script
from risk_reports import errors_at_end, next_line, start_guest
from ssh_nodes import omxsup, start_echo

# The silence begins with the node's last answer, which can be a probe's period before the cut.
LAST_ANSWER_S = 3


def start_exposed(ctx, site, *options):
    return start_guest(ctx, site, "--recover=off", *options)


def case_a_silent_node_is_named_with_the_time_of_its_silence(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, host, cluster = start_exposed(ctx, site, "--grace=100"), site.nodes["lab7"].host, site.cluster
        host.cut(True)
        line = next_line(ctx, job.stderr).decode()
        told = re.fullmatch(rf"omxsup: node lab7 has not answered for (\d+) s; waiting for process {job.pid} \(.*\)\. "
                            r"It will be given up in about (\d+) s; `omxsup give-up lab7` gives it up now\n", line)
        ctx.expect(told and int(told[1]) >= 10 and int(told[1]) + int(told[2]) == 180 + 100, f"the job says {line!r}")
        ctx.expect(site.rows()[job.pid]["silent_ms"] >= 10_000, f"ps shows {site.rows()}")
        alive_at = time.monotonic()
        host.cut(False)
        line = next_line(ctx, job.stderr)
        ctx.expect(line == b"omxsup: node lab7 answers again\n", f"the job says {line!r}")
        site.await_row(job.pid, "its figures", state="running", silent_ms=None)

        # The job is now much older than the next silence.
        host.cut(True)
        row = site.await_row(job.pid, "the silence", state="not answering", place="lab7")
        why, shown = cluster.json("why", job.pid), cluster.json("jobs", job.pid)
        texts = [cluster.omxsup(*words) for words in (["ps"], ["why", job.pid], ["jobs", job.pid])]
        times_s = [int(re.search(r"node lab7 has not answered for (\d+) s", text)[1]) for text in texts]
        times_s.append(int(re.search(r"not answering for (\d+) s", texts[-1])[1]))
        times_s += [each["silent_ms"] / 1000 for each in (row, why, *shown["silent_nodes"])]
        ctx.expect(max(times_s) <= time.monotonic() - alive_at + LAST_ANSWER_S, f"the silence has lasted {times_s} s")
        ctx.expect(shown["state"] == "not answering" and [each["name"] for each in shown["silent_nodes"]] == ["lab7"],
                   f"jobs shows {shown}")
        ctx.expect("(not answering: node lab7 for " in cluster.omxsup("jobs"), cluster.omxsup("jobs"))
        cluster.omxsup("give-up", "lab7")
        errors_at_end(ctx, job)


def case_give_up_ends_the_wait_of_all_jobs_for_that_node(ctx):
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        jobs = [start_exposed(ctx, site, "--grace=1h") for _ in range(3)]
        site.cluster.omxsup("migrate", jobs[2].pid, "lab8")
        ctx.expect(site.cluster.omxsup("--complete", "give-up").split()[-2:] == ["lab7", "lab8"], "no completion")
        site.nodes["lab7"].host.cut(True)
        said = site.cluster.omxsup("give-up", "lab7")
        line = "has given up node lab7, where it had 0 protected processes and 1 exposed one\n"
        ctx.expect(said.count(line) == 2, said)
        for job in jobs[:2]:
            job.wait(ctx.stage.timeout_s)
            errors = errors_at_end(ctx, job)
            ctx.expect(job.returncode == 125 and b"has given it up" in errors, f"{job.returncode} after {errors!r}")
        ended = errors_at_end(ctx, jobs[2]), jobs[2].returncode
        ctx.expect(ended == (b"", 0), f"the job on the other node has ended with {ended}")


def case_give_up_needs_force_for_a_node_that_answers(ctx):
    script = Script(ctx)
    script.fails("give-up", "", naming="PLACE")
    node = script.node("alpha")
    job = script.job("--on", node.address, "--recover=auto")
    script.call("checkpoint", job.pid)
    script.fails("give-up", "alhpa", naming="did you mean 'alpha'?")
    script.fails("give-up", "elsewhere", naming="they use alpha")
    for name in "alpha", node.address:
        script.fails("give-up", name, naming="still answers")
    script.is_at(job.pid, "alpha")
    script.call("give-up", "--force", "alpha", out="node alpha, where it had 1 protected process and 0 exposed")
    wait_until(ctx, lambda: not guests_of(job.pid), "the node keeps the guest")
    script.fails("give-up", "alpha", naming="no job of yours")
    script.ends(job, 7, err="continues at home", given=b"\n")


def case_give_up_names_a_node_over_ssh_by_its_place(ctx):
    host = SshHost(ctx.stage)
    job, _ = start_echo(ctx, omxsup(ctx, host, "run", "--grace=1h", "--on", host.place))
    status, _, errors = ctx.run_beside(omxsup(ctx, host, "give-up", "--force", host.place))
    ctx.expect(status == 0, f"give-up says {errors!r}")
    job.wait(ctx.stage.timeout_s)
    status, _, errors = ctx.end(job)
    ctx.expect(status == 125 and b"has given it up" in errors, f"{status} after {errors!r}")


def case_a_node_that_is_known_to_be_dead_costs_no_grace_period(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        node = site.nodes["lab7"]
        for restarts in True, False:
            site.await_nodes()
            job = start_exposed(ctx, site, "--grace=1h")
            # With unread data its kernel resets the connection, which any machine with its address could do.
            node.freeze()
            site.await_row(job.pid, "an unanswered query", state="not answering")
            node.kill()
            if restarts:
                node.start()
            job.wait(ctx.stage.timeout_s)
            errors = errors_at_end(ctx, job)
            ctx.expect(job.returncode == 125 and b"lost the link" in errors, f"{job.returncode} after {errors!r}")

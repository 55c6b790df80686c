"""What a rollback must get right: signals, readers of a log, a node that comes back, and a home without room."""
import functools
import os
import pathlib
import signal
import time

import holders
from checkpoints import Steps
from context import guest_of, read_line, wait_until
from exactly_once import valid_links
from exports import three_hosts
from harness import processes
from harness.cgroups import cgroups
from harness.cluster import await_value
from harness.killer import RECOVERY_LINE
from harness.mortal_nodes import mortal_cluster
from harness.ssh import SshHost
from recovering import expect_native_simulation, finish, in_work
from ssh_nodes import ECHO, expect_echo, omxsup

# A node that misses the end of a job keeps its guests until TCP next sends something, and then for the grace period.
OLD_GUEST_ENDS_S = 120


def start_logger(ctx, site, *options):
    """Its log has grown since its checkpoint."""
    job, log = site.run(*options, ctx.guest("simulates"), "log", 64, 10, OMP_NUM_THREADS="1"), in_work(ctx, "log")
    wait_until(ctx, log.exists, "there is no log")
    site.send(job.pid, "lab7")
    site.cluster.omxsup("checkpoint", job.pid)
    size = log.stat().st_size
    wait_until(ctx, lambda: log.stat().st_size > size, "the log does not grow")
    return job, log


def case_signals_since_the_checkpoint_are_not_lost(ctx):
    handles = "for n in 1, 10, 40: signal.signal(n, lambda number, _: kept.append(number))"
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Steps(ctx, site, handles + "\nsignal.pthread_sigmask(signal.SIG_BLOCK, [41]); os.mkdir('ready')",
                      "while len(kept) < 3: time.sleep(0.01)\n"
                      "while signal.sigtimedwait([41], 0): kept.append(41)\n"
                      "print(*sorted(kept))")
        guest.next()
        wait_until(ctx, in_work(ctx, "ready").exists, "it has no handlers")
        site.cluster.omxsup("checkpoint", guest.pid)
        for number in 1, 41:
            guest.job.send_signal(number)
        site.nodes["lab7"].freeze()
        for number in 10, 40, 41:
            guest.job.send_signal(number)
        site.crash("lab7")
        guest.next()
        got = finish(ctx, guest.job)
        ctx.expect(got == b"1 10 40 41 41\n", f"it has got the signals {got!r}")


def case_a_read_that_the_supervisor_has_answered_is_not_skipped(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Steps(ctx, site, "os.dup2(os.open('/proc/self/status', os.O_RDONLY), 9); os.mkdir('ready')",
                      "kept.append(os.read(9, 4))", "print(kept[0] + os.read(9, 2))", options=["--recover=always"])
        guest.next()
        wait_until(ctx, in_work(ctx, "ready").exists, "it has not opened the file")
        guest.next()
        position = pathlib.Path(f"/proc/{guest.pid}/fdinfo/9")
        wait_until(ctx, lambda: position.read_text().split()[1] == "4", "it does not read")
        site.crash("lab7")
        guest.next()
        ctx.expect((got := finish(ctx, guest.job)) == b"b'Name:\\t'\n", f"it has read {got!r}")


def case_a_log_that_has_been_read_is_not_taken_back(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, log = start_logger(ctx, site, "--grace=0")
        site.nodes["lab7"].freeze()
        seen = log.read_bytes()
        site.nodes["lab7"].kill()
        err = job.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(job.returncode == 125 and b"no rollback is possible, because another process" in err, err)
        ctx.expect(log.read_bytes().startswith(seen), "lines that were read have been taken back")


def case_a_node_that_comes_back_changes_nothing(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        node, (job, log) = site.nodes["lab7"], start_logger(ctx, site)
        node.host.cut(True)
        began = time.monotonic()
        ctx.expect(site.rows()[job.pid]["protection"] == "protected",
                   "ps hides the protection while the node is silent")
        line = read_line(job.stderr.fileno(), ctx.stage.timeout_s)
        print(f"given up after {time.monotonic() - began:.1f} s")
        ctx.expect(RECOVERY_LINE.fullmatch(line), line)
        ctx.expect(node.guest_count() == 1, "the old guest is not there any more")
        node.host.cut(False)
        await_value(node.guest_count, (0).__eq__, "the old guest to end", OLD_GUEST_ENDS_S)
        in_work(ctx, "stop").touch()
        summary = finish(ctx, job, 0)
        expect_native_simulation(ctx, 64, log.read_bytes(), summary)


def case_a_node_that_comes_back_changes_nothing_in_an_export(ctx):
    """One guest is on the exporting node, where it could write without home. The other one is elsewhere."""
    links = 120
    with three_hosts(ctx) as hosts:
        scratch, jobs = hosts.alpha.disk / "scratch", {}
        for name, place in ("near", hosts.alpha), ("far", hosts.beta):
            (scratch / name).mkdir()
            ctx.user.give(scratch / name)
            (scratch / name / "input").write_bytes(bytes(range(1, links + 1)))
            jobs[name] = hosts.cluster.start("sh", "-c", f'cd mfs/alpha/scratch/{name} && exec "$@" <input', "sh",
                                             ctx.stage.omxsup, "run", "--recover=always", "--on", place.address,
                                             ctx.guest("writes_a_chain"), links)
        firsts = {name: read_line(job.stdout.fileno(), ctx.stage.timeout_s) for name, job in jobs.items()}
        # The exporting node stays within reach, and only the worker there falls silent.
        workers = {name: processes.tracer_of(guest_of(job.pid)) for name, job in jobs.items()}
        os.kill(workers["near"], signal.SIGSTOP)
        hosts.beta.host.cut(True)
        for job in jobs.values():
            ctx.expect(RECOVERY_LINE.fullmatch(line := read_line(job.stderr.fileno(), ctx.stage.timeout_s)), line)
            if job is jobs["near"]:
                os.kill(workers["near"], signal.SIGCONT)
        hosts.beta.host.cut(False)
        for name, job in jobs.items():
            out = firsts[name] + finish(ctx, job, 0)
            await_value(functools.partial(processes.has_ended, workers[name]), bool, f"the {name} worker to end",
                        OLD_GUEST_ENDS_S)
            ctx.expect(valid_links(out) == links and (scratch / name / "chain").read_bytes() == out, f"{name}: {out!r}")


def case_a_recovery_waits_for_memory_at_home(ctx):
    with cgroups(ctx, memory_mib=300) as group, mortal_cluster(ctx, home_cgroups=group, lab7=()) as site:
        away = holders.Holder(ctx, site.run("--on=lab7", "--recover=always", *holders.command(ctx))).do("grow 160")
        other = holders.Holder(ctx, site.run("--home", *holders.command(ctx))).do("grow 150")
        site.nodes["lab7"].kill()
        ctx.expect("waits for 16" in (line := away.next_message()), line)
        site.await_row(away.pid, "the wait", protection="recovering")
        other.expect_whole(150)
        ctx.expect(RECOVERY_LINE.fullmatch((line := away.next_message()).encode()), line)
        away.expect_whole(160)


def case_a_process_stays_protected_from_node_to_node(ctx):
    """The first one moves to a new supervisor, and the second one joins it."""
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job = site.run("sh", "-c", f"for i in 1 2; do {ctx.guest('simulates')} log$i 64 10 >sum$i & done; wait")
        pids = await_value(lambda: [pid for pid, row in site.rows().items() if row["program"].endswith("simulates")],
                           lambda found: len(found) == 2, "both simulations")
        for name in "lab7", "lab8":
            for pid in pids:
                site.send(pid, name)
        for pid in pids:
            site.await_row(pid, "its protection", place="lab8", protection="protected")
        site.crash("lab8")
        in_work(ctx, "stop").touch()
        finish(ctx, job, 2)
        for i in 1, 2:
            expect_native_simulation(ctx, 64, in_work(ctx, f"log{i}").read_bytes(),
                                     in_work(ctx, f"sum{i}").read_bytes())


def case_a_process_survives_its_ssh_node(ctx):
    host = SshHost(ctx.stage)
    job = ctx.start(omxsup(ctx, host, "run", "--recover=always", "--on", host.place) + ECHO)
    guest = guest_of(int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)))
    expect_echo(ctx, job, b"before")
    *_, node, _session, _worker = (each for each in processes.descendants() if guest in processes.descendants(each))
    os.kill(node, signal.SIGKILL)
    expect_echo(ctx, job, b"after")
    ctx.expect(finish(ctx, job) == b"", "it has repeated a line")

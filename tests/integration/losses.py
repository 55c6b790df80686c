"""What a lost process does to its job: by default the job is cancelled, and its command exits with status 125."""
import os
import pathlib
import re
import signal

from context import guest_of, supervisor_of
from harness import processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from risk_reports import PYTHON, errors_at_end, next_line, start_pool
from terminal import Terminal

UNPROTECTED = ("--grace=0", "--recover=off")
# It writes half of its output, prints its pid on descriptor 3, and waits.
HALF = "sh -c 'echo half; echo $$ >&3; exec sleep 1000'"
# The argument runs first. The command then waits for its worker, and exits with status 0.
CARELESS = """import os, signal, sys, threading
exec(sys.argv[1])
if os.fork() == 0:
    os.write(1, b"%d\\n" % os.getpid())
    signal.pause()
while True:
    os.wait()
    after_worker()
"""
EXITS = "after_worker = sys.exit; "


def next_pid(ctx, job):
    return int(next_line(ctx, job.stdout))


def kill_guest(pid):
    os.kill(guest_of(pid), signal.SIGKILL)


def expect_cancelled(ctx, job, lost, what=""):
    status = job.wait(ctx.stage.timeout_s)
    said = errors_at_end(ctx, job)
    ctx.expect(status == 125 and re.search(rb"process %d \(.*is lost" % lost, said) and b"--lost=exit" in said,
               f"{what}: status {status} after {said!r}")


def case_a_pipeline_that_loses_its_first_stage_fails(ctx):
    """`timeout` has a process group of its own, like the command of a shell with job control."""
    with mortal_cluster(ctx, lab7=()) as site:
        jobs = {stage: site.run(*UNPROTECTED, "sh", "-c", f"exec 3>&1; {stage} | sort >/dev/null")
                for stage in (HALF, f"timeout 1000 {HALF}")}
        pids = {stage: next_pid(ctx, job) for stage, job in jobs.items()}
        for pid in pids.values():
            site.send(pid, "lab7")
        site.nodes["lab7"].kill()
        for stage, job in jobs.items():
            expect_cancelled(ctx, job, pids[stage], stage)


def case_make_deletes_the_target_of_a_lost_recipe_before_its_job_ends(ctx):
    work = pathlib.Path(ctx.stage.work)
    with mortal_cluster(ctx, lab7=()) as site:
        for recipe in f"exec {HALF} >$@", f"{HALF} >$@; true":
            (work / "Makefile").write_text("target:\n\t@" + recipe.replace("$$", "$$$$") + "\n")
            for script in "exec make", "make; true":
                job = site.run(*UNPROTECTED, "sh", "-c", f"exec 3>&1; {script}")
                site.send(pid := next_pid(ctx, job), "lab7")
                ctx.expect((work / "target").read_text() == "half\n", "the recipe has not begun its target")
                kill_guest(pid)
                job.wait(ctx.stage.timeout_s)
                ctx.expect(not (work / "target").exists(), f"{script} keeps the target of {recipe}")
                expect_cancelled(ctx, job, pid, script)
                (work / "target").unlink(missing_ok=True)


def case_a_python_pool_that_loses_a_worker_ends(ctx):
    pool = """import multiprocessing, os, signal
def task(n):
    os.write(1, b"%d\\n" % os.getpid())
    signal.pause()
multiprocessing.get_context("fork").Pool(2).map(task, range(2), chunksize=1)"""
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run(*UNPROTECTED, *PYTHON, pool)
        lost, other = next_pid(ctx, job), next_pid(ctx, job)
        site.send(lost, "lab7")
        site.nodes["lab7"].kill()
        expect_cancelled(ctx, job, lost)
        ctx.expect(processes.has_ended(other), "a worker has outlived its job")


def start_careless(ctx, site, setup, *places):
    job = site.run(*UNPROTECTED, *PYTHON, CARELESS, setup)
    site.send(worker := next_pid(ctx, job), "lab7")
    for place in places:
        site.send(job.pid, place)
    return job, worker


def case_the_command_of_a_job_with_a_loss_cannot_choose_its_status(ctx):
    """After `migrate home` the command is not traced."""
    setups = (EXITS, EXITS + "signal.signal(15, lambda *_: os._exit(0))", EXITS + "signal.signal(15, signal.SIG_IGN)",
              EXITS + "import ctypes; signal.signal(15, lambda *_: (ctypes.CDLL(None).prctl(4, 0),"
                      " signal.signal(15, signal.SIG_DFL), signal.raise_signal(15)))",  # As `timeout` does.
              "signal.pthread_sigmask(0, [15]); after_worker = threading.Thread(target=os._exit, args=[0]).start")
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        for places in [], ["home"], ["lab7"], ["lab8"], ["lab8", "home"]:
            for setup in setups:
                job, worker = start_careless(ctx, site, setup, *places)
                kill_guest(worker)
                expect_cancelled(ctx, job, worker, f"{setup} after {places}")


def case_a_job_with_a_loss_that_ignores_sigterm_is_killed(ctx):
    setup = "signal.signal(15, signal.SIG_IGN); after_worker = lambda: (os.fork(), signal.pause())"
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        jobs = [start_careless(ctx, site, setup, *places) for places in ([], ["lab8"])]
        site.nodes["lab7"].kill()
        for job, worker in jobs:
            expect_cancelled(ctx, job, worker)


def case_a_lost_process_dies_of_sigkill_and_its_parent_may_clean_up(ctx):
    setup = ("signal.signal(15, lambda *_: (print(os.wait()[1], os.system('exit 3') >> 8), os._exit(0))); "
             "real_wait = os.wait; os.wait = lambda: (setattr(os, 'wait', real_wait), signal.pause())")
    with mortal_cluster(ctx, lab7=()) as site:
        job, worker = start_careless(ctx, site, setup)
        kill_guest(worker)
        said = next_line(ctx, job.stdout)
        ctx.expect(said == b"9 3\n", f"the handler says {said!r}")
        expect_cancelled(ctx, job, worker)


def case_the_death_of_a_supervisor_cancels_its_job(ctx):
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job, pids = start_pool(ctx, site, ["lab7", "lab8"])
        os.kill(supervisor_of(pids[0]), signal.SIGKILL)
        expect_cancelled(ctx, job, pids[0])
        ctx.expect(processes.has_ended(pids[1]), "a guest on another node has outlived its job")


def case_a_loss_ends_only_one_command_of_an_interactive_shell(ctx):
    address = ctx.stage.node().address
    for shell in ["bash", "--norc"], ["dash"]:
        terminal = Terminal(ctx.stage, [ctx.stage.omxsup, "run", "--on", address, *UNPROTECTED, *shell, "-i"])
        terminal.play([("exec 3>&1; sleep 1000 & echo other=$!.\n", "", r"other=\d+\.")])
        # A shell that reads the output itself drops its line, as after ^C.
        commands = {f"{HALF} | sh -c \"trap 'exit 0' TERM; cat; cat </dev/tty\"": 125, f"x=$({HALF} | sort)": 130}
        if shell[0] == "bash":
            commands |= {f"{HALF} | timeout 1000 sort": 125, f"sort <({HALF})": 130}
        for command, status in commands.items():
            terminal.play([(command.replace("$$", "pid=$$.") + "\n", "", r"pid=\d+\.")])
            kill_guest(int(re.findall(rb"pid=(\d+)\.", terminal.said)[-1]))
            ctx.expect(terminal.wait_for(r"(?s)is cancelled.*@ "), terminal.transcript())
            terminal.play([("echo status=$?.\n", "", r"status=\d+\.")])
            ctx.expect(terminal.said[:terminal.seen].endswith(b"status=%d." % status), terminal.transcript())
        other = int(re.search(rb"other=(\d+)\.", terminal.said)[1])
        ctx.expect(not processes.has_ended(other), f"another command of {shell} has ended")
        terminal.play([(f"kill {other}; wait; echo done=$?; exit 7\n", "", r"done=\d")])
        await_value(lambda: processes.has_ended(terminal.pid), bool, "the shell's end")
        ctx.expect(terminal.close() == 7, terminal.transcript())


def case_the_option_for_a_loss_wins_over_the_policy(ctx):
    script = f"exec 3>&1; {HALF} >/dev/null; echo $?"
    with mortal_cluster(ctx, lab7=()) as site:
        site.write_policy('[[program]]\nlost = "job"\n')
        for rule, wanted in ("exit", (0, b"125\n")), ("kill", (0, b"137\n")), ("cancel", (125, b"")):
            job = site.run(*UNPROTECTED, f"--lost={rule}", "sh", "-c", script)
            site.send(pid := next_pid(ctx, job), "lab7")
            kill_guest(pid)
            out, err = job.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect((job.returncode, out) == wanted, f"--lost={rule}: {job.returncode} {out!r} {err!r}")


def case_the_summary_and_the_record_name_each_loss(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job, pids = start_pool(ctx, site, ["lab7", "lab7", "home"], "--recover=off", "--summary", "--name=sweep")
        site.nodes["lab7"].kill()
        job.wait(ctx.stage.timeout_s)
        summary = errors_at_end(ctx, job).decode()
        record = await_value(lambda: site.cluster.json("jobs", "sweep"), lambda job: job["losses"], "the record")
        named = sorted((loss["pid"], loss["node"], loss["command"].split()[0]) for loss in record["losses"])
        ctx.expect(named == [(pid, "lab7", PYTHON[0]) for pid in sorted(pids[:2])] and record["exit_status"] == 125,
                   f"the record is {record}")
        for text in summary, site.cluster.omxsup("jobs", "sweep"):
            named = sorted(map(int, re.findall(r"process (\d+) \(.*\) was lost on lab7", text)))
            ctx.expect(named == sorted(pids[:2]), text)

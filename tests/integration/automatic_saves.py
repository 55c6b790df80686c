"""`omxsup run --save-to`: periodic saves, the last save at a shutdown, and the events after which there is none."""
import os
import pathlib
import re
import signal
import struct

from context import supervisor_of
from harness import processes
from harness.cluster import await_value
from saving import MAY_HAVE_RUN_ON, PROGRAMS, QUIET, SAVED, TWO_CHILDREN, Saves

PAGE = 4096
OFTEN = "--save-every=1s"
# The handler stands for one that removes files which a restore would need.
CLEANS_UP = "for n in signal.SIGTERM, signal.SIGHUP: signal.signal(n, lambda *_: (open('cleaned', 'w'), os._exit(3)))\n"


def header_of(saves):
    """Each save changes it. Unlike `restore --info`, reading it takes no lock that a save could meet."""
    if not saves.file.exists():
        return None
    with open(saves.file, "rb") as file:
        header = file.read(80)
    return None if struct.unpack_from("<I", header, 20)[0] else header


def await_next_save(saves):
    earlier = await_value(lambda: header_of(saves), bool, "a save")
    return await_value(lambda: header_of(saves), lambda now: now not in (None, earlier), "another save")


def await_save_of_the_present(saves):
    """The next save may have begun already."""
    await_next_save(saves), await_next_save(saves)


def saving_job(saves, setup, *options):
    return saves.answerer(setup, *saves.on_node(), "--save-to", saves.file, *options)


def is_ended(saves, job, status, **wanted):
    """Its input stays open meanwhile, or it might end by itself while its signal is held back."""
    job.wait(saves.ctx.stage.timeout_s)
    saves.ends(job, status, **wanted)
    saves.ctx.complaints += saves.ctx.stage.leftover_processes()


def crash(saves, job):
    """As by a power cut, which may meet a save."""
    node = saves.ctx.stage.node()
    processes.kill_all(processes.descendants())
    saves.ctx.stage.lose(node)
    is_ended(saves, job, -signal.SIGKILL)


def expect_restored(saves, expression, wanted, err=MAY_HAVE_RUN_ON):
    job = saves.restore("--no-save")
    saves.answers(job, expression, wanted)
    saves.finish(job, err)
    saves.file.unlink()


def case_periodic_saves_write_only_what_has_changed(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "data = os.urandom(32 << 20); count = 1", OFTEN)
    await_save_of_the_present(saves)
    first, inode = saves.file.read_bytes(), saves.file.stat().st_ino
    saves.answers(job, "(count := 2)", 2)
    digest = saves.ask(job, "hash(data)")
    await_save_of_the_present(saves)
    second = saves.file.read_bytes()
    written = sum(first[at:at + PAGE] != second[at:at + PAGE] for at in range(0, len(second), PAGE)) * PAGE
    ctx.expect(saves.file.stat().st_ino == inode and written < 8 << 20,
               f"later saves have changed {written} of {len(second)} bytes, or made a new file")
    crash(saves, job)
    expect_restored(saves, "count, hash(data)", f"(2, {digest})")


def case_a_shutdown_saves_a_job(ctx):
    saves = Saves(ctx)
    second = ctx.stage.node(name="second")
    for supervisors_come_first in True, False:
        job = saving_job(saves, CLEANS_UP + TWO_CHILDREN)
        pids = [job.pid, *eval(saves.ask(job, "children"))]
        saves.call("migrate", pids[1], second.address)
        supervisors = list(set(map(supervisor_of, pids)))
        ctx.expect(len(supervisors) == 2 and not saves.file.exists(), f"the supervisors are {supervisors}")
        everyone = supervisors + pids if supervisors_come_first else pids + supervisors
        # They are stopped meanwhile, so that none has ended before all have their signals.
        for number in signal.SIGSTOP, signal.SIGTERM, signal.SIGHUP, signal.SIGCONT:
            for pid in everyone:
                os.kill(pid, number)

        is_ended(saves, job, -signal.SIGKILL, err=SAVED)
        ctx.expect(not (saves.work / "cleaned").exists(), "the job's handler has run")
        expect_restored(saves, "[os.kill(pid, signal.SIGUSR1) or os.wait()[1] for pid in children]", [10, 10])


def case_a_signal_to_a_child_or_a_supervisor_saves_a_job_and_has_its_effect(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "child = os.fork() or signal.pause()")
    os.kill(int(saves.ask(job, "child")), signal.SIGTERM)
    await_value(lambda: header_of(saves), bool, "the save")
    saves.answers(job, "os.wait()[1]", signal.SIGTERM.value)
    saves.finish(job)
    ctx.complaints += ctx.stage.leftover_processes()
    expect_restored(saves, "os.kill(child, signal.SIGUSR1) or os.wait()[1]", signal.SIGUSR1.value)
    job = saving_job(saves, "word = 'second'")
    os.kill(supervisor_of(job.pid), signal.SIGTERM)
    saves.is_untraced(job.pid)
    saves.finish(job, err="")
    ctx.complaints += ctx.stage.leftover_processes()
    expect_restored(saves, "word", "second")


def case_a_shutdown_that_reaches_a_worker_first_saves_it_alive(ctx):
    saves = Saves(ctx)
    job = saves.answerer("child = os.fork() or signal.pause()", "--home", "--save-to", saves.file)
    os.kill(int(saves.ask(job, "child")), signal.SIGTERM)
    await_value(lambda: processes.is_stopped(job.pid), bool, "the job to be frozen")
    job.terminate()
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)
    expect_restored(saves, "os.kill(child, signal.SIGUSR1) or os.wait()[1]", signal.SIGUSR1.value)


def case_a_job_that_handles_an_interrupt_keeps_its_last_save(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, CLEANS_UP + "seen = []; signal.signal(signal.SIGINT, lambda *_: seen.append(1))", OFTEN)
    await_next_save(saves)
    job.send_signal(signal.SIGINT)
    ctx.expect("is not saved to" in (said := saves.error_line_of(job)), f"after ^C it says {said!r}")
    saves.answers(job, "seen", [1])
    # Python would not notice a signal that comes just before its read.
    call = pathlib.Path(f"/proc/{job.pid}/syscall")
    await_value(call.read_text, lambda now: now.startswith("0 0x0 "), "it to wait for input")
    job.terminate()
    is_ended(saves, job, 3)
    expect_restored(saves, "seen", [], "/cleaned: it is new")


def case_periodic_saves_let_a_long_time_out_expire(ctx):
    saves = Saves(ctx)
    job = saves.answerer("", "--home", "--save-to", saves.file, OFTEN)
    saves.answers(job, "signal.sigtimedwait([signal.SIGUSR1], 3)", None)
    saves.finish(job)


def case_a_job_that_is_ended_on_purpose_is_not_saved(ctx):
    saves = Saves(ctx)
    endings = {
        "cancel": (lambda job: saves.call("cancel", job.pid), 3),
        "its own signal": (lambda job: os.write(job.stdin.fileno(), b"os.kill(os.getpid(), 15), time.sleep(99)\n"), 3),
        "^C": (lambda job: job.send_signal(signal.SIGINT), -signal.SIGINT),
        "its exit": (lambda job: os.write(job.stdin.fileno(), b"sys.exit(7)\n"), 7),
    }
    for name, (end, status) in endings.items():
        job = saving_job(saves, CLEANS_UP + "signal.signal(signal.SIGINT, signal.SIG_DFL)")
        end(job)
        is_ended(saves, job, status, err=QUIET)
        ctx.expect(not saves.file.exists(), f"{name} has saved the job")


def case_a_job_that_cannot_be_saved_says_so_and_gets_its_signal(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, CLEANS_UP + "listener = socket.socket()", OFTEN)
    said = saves.error_line_of(job)
    ctx.expect(re.search(r"the job is not saved to \S+job.omx: .*descriptor \d+ is a network socket", said), said)
    saves.answers(job, "listener.close()", None)
    await_next_save(saves)
    saves.answers(job, "bool(listener := socket.socket())", True)
    ctx.expect("a network socket" in (said := saves.error_line_of(job)), f"after a good save it says {said!r}")
    job.terminate()
    is_ended(saves, job, 3)
    expect_restored(saves, "listener.fileno()", -1, "/cleaned: it is new")


def case_the_line_about_a_lost_process_names_the_last_save(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "child = os.fork() or signal.pause()", "--grace=0", "--save-every=2s", "--lost=exit")
    child = int(saves.ask(job, "child"))
    saves.call("migrate", job.pid, "home")
    await_value(lambda: header_of(saves), bool, "a save")
    saves.await_guest(child)
    ctx.stage.lose(ctx.stage.node())
    said = saves.error_line_of(job)
    ctx.expect(re.search(rf"process {child} .* is lost.*`omxsup restore {saves.file}` continues", said), said)
    saves.answers(job, "os.wait()[0]", child)
    # Without the loss this would save the job, and kill it.
    job.terminate()
    is_ended(saves, job, -signal.SIGTERM)
    expect_restored(saves, "os.kill(child, signal.SIGUSR1) or os.wait()[1]", signal.SIGUSR1.value)


def case_a_restored_job_goes_on_saving_itself(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "count = 0", OFTEN)
    for count, number in (1, signal.SIGHUP), (2, signal.SIGTERM):
        saves.answers(job, "(count := count + 1)", count)
        await_next_save(saves)
        job.send_signal(number)
        is_ended(saves, job, -signal.SIGKILL, err=SAVED)
        last = saves.file.read_bytes()
        job = saves.restore(*["--no-save"] * (count == 2))
    saves.answers(job, "count", 2)
    job.terminate()
    is_ended(saves, job, -signal.SIGTERM)
    job = saves.restore("--save-to", other := saves.file.with_name("other.omx"))
    saves.answers(job, "(count := 3)", 3)
    job.terminate()
    is_ended(saves, job, -signal.SIGKILL)
    ctx.expect(saves.file.read_bytes() == last, "--no-save or --save-to has changed the first file")
    saves.file = other
    expect_restored(saves, "count", 3)


def case_the_slurm_example_continues_in_the_next_allocation(ctx):
    saves = Saves(ctx)
    (saves.work / "bin").mkdir(0o755)
    (saves.work / "bin/omxsup").symlink_to(ctx.stage.omxsup)
    saves.write("bin/scontrol", '#!/bin/sh\ncase "$1 $2" in\n"show hostnames") echo one ;;\n'
                '"show node") echo NodeAddr=127.0.0.1 ;;\n"show job") echo JobState=RUNNING ;;\n'
                '*) echo "$@" >>requests ;;\nesac\n').chmod(0o755)
    script = saves.write("balance.sbatch", (PROGRAMS.parents[1] / "examples/slurm/balance.sbatch").read_text()
                         .replace("--listen 0.0.0.0:", "--listen 127.0.0.1:"))
    os.mkfifo(saves.work / "gate")
    ctx.user.give(saves.work / "gate")
    variables = {"PATH": f"{saves.work}/bin:/usr/bin:/bin", "SLURM_JOB_ID": "12", "SLURM_JOB_NODELIST": "one",
                 "SLURMD_NODENAME": "one"}

    def allocate():
        return ctx.start(["bash", script, "sh", "-c", "echo begun; read word <gate; echo $word"],
                         env=ctx.stage.environment() | variables)
    batch = allocate()
    saves.says(batch, "begun")
    batch.terminate()
    saves.ends(batch, 128 + signal.SIGKILL, out=r"\A\Z")
    ctx.complaints += ctx.stage.leftover_processes()
    variables["SLURM_RESTART_COUNT"] = "1"
    batch = allocate()
    writer = ctx.start(["sh", "-c", "echo continued >gate"])
    saves.ends(batch, 0, out=r"\Acontinued\n\Z")
    saves.ends(writer, 0)
    ctx.expect((saves.work / "requests").read_text() == "requeue 12\n", "the job is not queued again exactly once")
    ctx.expect(not (saves.work / "omxsup-12.omx").exists(), "the save outlasts the finished job")

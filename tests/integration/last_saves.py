"""The last save of `run --save-to` has the job as it was before the signal, or leaves the previous save alone."""
import contextlib
import fcntl
import os
import pathlib
import signal

from automatic_saves import CLEANS_UP, expect_restored, is_ended, saving_job
from context import guests_of, supervisor_of
from harness import processes
from harness.cluster import await_value
from saving import FAILURE, QUIET, SAVED, Saves

CHILD = "child = os.fork() or signal.pause()\n"
# A connection waits at its socket until there is a file called "stopped".
ACCEPTS_LATE = """import threading
listener, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
listener.bind(""); listener.listen(); client.connect(listener.getsockname())
def accept():
    while not os.path.exists("stopped"): time.sleep(0.002)
    listener.accept()[0].send(b"accepted")
threading.Thread(target=accept).start()
"""


def expect_saved_with_child(saves, job):
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)
    saves.expect(not (saves.work / "cleaned").exists(), "a handler has run")
    expect_restored(saves, "os.kill(child, signal.SIGUSR1) or os.waitpid(child, 0)[1]", signal.SIGUSR1.value)


@contextlib.contextmanager
def saver_held(saves):
    """Meanwhile a saver waits where it opens the file, before it has asked the job for anything."""
    signal.signal(signal.SIGIO, lambda *_: None)
    if not saves.file.exists():
        saves.file.touch(0o600)
        saves.file.write_bytes(b"omxsup save\n\0\0\0\0")  # A saver waits only if the file is not empty.
    saves.ctx.user.give(saves.file)
    with open(saves.file) as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK


def case_a_hang_up_saves_a_job_before_its_handlers_run(ctx):
    saves = Saves(ctx)
    for place in ("--home",), saves.on_node():
        job = saves.answerer(CLEANS_UP + CHILD, *place, "--save-to", saves.file)
        for pid in int(saves.ask(job, "child")), job.pid:
            os.kill(pid, signal.SIGHUP)
        expect_saved_with_child(saves, job)


def case_a_signal_whose_sender_has_exited_saves_a_job_unless_it_is_its_own(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, CHILD)
    child, supervisor = saves.ask(job, "child"), supervisor_of(job.pid)
    with saver_held(saves) as has_come:
        os.kill(supervisor, signal.SIGSTOP)
        saves.ends(ctx.start(["kill", child]), 0)
        os.kill(supervisor, signal.SIGCONT)
        await_value(has_come, bool, "a saver")
        job.terminate()
    expect_saved_with_child(saves, job)
    job = saving_job(saves, "signal.pthread_sigmask(signal.SIG_BLOCK, [15]); os.system('kill $PPID')")
    os.write(job.stdin.fileno(), b"signal.pthread_sigmask(signal.SIG_UNBLOCK, [15])\n")
    is_ended(saves, job, -signal.SIGTERM, err=QUIET)
    ctx.expect(not saves.file.exists(), "the job's own signal has saved it")


def case_a_process_that_is_sent_home_or_under_a_nested_run_is_saved_alive(ctx):
    saves = Saves(ctx)
    words = [ctx.stage.omxsup, "run", *saves.on_node(), "--", "sh", "-c", "echo; exec sleep 1000"]
    nested = f"import subprocess; run = subprocess.Popen({words}, stdout=-1); run.stdout.readline(); child = run.pid"
    for setup, is_restored in (CHILD, False), (nested, False), (nested, True):
        job = saving_job(saves, "")
        if is_restored:
            saves.save_and_end(job)
            job = saves.restored()
        saves.answers(job, f"exec({setup!r})", None)
        pids = sorted((row["pid"] for row in saves.rows()), reverse=True)
        for pid in pids if setup == CHILD else ():
            saves.call("migrate", pid, "home")
        ctx.expect(len(pids) == 2 and len(saves.jobs()) == 1, f"the processes are {pids}, in {saves.jobs()}")
        for pid in pids:
            os.kill(pid, signal.SIGTERM)
        expect_saved_with_child(saves, job)


def case_programs_that_start_on_a_node_are_saved_at_any_moment(ctx):
    saves = Saves(ctx)
    worker = "until [ -e stop ]; do /bin/true || echo failed >&2; echo; done"
    job = saves.start("run", *saves.on_node(), "--save-to", saves.file, "--", "sh", "-c",
                      f"{worker} & {worker} & {worker}; wait", start_new_session=True)
    for _ in ctx.sample(range(6)):
        for _ in range(100):
            saves.line_of(job)
        os.killpg(job.pid, signal.SIGTERM)
        is_ended(saves, job, -signal.SIGKILL, err=SAVED)
        job = saves.restore(*saves.on_node(), start_new_session=True)
    saves.write("stop", "")
    saves.ends(job, 0, err=r"\A(omxsup: warning: these files differ.*\n  \S+/stop: it is new\n)?\Z")


def close_output(job):
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), job.stdout.fileno())


def case_a_job_that_may_be_damaged_keeps_its_previous_save(ctx):
    saves = Saves(ctx)
    for is_untraced, reason in (True, "has run untraced"), (False, "has met a broken output"):
        job = saving_job(saves, "")
        saves.save(job.pid)
        previous = saves.file.read_bytes()
        if not is_untraced:
            close_output(job)
        command = "strace -o /dev/null true" if is_untraced else "/bin/echo 2>&-"
        os.write(job.stdin.fileno(), f"os.system('{command}'), open('{reason}', 'w'), signal.pause()\n".encode())
        await_value((saves.work / reason).exists, bool, "the end of the command")
        job.terminate()
        is_ended(saves, job, -signal.SIGTERM, err=reason)
        ctx.expect(saves.file.read_bytes() == previous, f"the job {reason}, but is saved")
        saves.file.unlink()


def case_a_guest_stops_at_its_signal_and_the_save_before_a_hang_up_is_kept(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "import threading")
    saves.save(job.pid)
    previous = saves.file.stat().st_ino
    saves.await_guest(job.pid)
    saves.answers(job, "threading.Thread(target=time.sleep, args=[1000], daemon=True).start()", None)
    threads = os.listdir(f"/proc/{guests_of(job.pid)[0]}/task")
    with saver_held(saves):
        job.send_signal(signal.SIGHUP)
        await_value(lambda: any(map(processes.is_stopped, threads)), bool, "the guest to stop")
        close_output(job)
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)
    ctx.expect(os.stat(f"{saves.file}.earlier").st_ino == previous, "the previous save is not kept")
    expect_restored(saves, "threading.active_count()", 2)


def case_the_last_save_is_tried_again_and_says_why_it_fails(ctx):
    saves = Saves(ctx)
    job = saves.answerer(ACCEPTS_LATE, "--home", "--save-to", saves.file)
    with saver_held(saves):
        job.terminate()
        await_value(lambda: all(map(processes.is_stopped, os.listdir(f"/proc/{job.pid}/task"))), bool, "its stop")
        saves.write("stopped", "")
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)
    expect_restored(saves, "client.recv(8)", b"accepted")
    (saves.work / "stopped").unlink()
    for setup, reason in (ACCEPTS_LATE, "a connection waits"), ("network = socket.socket()", "a network socket"):
        job = saving_job(saves, setup)
        job.terminate()
        is_ended(saves, job, -signal.SIGTERM, err=f"the job is not saved to .*{reason}")


def case_a_process_that_waits_for_its_last_save_does_not_migrate(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, CHILD)
    saves.call("migrate", job.pid, "home")
    with saver_held(saves) as has_come:
        job.terminate()
        await_value(has_come, bool, "a saver")
        saves.ends(saves.start("migrate", job.pid, ctx.stage.node().address), FAILURE, err="its job is being saved")
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)


def case_guests_return_after_a_save_that_a_hang_up_has_met(ctx):
    saves = Saves(ctx)
    job = saving_job(saves, "signal.signal(signal.SIGHUP, lambda *_: os.write(1, b'reloaded\\n'))\n" + CHILD
                     + "if not child: os._exit(0)")
    child = int(saves.ask(job, "child"))
    await_value(lambda: pathlib.Path(f"/proc/{child}/syscall").read_text(), lambda now: now[:3] == "34 ", "its pause")
    with saver_held(saves) as has_come:
        os.kill(child, signal.SIGHUP)
        await_value(has_come, bool, "a saver")
        saves.call("save", job.pid, f"{saves.file}.manual")
    ctx.expect(saves.line_of(job).startswith("reloaded"), "the handler has not run")
    saves.await_guest(job.pid)
    saves.finish(job)

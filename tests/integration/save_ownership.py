"""A save file belongs to one unfinished job, and a job with --save-to stays one and tells what is in its way."""
import os
import re
import signal

from automatic_saves import OFTEN, await_next_save, await_save_of_the_present, expect_restored, is_ended, saving_job
from control_guards import write_policy
from harness.cluster import await_value
from saving import QUIET, SAVED, Saves

LOCKS = "memory = ctypes.create_string_buffer(64); assert libc.mlock(memory, 64) == 0"
INTERRUPTED_CHILD = b"os.system('kill -INT $$') and sys.exit(1)\n"


def refuses_to_run(saves, naming):
    saves.fails("run", "--save-to", saves.file, "true", naming=naming)


def case_a_rerun_spares_the_save_of_an_unfinished_job(ctx):
    saves = Saves(ctx)
    endings = {"a shutdown": lambda job: job.terminate(), "a kill": lambda job: job.kill(),
               "cancel": lambda job: saves.call("cancel", job.pid),
               "an interrupted child": lambda job: os.write(job.stdin.fileno(), INTERRUPTED_CHILD),
               "a child's death": lambda job: os.write(job.stdin.fileno(), b"sys.exit(137)\n")}
    for name, end in endings.items():
        job = saving_job(saves, "word = 'only'")
        refuses_to_run(saves, f"the job of process {job.pid} saves itself there")
        saves.save(job.pid)
        end(job)
        job.wait(ctx.stage.timeout_s)
        refuses_to_run(saves, f"has not finished; continue that with `omxsup restore {saves.file}`")
        job.communicate()
        ctx.complaints += [f"{name}: {line}" for line in ctx.stage.leftover_processes()]
        expect_restored(saves, "word", "only")


def case_a_line_that_has_run_to_its_end_runs_again_at_once(ctx):
    saves = Saves(ctx)
    write_policy(ctx, b"job-history = false\n")
    waits_for_save = 'while [ "$(cksum <"$0")" = "$1" ]; do sleep 0.05; done; exit 7'
    script = '"$0" run --home --save-to "$1" --save-every 1s sh -c "$2" "$1" "$(cksum <"$1")"; echo $?; ' * 3
    saves.file.touch(0o600)
    ctx.user.give(saves.file)
    shell = ctx.start(["sh", "-c", script, ctx.stage.omxsup, saves.file, waits_for_save], env=ctx.stage.environment())
    saves.ends(shell, 0, out=r"\A(7\n){3}\Z", err=QUIET)
    ctx.expect(not list(saves.file.parent.glob("job.omx?*")), "the save of a finished job is kept")


def case_a_save_keeps_that_of_another_unfinished_job(ctx):
    saves = Saves(ctx)
    saves.save_and_end(saves.answerer("word = 'first'"))
    kept = saves.file.with_name(f"job.omx.{saves.info()['id']}")
    second = saves.answerer("word = 'second'")
    saves.call("save", second.pid, saves.file, err=f"may not have finished; that is now {kept}$")
    saves.save_and_end(second)
    saves.fails("restore", "--save-to", kept, saves.file, naming="has not finished")
    owner = saves.restored("--save-to", saves.file)
    third = saves.answerer()
    saves.fails("save", third.pid, saves.file, naming="saves itself there")
    saves.finish(third)
    saves.answers(owner, "word", "second")
    saves.finish(owner)
    saves.file = kept
    expect_restored(saves, "word", "first")


def case_a_new_job_keeps_the_save_of_one_that_has_failed(ctx):
    saves = Saves(ctx)
    saves.save_and_end(saves.answerer("word = 'first'"))
    kept = saves.file.with_name(f"job.omx.{saves.info()['id']}")
    saves.finish(saves.restore())
    job = saving_job(saves, "")
    job.terminate()
    is_ended(saves, job, -signal.SIGKILL, err=f"that is now {kept}")
    saves.file = kept
    expect_restored(saves, "word", "first")


def case_a_restore_spares_a_later_save_and_marks_none_when_it_fails(ctx):
    saves = Saves(ctx)
    saves.save_and_end(saves.answerer())
    saves.refuses_to_restore("nobody listens", "--on", "unix:nothing")
    later = saves.file.with_name("later.omx")
    job = saves.restored("--save-to", later)
    job.terminate()
    is_ended(saves, job, -signal.SIGKILL, err=SAVED)
    saves.refuses_to_restore("has not finished", "--save-to", later)
    job = saves.start("restore", later)
    saves.answers(job, "6 * 7", 42)
    saves.save_and_end(job)
    saves.finish(saves.restore(), err=f"saved itself to {later}, and does so again only with --save-to")


def case_a_job_whose_node_expels_it_stays_a_job(ctx):
    saves = Saves(ctx)
    node = saves.node("alpha").address
    job = saves.answerer("count = 0", "--on", node, "--name=long", "--save-to", saves.file, OFTEN)
    plain = saves.answerer("", "--on", node, "--name=plain")
    await_next_save(saves)
    saves.call("ctl", "expel")
    for each in job, plain:
        saves.answers(each, "os.system('exit 3') >> 8", 3)
        saves.has_left_node(each.pid)
    saves.answers(job, "(count := 1)", 1)
    await_save_of_the_present(saves)
    saves.call("ctl", "noblock")
    saves.call("migrate", plain.pid, node)
    saves.is_at(plain.pid, "alpha")
    saves.call("ctl", "expel")
    saves.has_left_node(plain.pid)
    saves.call("cancel", "plain")
    saves.ends(plain, -signal.SIGTERM)
    job.terminate()
    job.wait(ctx.stage.timeout_s)
    saves.ends(job, -signal.SIGKILL, err="the job is saved")
    saves.call("jobs", "long", out=rf"^State +saved(.|\n)*^Save file +{saves.file}$")
    expect_restored(saves, "count", 1, QUIET)


def case_a_job_without_a_node_can_be_detached(ctx):
    saves = Saves(ctx)
    job = saves.answerer("", "--home", "--name=here")
    saves.call("detach", job.pid)
    saves.is_untraced(job.pid)
    saves.finish(job)


def case_a_job_tells_early_and_once_what_keeps_it_from_being_saved(ctx):
    saves = Saves(ctx)
    _, inherited = os.pipe()
    holder = saves.answerer(pass_fds=[inherited])
    obstacles = [(LOCKS, ("--home",), "is locked, so .*--save-secrets", {}),
                 (LOCKS, saves.on_node(), "has locked memory, so .*--save-secrets", {}),
                 ("libc.prctl(4, 0)", ("--home",), "non-dumpable", {}),
                 ("libc.inotify_init()", saves.on_node(), "inotify", {}),
                 ("", ("--home",), "a pipe to a process outside", {"pass_fds": [inherited]}),
                 ("sockets = [socket.socket()]", saves.on_node(), "a network socket", {})]
    jobs = [saves.answerer(setup, *place, "--save-to", f"{saves.file}{number}", **how)
            for number, (setup, place, _, how) in enumerate(obstacles)]
    sound = [saves.answerer(LOCKS + "; pair = socket.socketpair(), os.pipe(), select.epoll()", *place, "--save-secrets",
                            "--save-to", f"{saves.file}.{place[0]}") for place in (("--home",), saves.on_node())]
    for job, (_, _, words, _) in zip(jobs, obstacles):
        said = saves.error_line_of(job)
        ctx.expect(re.search(rf"the job cannot be saved to .* as it is now: process {job.pid} .*{words}", said), said)
    # The next line is about a new kind of obstacle, so the checks have gone on.
    saves.answers(jobs[-1], "sockets.append(socket.socket())", None)
    saves.answers(jobs[-1], "libc.prctl(4, 0)", 0)
    ctx.expect("non-dumpable" in (said := saves.error_line_of(jobs[-1])), f"a later check says {said!r}")
    for job in *jobs, *sound, holder:
        saves.finish(job, QUIET)


def case_the_line_about_the_last_save_leaves_no_trace_in_the_output(ctx):
    saves = Saves(ctx)
    log = saves.work / "log"
    for redirections in ">log 2>&1", ">>log 2>&1", ">log 2>log":
        log.unlink(missing_ok=True)
        job = saves.start("run", "--home", "--save-to", saves.file, "sh", "-c", "echo before; read line; echo $line",
                          before=["sh", "-c", f'exec "$@" {redirections}', "sh"])
        await_value(lambda: log.exists() and log.read_text(), bool, "its output")
        job.terminate()
        is_ended(saves, job, -signal.SIGKILL)
        ctx.expect(re.match(SAVED, log.read_text().removeprefix("before\n")), f"the log has {log.read_text()!r}")
        saves.ends(saves.restore(), 0, err=QUIET, given=b"after\n")
        ctx.expect(log.read_text() == "before\nafter\n", f"{redirections}: the log has {log.read_text()!r}")

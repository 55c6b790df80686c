"""Effects that a recovered process may make twice: output to a terminal, and files under "repeat".

See docs/reference/recovery.md.

The node takes no checkpoints, so each guest has only the one with which it left, as a large one would.
"""
import contextlib
import os
import re
import signal

from checkpoints import STEPS
from context import read_line, wait_until
from harness.killer import RECOVERY_LINE, REPEATED_OUTPUT
from harness.mortal_nodes import mortal_cluster
from live_checkpoints import Marked
from recovering import Screen, in_work

NODE = ["--without=checkpoints"]


@contextlib.contextmanager
def after_effects(ctx, at_home, away, mode="repeat", policy=""):
    """The node dies at the end of the block. The guest then has `out`, `err` and `status`."""
    ctx.stage.fresh_work()
    with mortal_cluster(ctx, lab7=NODE) as site:
        site.write_policy(policy)
        guest = Marked(ctx, site, "import fcntl, shutil\n" + at_home, away, "print('done')", node=None,
                       options=["--grace=0", *[f"--recover={mode}"] * bool(mode)])
        guest.run_step()
        site.send(guest.pid, "lab7")
        guest.run_step()
        yield guest
        shown = site.rows()[guest.pid]["protection"]
        site.crash("lab7")
        guest.next()
        guest.out, guest.err = guest.job.communicate(timeout=ctx.stage.timeout_s)
        guest.status = guest.job.returncode
        ctx.expect((shown, guest.status) in [("protected", 0), ("exposed", 125)], f"{away}: {shown}, {guest.err}")


def outcome(ctx, *steps, **more):
    with after_effects(ctx, *steps, **more) as guest:
        return guest


def named_files(guest):
    names = re.search(r"; it may write these files again: (.*)", guest.err.decode())
    return sorted(map(os.path.basename, names[1].split(", "))) if names else guest.err


def status_after_a_look(ctx, at_home, away, name):
    """A file that another process has read cannot be taken back, so it is repeated or the guest is lost."""
    with after_effects(ctx, at_home, away) as guest:
        in_work(ctx, name).read_text()
    return guest.status


def case_only_a_terminal_gets_output_twice(ctx):
    for at_home, away in [("", "print('result')"), ("", "os.write(2, b'result')"),
                          ("os.dup2(2, 5)", "os.write(5, b'result')"),
                          ("open('frame', 'w').write('old')", "open('frame').read(); open('frame', 'w').close()"),
                          ("master, slave = os.openpty()", "os.write(slave, b'result')")]:
        ctx.expect(outcome(ctx, at_home, away, mode=None).status == 125, f"{away} is repeated")


def case_each_record_reaches_a_file_on_stderr_once(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        code = "import os; print(os.getpid())" + STEPS
        job = site.cluster.start("sh", "-c", 'exec "$@" 2>rejects', "sh", ctx.stage.omxsup, "run", "--grace=0",
                                 "/usr/bin/python3", "-uSc", code, "os.write(2, b'record\\n')", "")
        site.send(int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)), "lab7")
        in_work(ctx, "1").touch()
        wait_until(ctx, lambda: in_work(ctx, "rejects").stat().st_size, "it writes no record")
        site.crash("lab7")
        in_work(ctx, "2").touch()
        job.communicate(timeout=ctx.stage.timeout_s)
        rejects = in_work(ctx, "rejects").read_bytes()
        ctx.expect((job.returncode, RECOVERY_LINE.subn(b"", rejects)) == (0, (b"record\n", 1)), rejects)


def case_a_signal_for_a_new_action_does_not_reach_the_former_one(ctx):
    """Its sender may have learnt of the new handler from a file that a rollback would remove."""
    with after_effects(ctx, "import signal; signal.signal(signal.SIGINT, print)",
                       "signal.signal(signal.SIGINT, lambda *_: None); os.mkdir('ready', 0o700)", mode=None) as guest:
        guest.is_now("protected")
        os.kill(guest.pid, signal.SIGINT)
        guest.is_now("exposed")


def case_the_terminal_says_that_output_appears_again(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        screen = Screen(ctx, site, "/usr/bin/python3", "-uSc", "import os; print(os.getpid())" + STEPS,
                        "os.write(1, b'step\\n')", "")
        site.send(int(screen.read_line()), "lab7")
        in_work(ctx, "1").touch()
        screen.read_line()
        site.crash("lab7")
        in_work(ctx, "2").touch()
        shown = b"".join(screen.read_to_end()[1:])
        screen.job.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect(re.fullmatch(rb"step\nomxsup: .*" + REPEATED_OUTPUT + rb"\nstep\n", shown), shown)
        ctx.expect(screen.job.returncode == 0, "the job has failed")


SNAPSHOTS = """os.makedirs('frames', exist_ok=True)
with open('new', 'w') as state:
    state.write('state'); state.flush(); os.fsync(state)
os.replace('new', 'state'); open('new', 'w').close(); shutil.copy('state', 'frames/copy')
with open('data.h5', 'w+') as data:
    fcntl.flock(data, fcntl.LOCK_EX | fcntl.LOCK_NB); data.write('data')
os.pwrite(table, b'H', 0); os.write(table, b' row'); os.close(table)"""


def case_repeat_writes_files_again_and_names_them(ctx):
    guest = outcome(ctx, "table = os.open('table', os.O_RDWR | os.O_CREAT, 0o644); os.write(table, b'head')\n"
                    "os.mkdir('frames')", SNAPSHOTS, mode=None, policy="recover = 'repeat'")
    ctx.expect(named_files(guest) == ["copy", "data.h5", "new", "state", "table"], guest.err)
    found = [in_work(ctx, name).read_text() for name in ("state", "frames/copy", "data.h5", "table")]
    ctx.expect(found == ["state", "state", "data", "Head row"], found)


def case_repeat_lets_a_file_be_emptied_and_locked_again(ctx):
    """HDF5 opens an older file before it replaces its content."""
    guest = outcome(ctx, "open('data.h5', 'w').write('old')", """open('data.h5', 'r+').close()
with open('data.h5', 'w+') as data:
    fcntl.flock(data, fcntl.LOCK_EX | fcntl.LOCK_NB); data.write('new')""")
    ctx.expect((named_files(guest), in_work(ctx, "data.h5").read_text()) == (["data.h5"], "new"), guest.err)


def case_repeat_survives_a_look_at_the_log(ctx):
    with after_effects(ctx, "log = open('log', 'wb', 0)", "log.write(b'line ')") as guest:
        in_work(ctx, "log").read_text()
    ctx.expect((named_files(guest), in_work(ctx, "log").read_text()) == (["log"], "line "), guest.err)


def case_repeat_keeps_what_others_have_appended(ctx):
    with after_effects(ctx, "log = open('log', 'ab', 0)", "log.write(b'line ')") as guest:
        with open(in_work(ctx, "log"), "a") as log:
            log.write("other ")
    ctx.expect((named_files(guest), in_work(ctx, "log").read_text()) == (["log"], "line other line "), guest.err)


def case_repeat_does_not_cover_messages_and_locks(ctx):
    locked = "file = open('file', 'w'); fcntl.flock(file, fcntl.LOCK_EX)"
    for at_home, away in [("", "print('result')"), (locked, "file.close()"),
                          ("table = open('table', 'wb+', 0); table.write(b'old'); fcntl.lockf(table, fcntl.LOCK_EX)",
                           "os.pwrite(table.fileno(), b'new', 0)"),
                          ("table = open('table', 'wb', 0); table.write(b'old')",
                           locked + "; os.pwrite(table.fileno(), b'new', 0)")]:
        ctx.expect(outcome(ctx, at_home, away).status == 125, f"{away} is repeated")
    for away, name in [("open('run.lock', 'w')", "run.lock"), (locked, "file"),
                       ("file = open('file', 'w'); fcntl.lockf(file, fcntl.LOCK_EX)", "file")]:
        ctx.expect(status_after_a_look(ctx, "", away, name) == 125, f"{away} is repeated")


LOCKS = [("os.mkdir('turn')", "os.rmdir('turn')"), ("open('turn', 'x').write('me')", "os.remove('turn')"),
         ("os.link('data', 'turn')", "os.remove('turn')"), ("os.symlink('data', 'turn')", "os.remove('turn')"),
         ("os.rename('data', 'turn')", "os.rename('turn', 'data')")]


def case_repeat_does_not_take_or_release_a_lock_file_twice(ctx):
    """The write cannot be taken back, so neither can the lock under which it is made."""
    data = "open('data', 'w').write('x' * 5000); table = os.open('data', os.O_WRONLY); "
    for take, release in LOCKS:
        ctx.expect(outcome(ctx, data, take + "; os.write(table, b'y')").status == 125, f"{take} is repeated")
        ctx.expect(outcome(ctx, data + take, release).status == 125, f"the release after {take} is repeated")


def case_repeat_does_not_change_what_a_second_run_needs(ctx):
    table = "table = os.open('table', os.O_RDWR | os.O_CREAT, 0o644); os.write(table, b'old'); "
    update = "os.pwrite(table, b'new', 0)"
    for at_home, away in [("os.remove('table')", update), ("fcntl.fcntl(table, fcntl.F_OFD_SETLK, bytes(32))", update),
                          ("", "os.truncate('table', 0)"), ("", "os.ftruncate(table, 0)")]:
        ctx.expect(outcome(ctx, table + at_home, away).status == 125, f"{away} is repeated after {at_home!r}")
    status = status_after_a_look(ctx, table + "os.chmod('table', 0o444)", "shutil.copy('table', 'copy')", "copy")
    ctx.expect(status == 125, "a file that it has made read-only is written again")
    with after_effects(ctx, table + "fcntl.lockf(table, fcntl.LOCK_EX)", "os.write(table, b'row')") as guest:
        in_work(ctx, "table").read_text()
    ctx.expect(guest.status == 125, "an append under a lock is repeated")


def case_repeat_does_not_rename_a_new_file_over_old_data(ctx):
    guest = outcome(ctx, "open('log', 'w').write('old')", "os.rename('log', 'log.1'); open('log', 'w').close()")
    ctx.expect((guest.status, in_work(ctx, "log.1").read_text()) == (125, "old"), guest.err)


def case_repeat_keeps_the_results_of_removed_inputs(ctx):
    guest = outcome(ctx, "open('input', 'w').write('x' * 5000)",
                    "open('results', 'w').write(open('input').read()); os.remove('input')")
    ctx.expect((guest.status, in_work(ctx, "results").read_text()) == (125, "x" * 5000), guest.err)
    guest = outcome(ctx, "results = open('results', 'ab', 0); open('input', 'w').write('x')",
                    "if os.path.getsize('input'): results.write(b'row'); open('input', 'w').close()")
    ctx.expect((named_files(guest), in_work(ctx, "results").read_text()) == (["input", "results"], "row"), guest.err)

"""What `restore` does and says about files that have changed since the save."""
import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile

from harness import isolation
from saving import QUIET, RAN_ON, Saves
from terminal import PROMPT, Terminal

CLOSES = """def put(name, text, mode='w'):
    with open(name, mode) as file: return file.write(text)
os.mkdir('deep'); os.mkdir('deep/er')
for name in 'same', 'appended', 'deep/er/rewritten', os.environ['TMPDIR'] + '/gone': put(name, '1')
"""


def named_files(saves, said):
    return dict(re.findall(rf"^  {saves.file.parent}/(\S+): it (?:is|has) (.*)$", said, re.M))


def job_with_closed_files(saves, *options):
    temporary = saves.file.with_name("temporary")
    temporary.mkdir()
    saves.ctx.user.give(temporary)
    return saves.answerer(CLOSES, *options, env={"TMPDIR": str(temporary)}), temporary


def case_a_restore_names_closed_files_that_differ_and_alters_none(ctx):
    saves = Saves(ctx)
    (saves.work / "todo").mkdir()
    ctx.user.give(saves.work / "todo")
    os.mkfifo(saves.work / "todo/old")  # It is not noted, like a file from before the job.
    job, temporary = job_with_closed_files(saves, *saves.on_node())
    # The second save has to know what the job did before its first restore.
    saves.save_and_end(job)
    job = saves.restored()
    saves.save(job.pid)
    saves.answers(job, "put('same', '1'), put('appended', '2', 'a'), put('deep/er/rewritten', '2')", (1, 1, 1))
    saves.answers(job, "put('new\\x1b', ''), os.mkdir('lock'), os.remove('todo/old')", (0, None, None))
    job.kill()
    saves.ends(job, -signal.SIGKILL, err=QUIET)
    ctx.complaints += ctx.stage.leftover_processes()
    (temporary / "gone").unlink()
    wanted = {"work/appended": "changed", "work/deep/er/rewritten": "changed", "work/new?": "new", "work/lock": "new",
              "temporary/gone": "missing", "work/todo": "had a file removed or renamed"}
    for options in (), ("--accept", "appended"):
        _, said = saves.ends(saves.restore(*options), 7, err=rf"\A{RAN_ON}", given=b"")
        ctx.expect(named_files(saves, said) == wanted, f"it says {said}")
        wanted.pop("work/appended", None)
    ctx.expect((saves.work / "appended").read_text() == "12" and not (temporary / "gone").exists(), "it alters a file")


def case_a_restore_in_the_home_directory_names_no_file_of_omxsup(ctx):
    saves = Saves(ctx)
    job = saves.answerer(f"os.chdir({ctx.stage.directory!r})", *saves.on_node())
    saves.save_and_end(job)
    environment = ctx.stage.environment()
    for variable in "XDG_CACHE_HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME":
        path = pathlib.Path(environment[variable], "omxsup", "later")
        subprocess.run(["install", "-D", "-o", ctx.user.name, "/dev/null", path], check=True)
    saves.write("later", "")
    _, said = saves.ends(saves.restore(), 7, err="differ", given=b"")
    named = [path for path in named_files(saves, said) if path.endswith("/later")]
    ctx.expect(named == ["work/later"], f"it says {said}")


def case_a_removed_file_is_noticed_in_a_directory_above_those_of_omxsup(ctx):
    saves = Saves(ctx)
    os.mkfifo(saves.work / "old")  # It is not noted, like a file from before the job.
    job = saves.answerer("", "--home", "--name=job")
    saves.save(job.pid)
    saves.answers(job, "os.remove('old')", None)
    saves.finish(job)
    _, said = saves.ends(saves.restore(env={"XDG_CACHE_HOME": str(saves.work / ".cache")}), 7, err="differ", given=b"")
    ctx.expect(named_files(saves, said).get("work") == "had a file removed or renamed", f"it says {said}")


def case_a_restore_says_when_its_search_has_met_the_bound(ctx):
    saves = Saves(ctx)
    (saves.work / "many").mkdir()
    # Links are the cheapest entries, but a file can have only so many.
    for number in range(100_001):
        path = saves.work / f"many/{number}"
        path.touch() if number % 50_000 == 0 else os.link(path.with_name(str(number - 1)), path)
    job = saves.answerer("open('state', 'w').close()", "--home")
    saves.save_and_end(job)
    saves.write("state", "changed")
    saves.finish(saves.restore(), err=r"/state: it has changed\n.*not all of them are compared")


def case_a_restore_asks_only_in_the_foreground_of_a_terminal(ctx):
    saves = Saves(ctx)
    saves.write("input", "first")
    job = saves.start("run", "--name=j", "sh", "-c",
                      "echo 1 >state; exec 3<input; echo ready; until [ -e go ]; do sleep .05; done")
    saves.save_and_end(saves.ready(job))
    saves.write("state", "2")
    saves.write("go", "")
    terminal = Terminal(ctx.stage, ["/bin/bash", "--norc", "--noediting", "-i"])
    restore = f"{ctx.stage.omxsup} restore {saves.file}"
    question = r"state: it has changed\s+omxsup: restore the job all the same\? \[y/N\] "

    def play(*steps):
        for keys, pattern in steps:
            os.write(terminal.master, keys.encode())
            if not terminal.wait_for(pattern):
                raise RuntimeError(terminal.transcript())
    play(("", PROMPT), (f"{restore} & wait $!; echo status $?\n", "status 0"))
    ctx.expect(b"\x1b[K" not in terminal.said, "in the background it erases the line")
    asks = f"{restore}; echo status $?\n", question
    play(asks, ("\n", r"declined(.|\n)*status 125"), asks, ("y\n", "status 0"), asks)
    saves.write("input", "other")
    play(("y\n", r"input: its content has changed(.|\n)*status 125"))
    terminal.close()


def case_a_restore_goes_on_with_accepted_files(ctx):
    saves = Saves(ctx)
    # A save has copies of the files in /tmp.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        saves.work = pathlib.Path(directory)
        ctx.user.give(directory)
        accept_files(ctx, saves)


def accept_files(ctx, saves):
    for name in "script", "input", "mapped":
        saves.write(name, "0123")
    job = saves.answerer(f"os.chdir('{saves.work}')\n"
                         "script, source = open('script', 'rb', 0), open('input', 'rb', 0); script.read(2)\n"
                         "logs = [open(name, 'wb', 0) for name in ('deleted', 'rotated', 'longer')]\n"
                         "[log.write(b'saved ') for log in logs]\n"
                         "memory = mmap.mmap(os.open('mapped', os.O_RDWR), 0)", "--home")
    saves.save_and_end(job)
    for name in "deleted", "input", "mapped":
        (saves.work / name).unlink()
    for name, text in ("script", "0123 # new"), ("rotated", ""), ("longer", "saved and more "):
        saves.write(name, text)
    saves.refuses_to_restore("by --accept PATH")
    accepted = [f"--accept={saves.work / name}"
                for name in ("script", "input", "deleted", "rotated", "longer", "mapped")]
    saves.refuses_to_restore(r"saved:\n  \S+/mapped: it is missing, and cannot be accepted.*\nput", *accepted)
    ctx.expect(not (saves.work / "deleted").exists(), "a refused restore has made a file")
    saves.write("mapped", "abcd")
    job = saves.restore(*accepted)
    saves.answers(job, "script.read(), source.read(), memory[:]", (b"23 # new", b"", b"abcd"))
    saves.answers(job, "[log.write(b'then') for log in logs]", [4] * 3)
    saves.finish(job, err="deleted is missing, so the job gets an empty file")
    logs = [(saves.work / name).read_text() for name in ("deleted", "rotated", "longer")]
    ctx.expect(logs == ["then", "then", "saved and more then"] and not (saves.work / "input").exists(), logs)


def case_a_restore_cuts_no_lines_of_another_job(ctx):
    saves = Saves(ctx)
    appends = "log = open('log', 'ab', 0)"
    job, other = saves.answerer(appends, "--home"), saves.answerer(appends)
    saves.save_and_end(job)
    saves.answers(other, "log.write(b'other ')", 6)
    saves.refuses_to_restore("grown by 6 bytes, which the job has not written")
    job = saves.restore("--truncate-outputs")
    saves.answers(job, "log.write(b'own ')", 4)
    saves.finish(job, err="they stay")
    saves.finish(other)
    saves.refuses_to_restore("a process outside the job has had it open for writing", "--truncate-outputs")
    ctx.expect((text := (saves.work / "log").read_text()) == "other own ", f"the file has {text!r}")


def case_warnings_and_a_restored_job_share_a_log_without_harm(ctx):
    saves = Saves(ctx)
    job = saves.answerer("log = open('log', 'wb', 0); log.write(b'saved\\n')", "--home")
    saves.save(job.pid)
    saves.answers(job, "log.write(b'lost\\n')", 5)
    saves.finish(job)
    job = saves.restore("--truncate-outputs", before=["sh", "-c", 'exec "$@" 2>>log', "sh"])
    saves.answers(job, "log.write(b'again\\n')", 6)
    saves.finish(job)
    text = (saves.work / "log").read_text()
    ctx.expect(re.fullmatch(rf"saved\n{RAN_ON}omxsup: .* is cut to 6 bytes.*\nagain\n", text), text)


@contextlib.contextmanager
def name_service(ctx):
    """It has the cache and the socket of sssd."""
    if not isolation.enter_private_mounts():
        ctx.skip("another /var/lib needs root")
    subprocess.run(["mount", "-t", "tmpfs", "state", "/var/lib"], check=True)
    try:
        for directory in "mc", "pipes":
            os.makedirs(f"/var/lib/sss/{directory}")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind("/var/lib/sss/pipes/nss")
            os.chmod("/var/lib/sss/pipes/nss", 0o666)
            listener.listen()
            yield listener
    finally:
        subprocess.run(["umount", "--lazy", "/var/lib"], check=True)


def case_a_restore_needs_neither_the_cache_nor_the_socket_of_sssd(ctx):
    saves, cache = Saves(ctx), "/var/lib/sss/mc/passwd"
    with name_service(ctx) as listener:
        with open(cache, "w") as file:
            file.write("old")
        job = saves.answerer(f"fd = os.open('{cache}', 0); memory = mmap.mmap(fd, 0, prot=mmap.PROT_READ)\n"
                             "client = socket.socket(socket.AF_UNIX); client.connect('/var/lib/sss/pipes/nss')")
        with listener.accept()[0]:
            saves.save_and_end(job)
        with open(cache, "w") as file:
            file.write("renewed")
        job = saves.restore()
        saves.answers(job, "memory[:], os.pread(fd, 9, 0), client.recv(1)", (b"old", b"old", b""))
        saves.finish(job, QUIET)

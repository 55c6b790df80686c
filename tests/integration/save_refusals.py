"""What `save` and `restore` refuse, and that a refusal or a failure harms neither the job nor an earlier file."""
import contextlib
import fcntl
import os
import pathlib
import re
import signal
import socket
import struct
import subprocess

import holders
from context import wait_until
from denials import need_landlock
from harness import isolation
from interface import FAILURE
from policy_rules import rule
from saving import QUIET, Saves
from ushering import tight_home

# Each expression gives a descriptor, which the job can close again.
DESCRIPTORS = {
    "socket.create_server(('127.0.0.1', 0)).detach()": "a network socket",
    "socket.socket(type=socket.SOCK_DGRAM).detach()": "a network socket",
    "os.dup(outside_pipe)": "a pipe to a process outside the job",
    "os.dup(outside_socket)": "a connection to a process outside the job",
    "os.dup(outside_counter)": "an eventfd that process .* outside the job",
    "os.open('/dev/ptmx', os.O_RDWR | os.O_NOCTTY)": "a device",
    "libc.inotify_init()": "inotify",
    "os.pidfd_open(os.getppid())": "a pidfd of a process outside the job",
    "(fd := os.open('leased', os.O_CREAT), fcntl.fcntl(fd, fcntl.F_SETLEASE, fcntl.F_RDLCK))[0]": "signals",
}
SECRET = "memory = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE); memory[:6] = b'secret'\n"
ADDRESS = "ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(memory)))"
# The filter has one instruction, which allows every call.
FILTER = ("code = ctypes.c_uint64(0x7fff0000_00000006); libc.prctl(38, 1, 0, 0, 0)\n"
          "assert libc.prctl(22, 2, (ctypes.c_long * 2)(1, ctypes.addressof(code))) == 0")


def refuses_to_save(saves, job, pattern, *options):
    saves.call("save", "--exit", *options, job.pid, saves.file, status=FAILURE, out=r"\A\Z",
               err=rf"\Aomxsup: job {job.pid} is not saved: {pattern}.*\n\Z")


def expect_only_whole_file(saves, content):
    saves.expect(saves.file.read_bytes() == content, "the earlier file has changed")
    left = [path.name for path in saves.file.parent.iterdir() if "omx" in path.name]
    saves.expect(left == [saves.file.name], f"the save leaves {left}")


def case_a_save_names_the_descriptor_that_it_refuses(ctx):
    saves = Saves(ctx)
    reader, writer = os.pipe()
    ours, theirs = socket.socketpair()
    outside = {"outside_pipe": writer, "outside_socket": theirs.fileno(), "outside_counter": os.eventfd(0)}
    # A save sees only the descriptors of its own user.
    holder = saves.answerer(pass_fds=[outside["outside_counter"]])
    for expression, what in DESCRIPTORS.items():
        passed = {name: fd for name, fd in outside.items() if name in expression}
        setup = f"globals().update({passed}); fd = {expression}; [os.close(each) for each in {list(passed.values())}]"
        job = saves.answerer(setup, *saves.on_node(), pass_fds=passed.values())
        fd = saves.ask(job, "fd")
        refuses_to_save(saves, job, rf"process {job.pid} \(python3\): descriptor {fd} is .*{what}")
        ctx.expect(not saves.file.exists(), f"{expression}: the refusal leaves a file")
        saves.answers(job, "os.close(fd)", None)
        saves.finish(job)
    saves.finish(holder)


def case_a_connection_is_not_taken_for_a_redirected_stream(ctx):
    saves = Saves(ctx)
    ours, theirs = socket.socketpair()
    fd = theirs.fileno()
    setup = f"os.dup2({fd}, 100, False); os.close({fd}); os.dup2(os.open('/dev/null', os.O_WRONLY), 2)"
    for options in (), saves.on_node():
        job = saves.answerer(setup, *options, pass_fds=[fd])
        refuses_to_save(saves, job, ".*descriptor 100 is a connection to a process outside the job")
        saves.finish(job)


def case_a_refusal_names_a_child_and_keeps_the_earlier_file(ctx):
    saves = Saves(ctx)
    job = saves.answerer("import subprocess", *saves.on_node())
    saves.save(job.pid)
    earlier = saves.file.read_bytes()
    child = saves.ask(job, "(child := subprocess.Popen(['sleep', '1000'], stdin=socket.socket())).pid")
    refuses_to_save(saves, job, rf"process {child} \(sleep\): descriptor 0 is a network socket")
    expect_only_whole_file(saves, earlier)
    saves.await_guest(job.pid)
    saves.fails("save", child, saves.file, naming="only a part of job")
    saves.answers(job, "child.kill() or child.wait()", -signal.SIGKILL)
    saves.save(job.pid)
    saves.finish(job)


def case_a_save_refuses_processes_that_it_cannot_bring_back(ctx):
    saves = Saves(ctx)
    segment = "number = libc.shmget(0, 4096, 0o600); libc.shmat(number, None, 0); libc.shmctl(number, 0, None)"
    for setup, what in ((segment, "System V shared memory"), (FILTER, "system call filter"),
                        ("assert libc.unshare(0x10000000) == 0", "namespace of its own|another user"),
                        ("os.mkdir('gone'); os.chdir('gone'); os.rmdir('../gone')", "working directory")):
        job = saves.answerer(setup)
        refuses_to_save(saves, job, rf"process {job.pid} \(python3\): .*({what})")
        saves.is_untraced(job.pid)
        saves.finish(job)
    # The child is saved alone, so its parent is outside.
    job = saves.answerer("memory = mmap.mmap(-1, 4096)\nif not (child := os.fork()): signal.pause()")
    child = saves.ask(job, "child")
    saves.fails("save", child, saves.file, naming=f"shared with process {job.pid}, which is outside the job")
    saves.answers(job, "os.kill(child, 9) or os.wait()[1]", 9)
    saves.finish(job)
    # The child asks to be traced by its parent.
    job = saves.answerer("if not (child := os.fork()): libc.ptrace(0, 0, 0, 0); signal.raise_signal(5)\nos.wait()")
    refuses_to_save(saves, job, rf"process {saves.ask(job, 'child')} \(python3\): process {job.pid} traces it")
    saves.answers(job, "os.kill(child, 9) or os.wait()[1]", 9)
    saves.finish(job)
    ctx.expect(not saves.file.exists(), "a refusal leaves a file")


def case_a_save_never_changes_the_status_of_a_zombie_that_was_not_dumpable(ctx):
    saves = Saves(ctx)
    job = saves.answerer("child = os.fork()\nif not child: libc.prctl(4, 0); os._exit(3)\n"
                         "os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)")
    if saves.ask(job, "open(f'/proc/{child}/stat').read().split()[-1]") == "0":
        refuses_to_save(saves, job, ".*hides its exit status")
    else:
        saves.save_and_end(job)
        job = saves.restored()
    saves.answers(job, "os.waitpid(child, 0)[1]", 3 << 8)
    saves.finish(job)


def case_a_save_is_no_way_out_of_a_policy(ctx):
    need_landlock(ctx)
    saves = Saves(ctx)
    saves.save_and_end(saves.answerer())
    (saves.work / "private").mkdir()
    rule(ctx, "deny-paths = '~/private'")
    saves.refuses_to_restore("cannot be enforced on a restored job")
    saves.fails("run", "--save-to", saves.file, "true", naming="cannot be saved")
    job = saves.answerer("", *saves.on_node())
    refuses_to_save(saves, job, f"process {job.pid} .*a policy confines it")
    saves.finish(job)


def case_secrets_are_saved_only_with_a_flag(ctx):
    saves = Saves(ctx)
    flags = "[word for word in ('lo', 'dd') if f' {word} ' in open('/proc/self/smaps').read().partition(" \
            f"'%x-' % {ADDRESS}.value)[2].partition('VmFlags')[2].splitlines()[0]], libc.prctl(3)"
    for setup, state in ((f"assert libc.mlock({ADDRESS}, 4096) == 0", (["lo"], 1)),
                         ("memory.madvise(mmap.MADV_DONTDUMP)", (["dd"], 1)), ("libc.prctl(4, 0)", ([], 0))):
        job = saves.answerer(SECRET + setup, *saves.on_node())
        refuses_to_save(saves, job, rf"process {job.pid} .*--save-secrets")
        ctx.expect(not saves.file.exists(), f"{setup}: the refusal leaves a file")
        saves.save(job.pid, "--save-secrets")
        saves.answers(job, "libc.prctl(3)", state[1])
        saves.save_and_end(job, "--save-secrets")
        job = saves.restore()
        saves.answers(job, "memory[:6]", b"secret")
        saves.answers(job, flags, state)
        saves.finish(job)
        saves.file.unlink()


def case_a_save_replaces_only_a_save(ctx):
    saves = Saves(ctx)
    job = saves.answerer()
    thesis = saves.write("thesis.tex", "irreplaceable")
    for target in thesis, saves.work, "/dev/null", "missing/job.omx":
        saves.fails("save", "--exit", job.pid, target, naming="is not saved")
    ctx.expect(thesis.read_text() == "irreplaceable", "another kind of file is replaced")
    saves.fails("save", job.pid, "/", naming="it is a directory")
    for umask in 0, 0o277:
        saves.save(job.pid, umask=umask)
        ctx.expect((mode := saves.file.stat().st_mode & 0o7777) == 0o600, f"umask {umask:o} gives the mode {mode:o}")
    saves.finish(job)


def case_an_interrupted_save_leaves_the_job_and_the_earlier_file(ctx):
    saves = Saves(ctx)
    job = saves.answerer("", *saves.on_node())
    saves.save(job.pid)
    earlier = saves.file.read_bytes()
    # The save reads an open file while the job is frozen, and would need hours for this one.
    saves.answers(job, "(huge := open('huge', 'wb')).truncate(1 << 40) > 0", True)
    for number, status, err in (signal.SIGINT, FAILURE, "interrupted"), (signal.SIGKILL, -signal.SIGKILL, ""):
        saver = saves.start("save", "--exit", job.pid, saves.file)
        wait_until(ctx, lambda: bytes_read_by(saver.pid) > 64 << 20, "the save does not read the open file")
        saver.send_signal(number)
        saves.ends(saver, status, out=r"\A\Z", err=err)
        saves.answers(job, "6 * 7", 42)
        expect_only_whole_file(saves, earlier)
        saves.await_guest(job.pid)
    saves.finish(job)


def bytes_read_by(pid):
    with open(f"/proc/{pid}/io") as file:
        return int(file.read().split()[1])


@contextlib.contextmanager
def small_disk(saves, mib):
    if not isolation.enter_private_mounts():
        saves.ctx.skip("a small file system needs root")
    disk = saves.file.parent / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m", "small", disk], check=True)
    saves.file = disk / saves.file.name
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


def case_a_full_disk_leaves_the_job_and_the_earlier_file(ctx):
    saves = Saves(ctx)
    with small_disk(saves, 40):
        job = saves.answerer("data = b'early'", *saves.on_node())
        saves.save(job.pid)
        earlier = saves.file.read_bytes()
        saves.answers(job, "len(data := os.urandom(40 << 20))", 40 << 20)
        refuses_to_save(saves, job, ".*No space left on device")
        expect_only_whole_file(saves, earlier)
        saves.answers(job, "len(data)", 40 << 20)
        saves.finish(job)
        job = saves.restore()
        saves.answers(job, "data", b"early")
        saves.finish(job)


def case_a_save_counts_only_when_the_outputs_are_on_the_disk(ctx):
    saves = Saves(ctx)
    job = saves.answerer("log = open('log', 'wb', 0); log.write(b'saved')", "--home")
    strace = ["strace", "-o", trace := saves.work / "trace"]
    saves.save(job.pid, before=[*strace, "-e", "trace=syncfs,/^rename", "-e", "signal=none"])
    ctx.expect(re.match(r"syncfs\(.*\nrename", trace.read_text()), f"the save has called {trace.read_text()}")
    earlier = saves.file.read_bytes()
    failing = [*strace, "-P", saves.work / "log", "-e", "inject=fsync:error=EDQUOT"]
    saves.ends(saves.start("save", "--exit", job.pid, saves.file, before=failing), FAILURE,
               err="is not saved: its output .*/log cannot be written to the disk: Disk quota exceeded")
    expect_only_whole_file(saves, earlier)
    saves.finish(job)


def case_a_restore_lists_the_files_that_have_changed(ctx):
    saves = Saves(ctx)
    paths = {name: saves.write(name, "0123456789") for name in ("edited", "shrunk", "gone", "grown", "mapped", "copy")}
    job = saves.answerer("files = [open(name) for name in ('edited', 'shrunk', 'gone', 'grown', 'copy')]\n"
                         "mapped = libc.mmap(None, 10, 1, 1, fd := os.open('mapped', 0), 0); os.close(fd)\n"
                         "log = open('log', 'wb', 0); log.write(b'saved ')")
    saves.save_and_end(job)
    stamp = paths["edited"].stat()
    for name, text in ("edited", "0123456780"), ("shrunk", "0"), ("grown", "0123456789+"), ("mapped", "x123456789"):
        saves.write(name, text)
    os.utime(paths["edited"], ns=(stamp.st_atime_ns, stamp.st_mtime_ns))
    paths["gone"].unlink()
    paths["copy"].unlink()
    saves.write("copy", "0123456789")
    log = saves.write("log", "saved later")
    wanted = {"edited": "content has changed", "mapped": "content has changed", "shrunk": "shrunk from 10 to 1",
              "gone": "missing", "grown": "grown by 1 byte"}
    for options, more in ([], {"log": "grown by 5 bytes; --truncate-outputs"}), (["--truncate-outputs"], {}):
        listed = dict(re.findall(r"^  /.*/(\w+): (.*)", saves.refuses_to_restore("have changed", *options), re.M))
        ctx.expect(listed.keys() == (wanted | more).keys()
                   and all(words in listed[name] for name, words in (wanted | more).items()), f"it lists {listed}")
        ctx.expect(log.read_text() == "saved later", "a refused restore has cut an output")


def case_a_restore_cuts_outputs_that_have_only_grown(ctx):
    saves = Saves(ctx)
    job = saves.answerer("log = open('log', 'ab', 0); log.write(b'saved ')", *saves.on_node())
    saves.save(job.pid)
    for word, cut in ("first", None), ("second", "job.omx.log.cut"), ("third", "job.omx.log.cut-2"):
        job = saves.restore("--truncate-outputs") if cut else job
        saves.answers(job, f"log.write(b'{word}')", len(word))
        saves.finish(job, err=rf"log is cut to 6 bytes, and the rest is in .*/{cut}$" if cut else QUIET)
    files = [path.read_text() for path in (*saves.work.iterdir(), *sorted(saves.file.parent.glob("job.omx.*")))]
    ctx.expect(files == ["saved third", "first", "second"], f"the files have {files}")
    saves.write("log", "other and longer")
    saves.refuses_to_restore("log: its content has changed", "--truncate-outputs")


def case_a_restore_refuses_while_the_job_or_a_holder_of_its_lock_runs(ctx):
    saves = Saves(ctx)
    for options in (), saves.on_node():
        job = saves.answerer("fcntl.flock(lock := open('lock', 'w'), fcntl.LOCK_EX)", *options)
        saves.save(job.pid)
        saves.refuses_to_restore("still runs on this machine")
        saves.finish(job)
    job = saves.restored()
    saves.refuses_to_restore("still runs on this machine")
    saves.finish(job)
    ctx.complaints += ctx.stage.leftover_processes()
    with open(saves.work / "lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)
        saves.refuses_to_restore("another process has a lock on .*/lock")
    saves.finish(saves.restore())


def case_a_restore_refuses_a_bad_file(ctx):
    saves = Saves(ctx)
    job = saves.answerer("data = os.urandom(1 << 16); log = open('log', 'wb', 0)")
    marker = bytes.fromhex(saves.ask(job, "data[8192:8208].hex()"))
    saves.save_and_end(job)
    log = saves.write("log", "later")
    whole = saves.file.read_bytes()
    manifest_at, = struct.unpack_from("<Q", whole, 32)

    def flipped(at):
        return whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1:]

    def is_refused(reason):
        for option in "--truncate-outputs", "--info":
            saves.refuses_to_restore(rf"\Aomxsup: cannot \w+ \S+job.omx: .*{reason}.*\n\Z", option)
    for content, reason in ((b"", "not a file of"), (b"#!/bin/sh\n" * 1000, "not a file of"), (whole[:100], "cut off"),
                            (whole[:-1], "cut off"), (whole + b"\0", "too long"), (flipped(17), "version"),
                            (flipped(30), "header is damaged"), (flipped(manifest_at + 9), "damaged"),
                            (flipped(whole.index(marker)), "wrong checksum")):
        saves.file.write_bytes(content)
        is_refused(reason)
    saves.file.write_bytes(whole)
    os.truncate(saves.file, 2 << 40)
    is_refused("too long")
    os.truncate(saves.file, len(whole))
    for mode in 0o620, 0o602:
        saves.file.chmod(mode)
        is_refused("other users can write")
    saves.file.chmod(0o644)
    if os.getuid() == 0:
        os.chown(saves.file, 64002, -1)
        is_refused("belongs to user 64002")
        ctx.user.give(saves.file)
    os.mkfifo(saves.work / "fifo")
    for path, reason in ("fifo", "not a regular file"), (".", "not a regular file"), ("none", "No such file"):
        saves.fails("restore", path, naming=reason)
    ctx.expect(log.read_text() == "later", "a refused restore has cut an output")
    saves.finish(saves.restore("--truncate-outputs"), err="log is cut")


def case_a_save_of_version_1_is_restored(ctx):
    """Its program copies a line, and has its child print what a pipe held. The program's file does not exist."""
    saves = Saves(ctx)
    saves.file.write_bytes(sample := (pathlib.Path(__file__).parents[1] / "samples/save-v1").read_bytes())
    saves.file.chmod(0o600)
    ctx.user.give(saves.file)
    job = saves.restore(stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    out, _ = job.communicate(b"hello\n", ctx.stage.timeout_s)
    ctx.expect((job.returncode, out) == (7, b"hello\nfrom the pipe\n"), f"it gave {job.returncode} and {out}")
    ctx.expect(saves.file.read_bytes() == sample, "the restore has changed the file")


def case_a_save_of_version_2_is_restored(ctx):
    """Its program copies a line. It has noted a file that does not exist."""
    saves = Saves(ctx)
    # The samples name no CPU features, so that every machine can restore them.
    saves.file.write_bytes((pathlib.Path(__file__).parents[1] / "samples/save-v2").read_bytes())
    saves.file.chmod(0o600)
    ctx.user.give(saves.file)
    saves.ends(saves.restore(), 7, out=r"\Ahello\n\Z", err="^  /tmp/sample-state: it is missing$", given=b"hello\n")


def case_a_job_that_does_not_fit_at_home_is_refused_and_runs_on(ctx):
    saves = Saves(ctx)
    with tight_home(ctx, 400, first=(), second=()) as site:
        grow = f"(echo grow 200 200; read line <&3) | {' '.join(holders.command(ctx))}; echo status $?"
        job = site.cluster.start(ctx.stage.omxsup, "run", "--memory=220M", "--", "bash", "-c",
                                 f"exec 3<&0; for i in 1 2 3 4; do ({grow}) & done; wait")
        for _ in range(4):
            saves.says(job, "grow")
        saves.ends(site.cluster.start(ctx.stage.omxsup, "save", "--exit", job.pid, saves.file), FAILURE,
                   err=r"is not saved: its guests have \d+ MiB of memory, and home has room for only")
        lines = saves.ends(job, 0, given=b"")[0].encode().splitlines(keepends=True)
        ctx.expect(sorted(lines) == sorted([holders.last_line(200), b"status 0\n"] * 4), f"{lines}\n{site.home.log()}")

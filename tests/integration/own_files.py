"""A task that has touched only what is its own begins again from its image (docs/reference/recovery.md)."""
import pathlib
import signal
import subprocess

from checkpoints import Steps
from context import wait_until
from delegations import users_file
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from harness.outcome import files_below
from live_checkpoints import Marked
from recovering import finish, in_work, native_output

# Without checkpoints, only its image protects a task.
NODE = ["--without=checkpoints"]
# Opening this descriptor is no effect, and shows the test how far the task is.
GATE = """
os.dup2(os.open('/dev/null', 0), 100)
while not os.path.exists(go):
    time.sleep(0.01)
"""


class Task:
    """It begins on the node, and waits behind `before`."""

    def __init__(self, ctx, site, before, after="", under=()):
        self.ctx, self.site, self.go = ctx, site, pathlib.Path(ctx.stage.directory, "go")
        self.go.unlink(missing_ok=True)
        code = f"import os, signal, sys, time\ngo = '{self.go}'\n{before}{GATE}{after}"
        self.words = ["/usr/bin/python3", "-IBSc", code]
        self.job = site.cluster.start(*under, ctx.stage.omxsup, "run", "--on=lab7", "--recover=auto", "--grace=0",
                                      *self.words)
        self.pid, = await_value(site.rows, bool, "the task")
        wait_until(ctx, pathlib.Path(f"/proc/{self.pid}/fd/100").exists, "the task does not reach its gate")

    def row(self):
        return self.site.rows()[self.pid]

    def survives(self):
        row = self.row()
        state = row["place"], row["protection"], row["checkpoint_bytes"] or 0
        self.ctx.expect(state == ("lab7", "protected", 0), row)
        self.site.nodes["lab7"].kill()
        self.site.await_row(self.pid, "the recovery", recoveries=1)
        self.go.touch()
        return finish(self.ctx, self.job)

    def is_lost(self, reason):
        self.site.nodes["lab7"].kill()
        out, err = self.job.communicate(timeout=self.ctx.stage.timeout_s)
        self.ctx.expect((self.job.returncode, out) == (125, b"") and reason in err.decode(), f"{out} {err}")


def expect_native_after_a_kill(ctx, before, after="", prepare=lambda: None):
    with mortal_cluster(ctx, lab7=NODE) as site:
        prepare()
        task = Task(ctx, site, before, after)
        got = task.survives(), files_below(ctx.stage.work)
    ctx.stage.fresh_work()
    prepare()
    native = ctx.stage.start(task.words, stdout=subprocess.PIPE).communicate()[0], files_below(ctx.stage.work)
    ctx.expect(got == native and got[0], f"it has left {got}, but natively {native}")


FILES = """
import fcntl, shutil, tempfile
seen = [sorted(os.listdir()), os.path.exists('result'), os.path.getsize('empty')]
os.mkdir('scratch', 0o700); os.mkdir('out', 0o700); os.makedirs('out/deep'); os.makedirs('out', exist_ok=True)
with open('scratch/part', 'x+') as part:
    fcntl.flock(part, fcntl.LOCK_EX); part.write('part' * 9000); part.seek(3); part.write('!'); part.truncate(20000)
    part.flush(); os.fsync(part); seen.append(len(open('scratch/part').read()))
for _ in range(3):
    seen.append(open('scratch/part').read(5))
shutil.copy('scratch/part', 'out/deep/copy'); shutil.copy2('input', 'out/input')
os.link('scratch/part', 'result'); os.symlink('result', 'latest'); os.chmod('result', 0o440)
shutil.rmtree('scratch'); os.rename('out', 'done')
for name in 'empty', 'former':
    with open(name, 'w') as file: file.write('new')
with open('log', 'a') as log: log.write('line')
scratch = tempfile.TemporaryFile(dir='.'); scratch.write(b'scratch'); scratch.seek(0); seen.append(scratch.read())"""


def case_a_task_that_writes_its_own_files_begins_again(ctx):
    def prepare():
        for name, content in ("input", b"input"), ("empty", b""), ("former", b"former"), ("log", b"log "):
            users_file(ctx, name, content)
    expect_native_after_a_kill(ctx, FILES, "print(seen)", prepare)


PROCESS = """
import ctypes, pwd, resource, select, socket, threading
seen = [os.umask(0o27), os.getcwd(), resource.getrlimit(resource.RLIMIT_NOFILE), pwd.getpwuid(0).pw_name]
seen.append(os.get_inheritable(0)); os.set_inheritable(0, False)
resource.setrlimit(resource.RLIMIT_NOFILE, (200, seen[2][1])); os.mkdir('inner', 0o700); os.chdir('inner')
for number in signal.SIGUSR1, signal.SIGTERM, signal.SIGCHLD, signal.SIGTRAP, signal.SIGRTMIN:
    seen.append(signal.signal(number, print))
seen.append(ctypes.CDLL(None).signal(signal.SIGKILL, 1))
seen += [signal.signal(signal.SIGHUP, signal.SIG_IGN), signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])]
reader, writer = os.pipe(); near, far = socket.socketpair(); counter = os.eventfd(3); poller = select.epoll()
poller.register(reader); threading.Thread(target=os.write, args=(writer, b'own pipe')).start(); near.send(b'pair')
seen += [poller.poll(), os.read(reader, 3), far.recv(9), os.eventfd_read(counter)]"""


def case_what_only_a_task_can_see_does_not_expose_it(ctx):
    expect_native_after_a_kill(ctx, PROCESS, "print(seen, os.read(reader, 9))")


def case_a_task_that_has_moved_may_close_its_output(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        guest = Marked(ctx, site, "out = os.open('result', os.O_WRONLY | os.O_CREAT, 0o644); os.write(out, b'head ')",
                       "os.write(out, b'rest'); os.close(out); time.sleep(0.5)", "print('done')", node=None)
        guest.run_step()
        site.send(guest.pid, "lab7")
        guest.run_step()
        guest.recover()
        guest.next()
        got = finish(ctx, guest.job), in_work(ctx, "result").read_text()
        ctx.expect(got == (b"done\n", "head rest"), got)


HALF_DONE_TRANSFERS = """
import socket, threading
reader, writer = os.pipe(); near, far = socket.socketpair(); near.send(b'x')
threading.Thread(target=far.recv, args=(100, socket.MSG_WAITALL)).start()
threading.Thread(target=os.write, args=(writer, bytes(1 << 20))).start(); os.read(reader, 1)"""


def case_a_task_begins_again_in_the_middle_of_a_transfer_to_itself(ctx):
    expect_native_after_a_kill(ctx, HALF_DONE_TRANSFERS, """
near.send(bytes(99))
print(len(open(reader, 'rb').read((1 << 20) - 1)))""")


def case_a_task_whose_file_has_been_read_is_lost(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        task = Task(ctx, site, "os.write(os.open('result', os.O_WRONLY | os.O_CREAT), b'half')")
        in_work(ctx, "result").read_text()
        task.is_lost("another process has opened")
        ctx.expect(in_work(ctx, "result").read_text() == "half", "what has been read is taken back")


def case_a_directory_stays_if_another_process_is_in_it(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        task = Task(ctx, site, "os.mkdir('out', 0o700)")
        visitor = ctx.stage.start(["sh", "-c", "cd out && echo && read line; echo >result"], stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE)
        visitor.stdout.readline()
        task.is_lost("another process uses")
        visitor.communicate()
        ctx.expect(in_work(ctx, "out/result").exists(), "the other process has lost its directory")


def case_directories_and_markers_that_others_may_rely_on_outlast_a_rollback(ctx):
    """The task sleeps and earns no checkpoint. On a busy machine its advance pays for only one."""
    for name, change in ("out", "os.mkdir('out')"), ("ready", "open('ready', 'x').close()"):
        with mortal_cluster(ctx, lab7=()) as site:
            task = Task(ctx, site, f"os.umask(0o22); {change}", "print('done')")
            before = in_work(ctx, name).stat().st_ctime_ns
            site.nodes["lab7"].kill()
            site.await_row(task.pid, "the recovery", recoveries=1)
            task.go.touch()
            ctx.expect(finish(ctx, task.job) == b"done\n", f"it has not finished after {change}")
            ctx.expect(in_work(ctx, name).stat().st_ctime_ns == before, f"{name} has been removed and made again")


def case_a_sleeping_task_is_protected_after_it_has_changed_its_streams(ctx):
    for change in "import fcntl; fcntl.fcntl(2, fcntl.F_SETFL, os.O_APPEND)", "os.dup2(os.open('/dev/null', 1), 1)":
        with mortal_cluster(ctx, lab7=()) as site:
            task = Task(ctx, site, change)
            await_value(task.row, lambda row: row["checkpoint_bytes"], "the checkpoint")
            site.nodes["lab7"].kill()
            site.await_row(task.pid, "the recovery", recoveries=1)
            task.go.touch()
            finish(ctx, task.job)


def case_a_guest_that_empties_a_file_of_its_checkpoint_is_not_rolled_back(ctx):
    users_file(ctx, "data", b"data")
    with mortal_cluster(ctx, lab7=NODE) as site:
        guest = Marked(ctx, site, "import mmap; data = mmap.mmap(os.open('data', 0), 4, mmap.MAP_PRIVATE)",
                       "seen = data[:]; data.close(); open('data', 'w').close()", "print(seen)", node=None)
        guest.run_step()
        site.send(guest.pid, "lab7")
        guest.run_step()
        site.nodes["lab7"].kill()
        out, err = guest.job.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((guest.job.returncode, out) == (125, b"") and b"no rollback" in err, f"{out} {err}")


def case_a_signal_for_a_handler_of_a_task_exposes_it(ctx):
    for setting, reason in (("signal.signal(signal.SIGUSR1, lambda *_: None)", "whose action it has changed"),
                            ("signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])", "that it has blocked")):
        with mortal_cluster(ctx, lab7=NODE) as site:
            task = Task(ctx, site, setting)
            task.job.send_signal(signal.SIGUSR1)
            task.is_lost(reason)


def case_the_reader_of_a_pipe_sees_that_a_protected_task_has_closed_it(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        task = Task(ctx, site, "os.close(1)")
        ctx.expect(task.job.stdout.read() == b"", "it has printed something")
        ctx.expect(task.row()["protection"] == "exposed", "a rollback would open the pipe again")
        task.go.touch()
        ctx.expect(task.job.wait() == 0, "it has failed")


def case_a_task_may_close_what_its_parent_holds(ctx):
    with mortal_cluster(ctx, lab7=NODE) as site:
        task = Task(ctx, site, "out = os.dup(1); os.close(1); time.sleep(0.5)", "os.write(out, b'done')",
                    under=["sh", "-c", '"$@"; true', "sh"])
        ctx.expect(task.survives() == b"done", "it has not begun again")


SETTINGS = """
for _ in range({times}):
    seen = open('current').read(), os.listdir('inputs'), os.path.exists('override'), os.path.realpath('resolved')
os.stat('/proc/self')"""


def prepare_settings(ctx):
    ctx.stage.fresh_work()
    for name in "two", "three":
        users_file(ctx, name, name.encode())
    in_work(ctx, "inputs").mkdir()
    for link in "current", "resolved":
        in_work(ctx, link).symlink_to("two")


def point_elsewhere(link):
    link.with_name("new").symlink_to("three")
    link.with_name("new").replace(link)


def case_a_rollback_is_refused_if_a_name_has_changed(ctx):
    """With many rounds before the checkpoint, the node and its islands answer the lookups by themselves."""
    for name, change in (("current", point_elsewhere), ("resolved", point_elsewhere),
                         ("inputs", lambda path: (path / "b").touch()), ("override", pathlib.Path.touch)):
        for warm_up in 0, 300:
            prepare_settings(ctx)
            with mortal_cluster(ctx, lab7=()) as site:
                guest = Steps(ctx, site, SETTINGS.format(times=warm_up) + "; print()",
                              SETTINGS.format(times=1) + "; kept.append(bytearray(b'x') * (30 << 20))", "print(seen)",
                              options=["--grace=0", "--lanes=always"])
                guest.next()
                guest.job.stdout.readline()
                site.cluster.omxsup("checkpoint", guest.pid)
                guest.grow_to(30)
                site.nodes["lab7"].freeze()
                change(in_work(ctx, name))
                site.nodes["lab7"].kill()
                out, err = guest.job.communicate(timeout=ctx.stage.timeout_s)
                ctx.expect((guest.job.returncode, out) == (125, b"") and f"{name} has changed since" in err.decode(),
                           f"{name} after {warm_up} rounds: {guest.job.returncode} {out} {err}")


def case_a_compiler_begins_again_while_it_writes_its_output(ctx):
    functions = (f"long f{n}(long x) {{ long s = 0; while (x--) s += x * {n} % (s | 1); return s; }}\n"
                 for n in range(1500))
    users_file(ctx, "unit.c", "".join(functions).encode())
    compiler = native_output(ctx, ["gcc", "-print-prog-name=cc1"]).decode().strip()
    words = [compiler, "-quiet", "-nostdinc", "-O2", "unit.c", "-MD", "unit.d", "-o"]
    native_output(ctx, [*words, "native.s"])
    in_work(ctx, "unit.d").unlink()
    output = in_work(ctx, "unit.s")
    with mortal_cluster(ctx, lab7=NODE) as site:
        job = site.run("--on=lab7", "--recover=auto", *words, output.name)
        wait_until(ctx, lambda: output.exists() and output.stat().st_size > 0, "the compiler writes nothing")
        site.nodes["lab7"].freeze()
        site.nodes["lab7"].kill()
        finish(ctx, job)
    ctx.expect(output.read_bytes() == in_work(ctx, "native.s").read_bytes(), "it has written something else")

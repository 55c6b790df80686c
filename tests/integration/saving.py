"""What the cases of `omxsup save`, `restore` and `run --save-to` share."""
import json
import os
import pathlib
import signal

from context import guests_of, read_line, wait_until
from harness import processes
from harness.cluster import await_value
from interface import FAILURE, Script

PYTHON = "/usr/bin/python3", "-S"
PROGRAMS = pathlib.Path(__file__).parents[1] / "programs"
# On a busy machine a move may be slow enough for a notice.
QUIET = r"\A(omxsup: waiting for process .*\n)*\Z"
SAVED = r"\Aomxsup: the job is saved; `omxsup restore \S+\.omx` continues it\n\Z"
RAN_ON = r"omxsup: warning: the job ran on (to its end )?after its save at [-\d]{10} [:\d]{8}, .*\n"
MAY_HAVE_RUN_ON = rf"\A({RAN_ON})?" + QUIET.removeprefix(r"\A")
# The jobs of these cases exit with 7, which does not show that they have finished.
MAY_KEEP_A_SAVE = QUIET.removesuffix(r"\Z") + r"(omxsup: the file had the save of job .*\n)?\Z"
# It runs its argument, prints "ready", and then prints the value of each line of its input.
ANSWERS = """import ctypes, fcntl, mmap, os, select, signal, socket, sys, time
libc = ctypes.CDLL(None)
exec(sys.argv[1])
print("ready", flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
sys.exit(7)
"""
TWO_CHILDREN = "children = [os.fork() or signal.pause() for _ in range(2)]\n"


class Saves(Script):
    """`file` is outside the job's directory, whose files some cases compare."""

    def __init__(self, ctx):
        super().__init__(ctx)
        self.file, self.work = pathlib.Path(ctx.stage.directory, "job.omx"), pathlib.Path(ctx.stage.work)

    def on_node(self):
        return "--on", self.ctx.stage.node().address

    def write(self, name, text):
        path = self.work / name
        path.write_text(text)
        self.ctx.user.give(path)
        return path

    def line_of(self, job):
        """A job that has ended instead stops the case, with its last words."""
        line = read_line(job.stdout.fileno(), self.ctx.stage.timeout_s).decode()
        if not line.endswith("\n"):
            status = job.poll()
            job.kill()
            raise RuntimeError(f"{job.args} gives no line, but {line!r}; status {status}, "
                               f"stderr {read_line(job.stderr.fileno(), 1)!r}")
        return line[:-1]

    def error_line_of(self, job):
        return read_line(job.stderr.fileno(), self.ctx.stage.timeout_s).decode()

    def ready(self, job):
        self.expect((line := self.line_of(job)) == "ready", f"{job.args} printed {line!r}")
        return job

    def answerer(self, setup="", *options, **how):
        """It runs under `omxsup run` with the options. Without any it is in no job."""
        words = [*PYTHON, "-c", ANSWERS, setup]
        if options:
            return self.ready(self.start("run", *options, "--", *words, **how))
        return self.ready(self.ctx.start([*how.pop("before", ()), *words], **how))

    def ask(self, job, expression):
        os.write(job.stdin.fileno(), expression.encode() + b"\n")
        return self.line_of(job)

    def answers(self, job, expression, wanted):
        self.expect((got := self.ask(job, expression)) == str(wanted), f"{expression} is {got}, not {wanted}")

    def finish(self, job, err=MAY_HAVE_RUN_ON):
        self.ends(job, 7, err=err, given=b"")

    def save(self, job, *options, **how):
        """A failure stops the case, since the rest would wait in vain."""
        saver = self.start("save", *options, job, self.file, **how)
        out, _ = self.ends(saver, 0, out=r"\Ajob \S+ is saved in ", err=MAY_KEEP_A_SAVE)
        if saver.returncode:
            raise RuntimeError("the job is not saved")
        return out

    def save_and_end(self, job, *options, **how):
        """Returns what the job had printed, and nobody had read."""
        self.save(job.pid, "--exit", *options, **how)
        return self.ends(job, -signal.SIGKILL, err=QUIET)[0]

    def restore(self, *options, **how):
        return self.start("restore", *options, self.file, **how)

    def restored(self, *options, **how):
        """Returns the command when its job is listed."""
        command = self.restore(*options, **how)
        await_value(lambda: command.poll() is not None or command.pid in [job["pid"] for job in self.jobs()], bool,
                    "the restored job to be listed")
        if command.returncode is not None:
            raise RuntimeError(f"restore has ended with {command.returncode}: {command.communicate()}")
        return command

    def refuses_to_restore(self, pattern, *options, **how):
        return self.ends(self.restore(*options, **how), FAILURE, out=r"\A\Z", err=pattern, given=b"")[1]

    def info(self):
        return json.loads(self.call("restore", "--info", "--json", self.file)[0])

    def jobs(self, *options):
        return json.loads(self.call("jobs", "--json", *options)[0])

    def rows(self):
        """Cases signal and move these, and `ps` also lists the real jobs of an ordinary user who runs the tests."""
        rows = json.loads(self.call("ps", "--json")[0])
        ours = processes.descendants()
        return [row for row in rows if row["pid"] in ours]

    def await_guest(self, pid):
        wait_until(self.ctx, lambda: guests_of(pid) and self.row_of(pid).get("place", "home") != "home",
                   f"{pid} is not on a node")

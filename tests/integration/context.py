"""What a case has at hand: the stage it runs on, and a look at processes, here and on the node."""
import os
import re
import select
import subprocess
import time

from harness import flight_records, processes
from harness.comparison import sample
from harness.processes import tracer_of

FAR_MODES = ("remote", "local")


class Context:
    def __init__(self, options, user, stage):
        self.options, self.user, self.stage, self.complaints = options, user, stage, []
        stage.fresh_work()

    def skip(self, why):
        print(f"skipped: {why}")
        raise SystemExit(77)

    def expect(self, condition, what):
        if not condition:
            self.complaints.append(what)

    def sample(self, repeats):
        """All of them in the soak, and a few in ./dev test."""
        return sample(repeats, self.options.one_in, self.options.seed)

    def guest(self, name):
        return self.stage.reachable(os.path.join(self.options.build, "tests", "guests", name))

    def start(self, words, **more):
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **more}
        return self.stage.start(words, **streams)

    def run(self, words, given=b""):
        """(status, stdout, stderr) of a command that must end; nothing may be left of it."""
        process = self.start(words)
        return self.end(process, given)

    def run_beside(self, words):
        """The same while another job goes on."""
        process = self.start(words)
        out, err = process.communicate(b"", timeout=self.stage.timeout_s)
        return process.returncode, out, err

    def end(self, process, given=None):
        try:
            out, err = process.communicate(given, timeout=self.stage.timeout_s)
        except subprocess.TimeoutExpired:
            there = processes.descendants()
            self.complaints += [f"did not end: {process.args}"] + [processes.describe(pid) for pid in there]
            flight_records.save_after_a_hang()
            processes.kill_all(pid for pid in there if pid not in self.stage.node_pids())
            out, err = process.communicate()
        self.complaints += self.stage.leftover_processes()
        return process.returncode, out, err

    def expect_failure(self, words, status):
        """Our own failures: that status, nothing on stdout, one line on stderr that says who speaks."""
        got, out, err = self.run(words)
        self.expect(got == status, f"{words}: status {got}, not {status}; stderr {err!r}")
        self.expect(out == b"", f"{words}: stdout {out!r}")
        self.expect(re.fullmatch(rb"omxsup: [^\n]+\n", err), f"{words}: stderr is not one line of omxsup's: {err!r}")
        return err

    def outsider(self, mode, *arguments, options=()):
        """The guest `outsider`, when it is ready, and its pid, which is the same at home and away."""
        process = self.start(self.stage.words(mode, [self.guest("outsider"), *arguments], options))
        line = read_line(process.stdout.fileno(), self.stage.timeout_s)
        word, _, pid = line.partition(b" ")
        if word != b"ready":
            status, out, err = self.end(process, b"")
            raise RuntimeError(f"{mode}: outsider said {line!r}, then {out!r} {err!r}, status {status}")
        self.expect(int(pid) == process.pid, f"{mode}: the guest's pid is {int(pid)}, its deputy's {process.pid}")
        return process


def read_line(fd, timeout_s=processes.PATIENCE_S):
    line, end = b"", time.monotonic() + timeout_s
    while not line.endswith(b"\n"):
        if not select.select([fd], [], [], max(0, end - time.monotonic()))[0]:
            break
        more = os.read(fd, 1)
        if not more:
            break
        line += more
    return line


def wait_for_state(process, options, patience_s=processes.PATIENCE_S):
    end = time.monotonic() + patience_s
    while time.monotonic() < end:
        pid, status = os.waitpid(process.pid, options | os.WNOHANG)
        if pid:
            return status
        time.sleep(0.005)
    return None


def cpu_ticks(pids):
    ticks = 0
    for pid in pids:
        try:
            with open(f"/proc/{pid}/stat") as f:
                ticks += sum(map(int, f.read().rpartition(")")[2].split()[11:13]))
        except OSError:
            pass
    return ticks


def guests_of(pid):
    """The processes on nodes, here the same machine, that have this number in their namespaces."""
    found = []
    for other in processes.descendants():
        try:
            with open(f"/proc/{other}/status") as f:
                numbers = next((line.split()[1:] for line in f if line.startswith("NSpid:")), [])
        except OSError:
            continue                    # it has ended
        if len(numbers) > 1 and int(numbers[-1]) == pid:
            found.append(other)
    return found


def guest_of(pid):
    """Itself if it has none. What it has left on a node, or what a node has made for it in vain, takes a moment to end."""
    end = time.monotonic() + processes.PATIENCE_S
    while len(found := guests_of(pid)) > 1:
        if time.monotonic() > end:
            raise TimeoutError(f"{pid} is on several nodes, as {found}")
        time.sleep(0.005)
    return found[0] if found else pid


def state_of(pid):
    with open(f"/proc/{pid}/stat") as f:
        return f.read().rpartition(")")[2].split()[0]


def wait_until(ctx, condition, otherwise, patience_s=processes.PATIENCE_S):
    """Polls ever more slowly, because many a condition runs a command."""
    began = time.monotonic()
    while not condition():
        if (waited_s := time.monotonic() - began) > patience_s:
            return ctx.complaints.append(otherwise)
        time.sleep(min(0.002 + waited_s / 5, 0.1))


def supervisor_of(pid):
    tracer = tracer_of(pid)
    if not tracer:
        raise RuntimeError(f"{pid} has no supervisor")        # a signal to 0 would be ours, too
    return tracer

"""Nodes that are cut off or lost: signals act without them, and each lost process is named.

See docs/internals/rejoin.md.
"""
import contextlib
import fcntl
import json
import os
import pathlib
import re
import signal

from context import guest_of, guests_of, read_line, state_of, tracer_of, wait_for_state, wait_until
from harness import isolation
from harness.cluster import await_value, ip
from harness.member import Member
from hosts import node_on_another_host
from secure_links import pair
from terminal import PROMPT, Terminal

# The programs print their pids when they are ready.
PYTHON = ["/usr/bin/python3", "-S", "-c"]
WAITS = "import os; print(os.getpid(), flush=True); print(input(), flush=True); os._exit(0)"
DUMPS = "import resource as r; r.setrlimit(r.RLIMIT_CORE, (r.getrlimit(r.RLIMIT_CORE)[1],) * 2)\n" + WAITS
TICKS = "import signal as s; s.signal(s.SIGALRM, lambda *_: 0); s.setitimer(s.ITIMER_REAL, 0.02, 0.02)\n" + WAITS
# It holds a lock, and writes to a file and to a pipe without waiting for home.
WRITES = """
import fcntl, os, time
log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
fcntl.flock(log, fcntl.LOCK_EX)
for _ in range(40):
    os.write(log, b"early"), os.write(1, b".")
os.write(1, b"%d\\n" % os.getpid())
while True:
    os.write(log, b"late"), os.write(1, b".")
    time.sleep(0.01)
"""
ENDS_ALONE = rb"omxsup: process %d \(/usr/bin/python3 -S -c [^\n]+\) ends while node \S+ does not answer; its output "


def without_notices(errors):
    """A job says these after ten seconds of silence, which a busy machine can reach in any test."""
    return re.sub(rb"(?m)^omxsup: node \S+ (has not answered for |answers again).*\n", b"", errors)


def pid_from(ctx, job):
    return int(read_line(job.stdout.fileno(), ctx.stage.timeout_s).lstrip(b"."))


def has_ended(pid):
    with contextlib.suppress(OSError):
        return state_of(pid) == "Z"
    return True


def holds_back_alarms(pid):
    pending = re.search(r"ShdPnd:\t(\w+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]
    return int(pending, 16) >> (signal.SIGALRM - 1) & 1 and state_of(pid) == "t"


def is_unlocked(path):
    with open(path) as file, contextlib.suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def case_signals_act_while_a_node_is_cut_off(ctx):
    with node_on_another_host(ctx) as (hosts, far):
        struck = [(ctx.start([*far, *PYTHON, program], preexec_fn=None), number) for program, number in
                  ((WAITS, signal.SIGKILL), (WAITS, signal.SIGHUP), (DUMPS, signal.SIGABRT), (TICKS, signal.SIGTERM))]
        stopped = ctx.start([*far, *PYTHON, TICKS], preexec_fn=None)
        pids = [pid_from(ctx, job) for job in (*dict(struck), stopped)]
        hosts.cut(True)
        for ticking in pids[-2:]:
            wait_until(ctx, lambda pid=ticking: holds_back_alarms(pid), "the timer's signals do not back up")
        stopped.send_signal(signal.SIGSTOP)
        for job, number in struck:
            job.send_signal(number)
        for job, number in struck:
            err = without_notices(job.communicate(timeout=ctx.stage.timeout_s)[1])
            ctx.expect(job.returncode == -number and re.match(ENDS_ALONE % job.pid, err), f"{job.returncode} {err!r}")
            ctx.expect(guests_of(job.pid), "the node was not cut off")
        ctx.expect(os.WIFSTOPPED(wait_for_state(stopped, os.WUNTRACED) or 0), "SIGSTOP has had no effect")
        stopped.send_signal(signal.SIGCONT)
        ctx.expect(os.WIFCONTINUED(wait_for_state(stopped, os.WCONTINUED) or 0), "SIGCONT has had no effect")
        ctx.expect(os.listdir(ctx.stage.work) == [], "a deputy has dumped core")
        hosts.cut(False)
        out, err = stopped.communicate(b"on\n", timeout=ctx.stage.timeout_s)
        ended = out, without_notices(err)
        ctx.expect((stopped.returncode, *ended) == (0, b"on\n", b""), f"{stopped.returncode} {ended}")
        wait_until(ctx, lambda: not any(map(guests_of, pids)), "the node has not learnt of the signals")


def case_a_guest_that_is_killed_over_a_broken_link_writes_no_more(ctx):
    with node_on_another_host(ctx) as (hosts, far):
        home, log = hosts.holders[0].pid, pathlib.Path(ctx.stage.work, "log")
        reader, writer = os.pipe()
        script = f'"$@" >&{writer} & exec {writer}>&-; wait $!; echo status $?; read x; echo $x; seq 20000 | wc -l'
        job = ctx.start([*far, "bash", "-c", script, "bash", *PYTHON, WRITES], preexec_fn=None, pass_fds=[writer])
        os.close(writer)
        pid = int(read_line(reader, ctx.stage.timeout_s).lstrip(b"."))
        hosts.sh(home, "ip addr flush dev cable")
        os.kill(pid, signal.SIGKILL)
        wait_until(ctx, lambda: has_ended(pid) and is_unlocked(log), "the process or its lock outlasts SIGKILL")
        read_line(reader, ctx.stage.timeout_s)
        os.set_blocking(reader, False)
        ctx.expect(os.read(reader, 1) == b"", "its pipe has not been closed")
        os.close(reader)
        log.write_text("of its successor")
        hosts.sh(home, "ip addr add 10.99.0.9/24 dev cable")
        out, err = job.communicate(b"on\n", timeout=ctx.stage.timeout_s)
        ctx.expect((job.returncode, out) == (0, b"status 137\non\n20000\n"), f"{job.returncode} {out!r} {err!r}")
        ctx.expect(log.read_text() == "of its successor", f"the dead process wrote {log.read_text()[:60]!r}")


@contextlib.contextmanager
def loopback_down():
    ip("link", "set", "lo", "down")
    try:
        yield
    finally:
        ip("link", "set", "lo", "up")


def keyed_pair(ctx):
    here, there = pair(ctx)
    await_value(here.usable_nodes, ["here", "there"].__eq__, "both nodes")
    return here, there


def case_terminal_is_told_of_a_silent_node_and_its_keys_work(ctx):
    if not isolation.is_private():
        ctx.skip("only root has a network of its own to cut")
    here, _ = keyed_pair(ctx)
    variables = [f"{name}={value}" for name, value in here.environment.items()]
    terminal = Terminal(ctx.stage, ["/usr/bin/env", *variables, "bash", "--norc", "-i"], patience_s=ctx.stage.timeout_s)
    terminal.play([(f"{ctx.stage.omxsup} run --recover=off sleep 1000\n", "", "sleep 1000"), ("", "sleep", "")])
    pid = os.tcgetpgrp(terminal.master)
    here.omxsup("migrate", pid, "there")
    with loopback_down():
        terminal.play([("", "", rf"omxsup: node there does not answer; waiting for process {pid} \(sleep 1000\)"),
                       ("\x1a", "", f"(?s)Stopped.*{PROMPT}"),
                       ("fg\n", "", "sleep 1000"),
                       ("\x03", "sleep", f"(?s)process {pid} .* ends while.*{PROMPT}"),
                       ("echo status $?\n", "", "status 130")])
    wait_until(ctx, lambda: not guests_of(pid), "the node has not learnt of the signal")
    terminal.close()
    ctx.expect(b"in vain" not in terminal.said, terminal.transcript())


def case_each_lost_process_is_named(ctx):
    here, there = keyed_pair(ctx)
    script = 'for n in 1 2; do "$@" "task\t$n" <&0 2>errors-$n & done; for p in $(jobs -p); do wait $p; echo $?; done'
    job = ctx.start(here.words("run", "--grace=0", "--recover=off", "--lost=exit", "bash", "-c", script, "bash",
                               *PYTHON, WAITS))
    pids = [pid_from(ctx, job) for _ in range(2)]
    for pid in pids:
        here.omxsup("migrate", pid, "there")
    for worker in {tracer_of(guest_of(pid)) for pid in pids}:
        os.kill(worker, signal.SIGKILL)
    out = b"".join(read_line(job.stdout.fileno(), ctx.stage.timeout_s) for _ in pids)
    ctx.expect(out == b"125\n125\n", f"their statuses are {out!r}")
    job.communicate(timeout=ctx.stage.timeout_s)

    def losses():
        return [event for event in map(json.loads, here.omxsup("events", "--json").splitlines()) if event["lost"]]

    events = await_value(losses, lambda found: len(found) == 2, "both events")
    ctx.expect(sorted(event["pid"] for event in events) == sorted(pids), f"{events}")
    for event in events:
        pid, command = event["pid"], event["command"]
        ctx.expect(command[:-1] == " ".join([*PYTHON, WAITS, "task?"]), f"{event}")
        ctx.expect("lost the link" in event["error"], f"{event}")
        ctx.expect((event["from"], event["to"], event["uid"]) == ("there", "", ctx.user.uid), f"{event}")
        own = pathlib.Path(ctx.stage.work, f"errors-{command[-1]}").read_text()
        for text in own, here.omxsup("events"), here.node.log():
            named = rf"{pid} \({re.escape(command)}\)[^\n]* lost[^\n]*its output files may be incomplete"
            ctx.expect(re.search(named, text), f"process {pid} is not named in {text!r}")


def case_make_deletes_the_target_of_a_recipe_that_is_lost_and_killed(ctx):
    user = Member(ctx.stage, "user")
    user.keys.mkdir()
    policy, target = user.keys / "policy.toml", pathlib.Path(ctx.stage.work, "target")
    pathlib.Path(ctx.stage.work, "Makefile").write_text("target:\n\t@exec 2>&-; echo half >$@; echo $$$$; read x\n")
    for value, wanted in ("kill", b"Deleting file 'target'"), ("exit", b"Error 125"):
        policy.write_text(f"[[program]]\nmatch = 'make'\nleave = false\n[[program]]\nlost = '{value}'\n")
        job = ctx.start(user.words("run", "--on", ctx.stage.node().address, "--grace=0", "make"))
        pid = pid_from(ctx, job)
        os.kill(tracer_of(guest_of(pid)), signal.SIGKILL)
        job.wait(ctx.stage.timeout_s)
        status, _, err = ctx.end(job)
        ctx.expect(status == 2 and wanted in err and b"process %d (/bin/sh -c" % pid in err, f"{status} {err!r}")
        ctx.expect(target.exists() == (value == "exit"), f"lost = {value}: {os.listdir(ctx.stage.work)}")

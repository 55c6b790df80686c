"""Rollbacks past progress output, after which the process continues at home or, for lack of room, on the other node."""
import contextlib
import pathlib
import re
import signal

from harness.cgroups import Cgroups

from .events import event, happen, move
from .jobs import FIRST, NODES, OUTSIDER, do, step
from .paths import NO_CGROUP, ONWARD_RECOVERY, REPEATED_PROGRESS

# With less than COSTLY_MIB of changed memory, a checkpoint could precede each line of progress.
HOME_MIB, TOO_BIG_MIB, COSTLY_MIB = 48, 56, 200


def rollback(chance, name, node, blow, file_system):
    # A write to a served file cannot be undone, and the loss of the process would end the comparison.
    appends = ["put 7 b 50", "30*put 7 c 20"] * (file_system != "fuse")
    work = chance.sample([*appends, "read 3 5000", f"seek 3 {chance.randrange(9999)}", "close 4", "dup 3 5",
                          "open 6 u/input r"], 4)
    action = f"action {signal.SIGFPE:d}"
    work.insert(chance.randrange(5), f"{action} {chance.choice(['default', 'ignore'])}")
    turn = [f"ballast {COSTLY_MIB} {chance.randrange(1000)}"]
    for index, operation in enumerate(work):
        turn += [f"{chance.choice([1, 3, 30])}*progress {name}-{index}", operation, f"patch-ballast 2 {index}"]
    return [step(f"move {node} {FIRST}"),
            do(FIRST, f"ballast {TOO_BIG_MIB} {chance.randrange(1000)}", f"progress {name}-begun", "open 3 big r",
               "open 4 u/input r", f"open 7 u/{name} wct", f"{action} handle", "open 2 /proc/self/mem w"),
            step(f"unordered checkpoint at-once {blow} {node}", (FIRST, ["sum-ballast", *turn])),
            do(FIRST, "sum-ballast", "ballast 1 0", f"progress {name}-ended", f"{action} default",
               *(f"{verb} {slot}" for slot in range(2, 8) for verb in ("tell", "close"))),
            do(OUTSIDER, f"cat u/{name}")]


def rollback_steps(chance, file_system):
    """They are a job of their own, with one process. Its stderr must be a terminal."""
    blows = {"homeward": "kill-guests", "onward": f"without-room {chance.choice(['kill', 'kill-guests'])}"}
    steps = []
    for name in chance.sample(list(blows), 2):
        steps += rollback(chance, name, chance.choice(NODES), blows[name], file_system)
    return steps + [step("count-progress"), step("restart")]


@contextlib.contextmanager
def confined(pid, group):
    """The process returns to its own cgroup afterwards, and `group` is removed."""
    line = r"^0::/(.*)" if group.is_unified else r":memory:/(.*)"
    own = re.search(line, pathlib.Path("/proc/self/cgroup").read_text(), re.M)[1]
    members = group.paths["memory"] / "cgroup.procs"
    try:
        members.write_text(str(pid))
        yield
    finally:
        for member in members.read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (group.paths["memory"].parent / own / "cgroup.procs").write_text(member)
        group.remove()


@event
def without_room(play, blow, node):
    """During the event `blow`, the first process is balanced, and its deputy is in a small cgroup."""
    try:
        group = Cgroups(memory_mib=HOME_MIB)
    except OSError:
        play.reached[NO_CGROUP] += 1
        return happen(play, f"{blow} {node}")
    pid, other = play.actors[FIRST].pid, next(name for name in NODES if name != node)
    play.recovery_places.add(f"on node {other}")
    with confined(pid, group):
        play.testbed.cluster.omxsup("migrate", pid, "balance")
        happen(play, f"{blow} {node}")
        play.actors[FIRST].await_gate("second")
        play.reached[ONWARD_RECOVERY] += f"({pid}) continues on node {other} " in play.errors.read_text()
        move(play, other, FIRST)  # The balancer must not move it during later steps.


@event
def count_progress(play):
    play.reached[REPEATED_PROGRESS] += play.errors.take_out_repeats()[1]

"""Checkpoints that hold only what has changed, or that come from a snapshot while their process goes on.

It also has the small mappings that a checkpoint includes, and the files that recover = "repeat" writes again.
"""
import concurrent.futures

from harness.rate_limit import rate_limit

from .events import event, kill_guests, rows_of
from .families import SUMS, TABLES, change
from .jobs import FIRST, NODES, OUTSIDER, do, step
from .waiting import await_true


def increments(chance, node):
    steps = [step(f"move {node} {FIRST}"),
             *(do(FIRST, f"table-size {table} 3000", f"table-write {table} 0 2900 {7 + table}") for table in (0, 1))]
    for _ in range(chance.randint(2, 5)):
        others = ["table-swap 0 1", *(f"small {kind} {chance.randrange(99)}" for kind in ("shared", "locked"))]
        changes = [change(chance) for _ in range(chance.randint(1, 4))] + chance.sample(others, chance.randrange(3))
        steps += [step(f"checkpoint {FIRST}"), do(FIRST, *changes)]
    return steps + [step(f"checkpoint {FIRST}"), step(f"count-tracking {node}"), step(f"kill-guests {node}"),
                    do(FIRST, *SUMS, "small shared 0", "small locked 0")]


def beside_a_snapshot(chance, node, recover):
    flags = chance.choice(["wct", *["wca"] * (recover != "repeat")])  # There an append may rightly be made twice.

    def work():
        return chance.sample(["put 7 b 50", "30*put 7 c 20", "read 3 5000", f"seek 3 {chance.randrange(9999)}",
                              "close 4", "dup 3 5", "read 5 10", "open 6 u/input r", "read 6 10", change(chance)], 3)
    turn = [*work(), f"ballast 24 {chance.randrange(1000)}"]
    turn += [each for _ in range(5) for each in ["sleep 80", *work()]]
    return [step(f"move {node} {FIRST}"),
            do(FIRST, "open 3 big r", "open 4 u/input r", f"open 7 u/beside {flags}"),
            step(f"unordered checkpoint hurried snapshot {node} {chance.choice(['unfinished', 'finished'])}",
                 (FIRST, turn)),
            do(FIRST, *SUMS, "sum-ballast", *(f"{name} {slot}" for slot in range(3, 8) for name in ("tell", "close"))),
            do(OUTSIDER, "cat u/beside")]


def rewritten_files(chance, node):
    """A second run of each of these has the same results."""
    parts = [["open 6 u/state.new wct", "20*put 6 s 700", "fsync 6", "close 6", "rename u/state.new u/state"],
             ["pwrite 7 p 10 5"], ["seek 7 20", "put 7 q 10"], ["30*put 7 r 50"], ["write u/frame f 5000 wct"],
             ["fchmod 7 0640"]]
    turn = [each for part in chance.sample(parts, 4) for each in part] + ["close 7"] * chance.randrange(2)
    # Without the ballast, a checkpoint would follow at once.
    return [step(f"move {node} {FIRST}"), do(FIRST, f"open 7 u/table {chance.choice(['wct', 'bct'])}", "put 7 a 99"),
            step(f"unordered checkpoint at-once kill-guests {node}, count-repeats",
                 (FIRST, [f"ballast 200 {chance.randrange(1000)}", *turn])),
            do(FIRST, "tell 7", "close 7", "ballast 1 0"),
            do(OUTSIDER, *(f"cat u/{name}" for name in ("state", "state.new", "table", "frame")))]


def checkpoint_steps(chance, recover):
    """They are a job of their own, with one process."""
    steps = []
    for node in chance.sample(NODES, 2):
        steps += increments(chance, node)
        steps += beside_a_snapshot(chance, node, recover) * (recover != "always")
        steps += rewritten_files(chance, node) * (recover == "repeat")
        steps.append(do(FIRST, *(f"table-size {table} 0" for table in TABLES)))
    return steps + [step("restart")]


@event
def count_tracking(play, node):
    way = "write tracking" if play.testbed.site.nodes[node].tracks_writes() else "digests alone"
    play.reached[f"checkpoint: {way}"] += 1


@event
def count_repeats(play):
    play.reached["undo: files written again"] += "may write these files again" in play.errors.read_text()


@event
def snapshot(play, node, ending):
    """The guest is killed after its turn, when the pages of a snapshot from that turn have come or are on their way."""
    mortal, actor = play.testbed.site.nodes[node], play.actors[FIRST]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with rate_limit("eth0", "40mbit", mortal.host):
            while not mortal.snapshots() and not actor.is_at_gate("second"):
                asked = pool.submit(play.testbed.omxsup, "checkpoint", actor.pid)
                await_true(lambda asked=asked: asked.done() or mortal.snapshots(), "a checkpoint to begin", 0.01)
            was_taken = bool(mortal.snapshots())
            actor.await_gate("second")
            if ending == "unfinished" and mortal.snapshots() and rows_of(play)[actor]["protection"] == "protected":
                play.reached["checkpoint: rollback past a snapshot"] += 1
                return kill_guests(play, node)
    play.reached["checkpoint: rollback to a snapshot"] += was_taken
    kill_guests(play, node)

"""What happens to a job from outside. Natively nothing does.

An event is a function with @event. A job names it in a step of its own or in the head of an unordered step, with the
function's further arguments as words. generator.py says when.
"""
import os
import re
import signal
import subprocess
import time

from harness import processes

from .frozen_mount import FrozenMount
from .jobs import FIRST, OUTSIDER
from .obstacles import names_an_obstacle, true_obstacle
from .waiting import PATIENCE_S, AllowedLoss, Fault, await_true

EVENTS = {}


def event(function):
    EVENTS[function.__name__.replace("_", "-")] = function
    return function


def happen(play, text):
    name, *words = text.split()
    if not play.is_native:
        EVENTS[name](play, *words)


def chosen(play, names):
    return [actor for actor in play.members() if actor.name in names or not names]


def rows_of(play):
    """The rows of `omxsup ps` for the job's living processes, once every supervisor has answered."""
    def look():
        rows = play.testbed.site.rows()
        ours = {actor: rows[actor.pid] for actor in play.members() if actor.pid in rows and not actor.has_ended()}
        return all(row["place"] != "?" for row in ours.values()) and [ours]
    return await_true(look, "the supervisors to answer", 0.05)[0]


@event
def move(play, place, *names):
    """Without names, all processes move."""
    for actor in chosen(play, names):
        status, said = play.testbed.omxsup("migrate", actor.pid, place)
        if status == 0:
            play.reached["event: move home" if place == "home" else "event: move to a node"] += 1
        else:
            play.reached[f"event: move refused ({obstacle_to_move(play, actor, place, said)})"] += 1


def obstacle_to_move(play, actor, place, said):
    """A move to a node may be refused for a true obstacle. A guest comes home, because only there can that be seen."""
    if place != "home" and names_an_obstacle(said):
        if any(each is actor and row["place"] != "home" for each, row in rows_of(play).items()):
            move(play, "home", actor.name)
        if words := true_obstacle(actor.pid, said):
            return words
    raise Fault("move", f"{actor.name} does not move to {place}: {said}")


@event
def leave(play, node, name):
    """A process that is on a node already stays there, with its warm cache."""
    away = [actor.name for actor, row in rows_of(play).items() if row["place"] != "home"]
    if name not in away:
        move(play, node, name)


@event
def returned(play):
    """All compute until they are on a node again, after they have come home to open a semaphore."""
    def are_away():
        at_home = [actor for actor, row in rows_of(play).items() if row["place"] == "home"]
        for actor in at_home:
            actor.send({0: ["compute 20"]})
            actor.receive()
        return not at_home
    await_true(are_away, "the users of a semaphore to return to their nodes", 0.05)
    play.reached["event: return with a semaphore"] += 1


@event
def compared(play, *title):
    """It marks how far the comparison has come."""
    play.reached[f"compared: {' '.join(title)}"] += 1


@event
def count_tripwires(play, name):
    """A watched process without tripwires sleeps twice for each call."""
    for actor in chosen(play, [name]):
        before = processes.sleeps_of(actor.pid)
        actor.send({0: ["100*stat /"]})
        actor.receive()
        play.reached["event: tripwires"] += processes.sleeps_of(actor.pid) - before < 100


@event
def count_placed(play, name):
    rows = rows_of(play)
    play.reached["event: placed fork"] += any(rows[actor]["place"] != "home" for actor in chosen(play, [name]))


@event
def count_bases(play, node):
    below = processes.descendants(play.testbed.site.nodes[node].daemon.pid)
    play.reached["event: base of a family"] += any(processes.name_of(pid) == "stub" for pid in below)


@event
def checkpoint(play, *names):
    """A refusal is no wrong result. It leaves the process exposed."""
    for actor, row in rows_of(play).items():
        if row["place"] != "home" and actor in chosen(play, names):
            play.reached["event: checkpoint"] += play.testbed.omxsup("checkpoint", actor.pid)[0] == 0


@event
def protect(play):
    """Only exposed guests get a checkpoint, so the others keep their undo logs."""
    if names := [actor.name for actor, row in rows_of(play).items() if row["protection"] == "exposed"]:
        checkpoint(play, *names)


@event
def cut(play, node):
    """The cable is pulled, home's connections to the node end, and the cable is put back."""
    host = play.testbed.site.nodes[node].host
    host.cut(True)
    ended = subprocess.run(["ss", "--kill", "--tcp", "--no-header", "dst", host.address], capture_output=True).stdout
    host.cut(False)
    play.reached["event: cut link"] += 1
    play.reached["event: connection ended by a cut"] += len(ended.splitlines())


@event
def cut_off(play, node):
    """The cable stays out until home has given the node up. With an exposed guest there, that would take minutes."""
    if any(row["place"] == node and row["protection"] != "protected" for row in rows_of(play).values()):
        return cut(play, node)
    host = play.testbed.site.nodes[node].host
    try:
        strike(play, node, lambda: host.cut(True))
    finally:
        host.cut(False)
        play.testbed.site.await_nodes()
    play.reached["event: node cut off"] += 1


@event
def kill(play, node):
    """The node loses its power, and starts again."""
    mortal = play.testbed.site.nodes[node]
    try:
        strike(play, node, mortal.kill)
    finally:
        if mortal.daemon.process.poll() is not None:
            mortal.start()
            play.testbed.site.await_nodes()
    play.reached["event: killed node"] += 1


@event
def stall_source(play, node):
    """The node's piece server stands still until `kill-source`, or until the job ends."""
    below = processes.descendants(play.testbed.site.nodes[node].daemon.pid)
    for pid in (pid for pid in below if processes.name_of(pid) == "omxsup-pieces"):
        os.kill(pid, signal.SIGSTOP)
        play.stalled.append(pid)


@event
def kill_source(play, node):
    """The node loses its power as soon as the other one waits for pieces from it. Not all files have pieces."""
    nodes = play.testbed.site.nodes
    other = next(each.host.address for name, each in nodes.items() if name != node)

    def is_asked():
        lines = subprocess.check_output(["nsenter", f"--target={nodes[node].host.pid}", "--net", "ss", "--tcp",
                                         "--numeric", "--no-header", "dst", other], text=True).splitlines()
        return any(int(line.split()[1]) for line in lines)
    await_true(lambda: is_asked() or play.actors[FIRST].is_at_gate("second"), "the reader to need its source", 0.02)
    play.reached["event: source killed during a transfer"] += is_asked()
    play.stalled.clear()
    kill(play, node)


@event
def kill_guests(play, node):
    """As for lack of memory."""
    below = processes.descendants(play.testbed.site.nodes[node].daemon.pid)
    strike(play, node, lambda: processes.kill_all(pid for pid in below if processes.name_of(pid) == "actor"))


@event
def kill_protected(play, node):
    """The node's guests are killed only if a checkpoint can protect them all, so that the job goes on."""
    protect(play)
    if all(row["protection"] == "protected" for row in rows_of(play).values() if row["place"] == node):
        kill_guests(play, node)


@event
def freeze(play, place, whose, passing):
    """The job starts a FUSE server, and a process in that place which waits for it until `thaw`."""
    thaw(play)
    if "fuse" in play.testbed.skipped_places:
        return
    mount = play.frozen_mount = FrozenMount(play.control, play.testbed.tools, play.testbed.stage.user)
    mount.start(play.actors[FIRST], play.actors[OUTSIDER])
    status, said = play.testbed.omxsup("migrate", mount.waiter.pid, place)
    if status != 0:
        raise Fault("move", f"the waiter does not move to {place}: {said}")
    mount.freeze(whose, int(passing))
    play.reached["event: frozen file server"] += 1


@event
def thaw(play):
    if play.frozen_mount:
        play.frozen_mount.thaw()
        play.close_mount()


def strike(play, node, blow):
    """Returns when each guest of that node runs elsewhere.

    Only one that was not shown as protected may be lost, or one that has been exposed meanwhile by a changed input or
    a write to another's memory. The job must then end with status 125.
    """
    shown = {actor: row for actor, row in rows_of(play).items() if row["place"] == node}
    play.last_kill = time.monotonic()
    blow()

    def is_over():
        rows = rows_of(play)
        return not any(rows[actor]["place"] == node or rows[actor]["protection"] == "recovering"
                       for actor in shown if actor in rows) and all(actor in rows or is_gone(actor) for actor in shown)

    def is_gone(actor):
        return actor.has_ended() or not processes.tracer_of(actor.pid)
    await_true(is_over, f"the guests of {node} to be recovered or lost", 0.05)
    ended = [actor for actor in shown if actor.has_ended()]
    play.reached["event: recovery"] += len(shown) - len(ended)
    said = play.errors.read_text()
    lost = {actor: line for actor in shown if (line := re.search(rf".*process {actor.pid} \(.*\) is lost.*", said))}
    if ended and not lost:
        raise Fault("silent loss", f"{ended[0].name} has ended without a line: {said}")
    for actor, line in lost.items():
        if shown[actor]["protection"] not in ("exposed", "off") and actor not in play.exposed_meanwhile:
            raise Fault("loss", f"{actor.name} was shown as {shown[actor]['protection']}, but: {line[0]}")
    if not lost:
        return
    await_true(lambda: all(actor.has_ended() for actor in play.members()), "the job to be cancelled", 0.05)
    if (status := play.processes[FIRST].wait(PATIENCE_S)) != 125:
        raise Fault("quiet loss", f"the job has ended with status {status}")
    raise AllowedLoss()

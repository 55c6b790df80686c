"""Plans that move a job's processes at hold points."""
import dataclasses

from . import mover, processes
from .holds import LONG_PATIENCE_MS, Plan, Point

# Every dynamically linked program gets here, in its loader. The request is on the link before this call's reply.
START = Point("call.post:access|call.post:openat", until="stop.interrupt|incoming:dumping|relay:dumping",
              patience_ms=LONG_PATIENCE_MS)
# The dynamic loader never makes this call. A guest makes it just before main (guest.h), and bash early in main.
MAIN = Point("call.post:getpgrp")
# A guest makes it again after its first line. A pre-copy waits for the held thread, so the patience is limited.
OFFER = dataclasses.replace(START, at=MAIN.at, patience_ms=1000)
CALL_FROM_A_NODE = Point("call.post")
PHASES_AT_HOME = ("incoming:dumping|relay:dumping", "frame:homecoming",
                  "incoming:transferring|relay:transferring|incoming:aborting",
                  "incoming:resuming|migration.commit|incoming:aborting")
PHASES_ON_NODE = ("source:freezing", "source:dumping")
FREQUENT = [Point("call.post"), Point("call.finish"), Point("call.answer"), Point("guest.forward", on_node=True),
            Point("guest.finish", on_node=True)]
RARE = [*map(Point, ("call.post:clone", "call.post:execve|call.post:execveat", "call.queue", "call.interrupt",
                     "call.hold_reply", "call.give_back", "errand.post", "thread.ready", "stop.clone", "stop.exec",
                     "stop.exit", "stop.signal", "stop.trap", "handover")),
        *(Point(at, on_node=True) for at in ("stop.seccomp", "stop.clone", "stop.exec", "stop.signal"))]


def phases_for(point):
    return PHASES_ON_NODE if point.on_node else PHASES_AT_HOME


class HeldMoves(Plan):
    """Moves a process at each of its points. `way` is one of:

    back     home, and from there to the node again
    onward   to the other one of `nodes`
    refused  home, which the job's --no-room aborts
    """

    def __init__(self, way, nodes=()):
        super().__init__()
        self.way, self.nodes = way, nodes
        self._coming, self._node_of, self._targets = set(), {}, {}

    def begin(self, tracer):
        if tracer.is_worker:
            return
        tracer.on_each("migration.commit", self._on_commit)
        tracer.on_each("incoming:aborting|relay:aborting", self._on_abort)
        if self.way != "refused":
            tracer.on_each("thread.resume", self._send_back)

    def move(self, tracer, tid, point, through_home=False):
        pid = processes.process_of(tid)
        if pid in self._coming:
            return False
        if self.way == "onward" and not through_home:
            # The first phase follows the handshake with the next node.
            point = dataclasses.replace(point, patience_ms=max(point.patience_ms, 60))
            self._targets[pid] = 1 - self._node_of.get(processes.tracer_of(tid), 0)
            asked = self.request(tracer, tid, mover.NEXT_NODE, self.nodes[self._targets[pid]])
        else:
            self._coming |= {pid} if self.way != "refused" else set()
            asked = self.request(tracer, tid, mover.HOME)
        if asked:
            tracer.hold(point)
        return asked

    def way_back(self):
        """How long a thread that has come home is held."""
        return Point("", until="outgoing:freezing|outgoing:resuming")

    def has_made_a_trip(self):
        return {"back": self.commits >= 2, "onward": self.commits >= 1, "refused": self.aborts >= 1}[self.way]

    def _send_back(self, tracer, tid):
        if (pid := processes.process_of(tid)) in self._coming:
            self._coming.remove(pid)
            if self.request(tracer, tid, mover.AWAY):
                tracer.hold(self.way_back())

    def _on_commit(self, tracer, pid):
        self.commits += 1
        self._node_of[tracer.pid] = self._targets.get(pid, self._node_of.get(tracer.pid, 0))

    def _on_abort(self, _, pid):
        self.aborts += 1
        self._coming.discard(pid)
        self._targets.pop(pid, None)


class SingleMove(HeldMoves):
    """One move, at this point."""

    def __init__(self, point, way, nodes=()):
        super().__init__(way, nodes)
        self.point, self.is_reached = point, False

    def begin(self, tracer):
        super().begin(tracer)
        if tracer.is_worker == self.point.on_node:
            tracer.set(self.point, self._reached)

    def _reached(self, tracer, tid):
        if not self.is_reached:
            self.is_reached = True
            self.move(tracer, tid, self.point)


class Tour(HeldMoves):
    """A first trip that every program must make, and then up to `moves` more at points drawn from `chance`."""

    def __init__(self, chance, moves, way, nodes=()):
        super().__init__(way, nodes)
        self.chance, self.moves, self.moves_left, self.has_started = chance, moves, moves, False

    def begin(self, tracer):
        super().begin(tracer)
        if not tracer.is_worker and len(self.supervisors) == 1:
            tracer.set(START, self._start)
        for point in FREQUENT + RARE:
            if point.on_node == tracer.is_worker and self.moves_left:
                self._set(tracer, point, span=30 if point in FREQUENT else 4)

    def way_back(self):
        if not self.has_made_a_trip():
            return dataclasses.replace(super().way_back(), patience_ms=LONG_PATIENCE_MS)
        # A thread that is not held leaves from wherever it has got to. A short program would end at home meanwhile,
        # so that is left to the second half of the tour.
        if self.moves_left < self.moves / 2 and self.chance.random() < 0.4:
            return Point("")
        return dataclasses.replace(super().way_back(), patience_ms=50)

    def may_move(self):
        return self.has_made_a_trip()

    def owes_a_move(self):
        return False

    def finish(self):
        if not self.has_started:
            self.complaints.append(f"the hold point {START} was never reached")
        elif not self.has_made_a_trip():
            self.complaints.append(f"it did not move: {self.commits} commits, {self.aborts} aborts")
        return super().finish()

    def _start(self, tracer, tid):
        self.has_started = self.move(tracer, tid, START)

    def _set(self, tracer, kind, span):
        """The gaps grow, so that a tour covers both short and long programs."""
        point = dataclasses.replace(kind, nth=self.chance.randint(1, span), until=self.chance.choice(phases_for(kind)))

        def reached(_, tid):
            moved = self.may_move() and self.moves_left > 0 and self.move(tracer, tid, point)
            # A move may abort, so the last one is repeated until one has counted.
            self.moves_left -= moved and not (self.moves_left == 1 and self.owes_a_move())
            if self.moves_left > 0:
                self._set(tracer, kind, span * 4 if moved else span + 1)
        tracer.set(point, reached)


class TourOfMain(Tour):
    """Its moves wait for a call that main makes on a node. There must be such a call, and a move after it."""

    def __init__(self, chance, moves, way, nodes, needs_a_call):
        super().__init__(chance, moves, way, nodes)
        self.needs_a_call, self.moves_before_main, self.has_called = needs_a_call, None, False
        self._offered = set()

    def begin(self, tracer):
        super().begin(tracer)
        if not tracer.is_worker:
            tracer.on_each(MAIN.at, self._on_announcement)

    def may_move(self):
        return self.moves_before_main is not None and (self.has_called or not self.needs_a_call)

    def finish(self):
        if self.moves_before_main is None:
            self.complaints.append("main has not begun on a node")
        elif not self.may_move():
            self.complaints.append("no call of main has come from a node")
        elif self.owes_a_move():
            self.complaints.append("it has not moved since main began")
        return super().finish()

    def owes_a_move(self):
        return self.moves > 0 and self._moves_so_far() == self.moves_before_main

    def _moves_so_far(self):
        return self.commits + self.aborts * (self.way == "refused")

    def _on_announcement(self, tracer, tid):
        if self.moves_before_main is None:
            self.moves_before_main = self._moves_so_far()
            tracer.set(CALL_FROM_A_NODE, self._on_call)
        elif self.owes_a_move():
            self.move(tracer, tid, OFFER, through_home=tid in self._offered)
            self._offered.add(tid)
            tracer.hold(OFFER)  # Also for a move that was requested before.

    def _on_commit(self, tracer, pid):
        super()._on_commit(tracer, pid)
        if self.moves_before_main is not None and not self.has_called:  # It may have another supervisor now.
            tracer.set(CALL_FROM_A_NODE, self._on_call)

    def _on_call(self, tracer, _):
        self.has_called |= tracer.event != MAIN.at
        if not self.has_called:
            tracer.set(CALL_FROM_A_NODE, self._on_call)

"""Runs a program natively and in modes, and names the differences."""
import dataclasses
import os
import random
import zlib

from .held_moves import FREQUENT, RARE, SingleMove, Tour, TourOfMain, phases_for
from .holds import Point
from .stage import MOVED_AT_RANDOM, ExposedLoss, TimedOut

SKIPPED = 77
# Held mode: the mode that it is based on, the way of its moves, and how many follow the first trip.
HELD = {"held": ("remote", "back", 10), "held-onward": ("remote", "onward", 5), "held-at-start": ("remote", "back", 0),
        "held-no-room": ("no-room", "refused", 8)}
# Guests whose main begins on a node, but forwards no call from there.
NO_CALL_FROM_A_NODE = {
    "changes_little_of_its_memory": "It only changes memory and sleeps, until a call brings it home.",
}
MOST_RUNS_WITHOUT_A_MOVE = 60
SWEPT_NUMBERS = (*range(1, 9), 10, 13, 17, 22, 28, 35, 45, 60)


def chosen(mode, name):
    """Of "a/b" one, by the program's name alone, so that a new program changes the mode of no other."""
    choices = mode.split("/")
    return choices[zlib.crc32(name.encode()) % len(choices)]


def sample(items, one_in, seed):
    """One in so many, and at least one. Consecutive seeds reach them all."""
    items = list(items)
    return items[seed % min(one_in, len(items))::one_in]


def held_mode(mode):
    """None for a mode that has no hold points."""
    if mode.startswith("held-and-"):
        return mode.removeprefix("held-and-"), "back", HELD["held"][2]
    return HELD.get(mode)


class Comparison:
    def __init__(self, stage, name, command, kind="command"):
        """`kind` is that of tests/run. Only a guest or a script shows where its main begins."""
        self.stage, self.name, self.command, self.kind = stage, name, command, kind
        self.native, left = stage.run("native", command)
        if self.native.status == SKIPPED:
            raise SystemExit(SKIPPED)
        self.complaints = [f"native: {line}" for line in left]

    def check(self, mode, point=None):
        """`point` is the text of one hold point, or "sweep". It replaces the tour of a held mode."""
        held = held_mode(mode)
        if held and point == "sweep":
            self._sweep(mode)
        elif held and point:
            if not self._move_once(mode, Point.parse(point)):
                self.complaints.append(f"{mode}: the hold point {point} was never reached")
        elif held:
            self._tour(mode, *held)
        elif mode in MOVED_AT_RANDOM:
            self._move_at_random(mode)
        else:
            self._run(mode, mode)

    def _tour(self, mode, base, way, moves):
        route = random.Random(f"{self.stage.seed} {self.name} {mode}"), moves, way, self.nodes_for(way)
        tour = Tour(*route) if self.kind == "command" else TourOfMain(*route, self.name not in NO_CALL_FROM_A_NODE)
        self.run_held(mode, base, tour, ("env", "GUEST_ANNOUNCES_MAIN=1") if self.kind == "guest" else ())

    def _run(self, title, mode, under=()):
        try:
            outcome, left = self.stage.run(mode, self.command, under)
            self.complaints += [f"{title}: {line}" for line in outcome.differences(self.native) + left]
        except ExposedLoss:
            print(f"{self.name}, {title}: the kill has met an exposed process")
            self.complaints += [f"{title}: {line}" for line in self.stage.leftover_processes()]
        except TimedOut as error:
            self.complaints.append(f"{title}: {error}")
        if self.complaints:
            os.rename(self.stage.work, f"{self.stage.work}-{mode}")

    def nodes_for(self, way):
        with self.stage.with_hold_points():
            return [self.stage.node().address, self.stage.node(name="other").address] if way == "onward" else []

    def run_held(self, title, base, plan, under=()):
        with self.stage.with_hold_points():
            self.stage.holds.plan = plan
            self._run(title, base, under)
        self.complaints += [f"{title}: {line}" for line in plan.finish()]
        if self.complaints:
            self.complaints += ["last hold points:", *("  " + line for line in plan.log[-12:])]
        self.stage.moves["held"] += plan.commits
        self.stage.moves["refused"] += plan.aborts
        return plan

    def _move_once(self, mode, point):
        base, way, _ = held_mode(mode)
        plan = SingleMove(point, way, self.nodes_for(way))
        return self.run_held(f"{mode} --hold '{point}'", base, plan).is_reached

    def _sweep(self, mode):
        """Each kind of event, up to the first number that the program does not reach. The phases take turns."""
        for kind in FREQUENT + RARE:
            for nth in SWEPT_NUMBERS:
                # The calls of the dynamic loader come first, and are the same in every program.
                number = nth + 8 * (kind in FREQUENT)
                until = phases_for(kind)[(nth + self.stage.seed) % len(phases_for(kind))]
                is_reached = self._move_once(mode, dataclasses.replace(kind, nth=number, until=until))
                if self.complaints:
                    return
                if not is_reached:
                    break
        if not self.stage.moves["held"] + self.stage.moves["refused"]:
            self.complaints.append(f"{mode}: nothing moved in the whole sweep")

    def _move_at_random(self, mode):
        """A short program can end before its first move. It then runs again, with shorter pauses between moves."""
        before = sum(self.stage.moves.values())
        for runs in range(MOST_RUNS_WITHOUT_A_MOVE):
            self.stage.haste = 2 ** min(runs, 8)
            self._run(mode, mode)
            if self.complaints or sum(self.stage.moves.values()) > before:
                return
        self.complaints.append(f"{mode}: nothing moved in {MOST_RUNS_WITHOUT_A_MOVE} runs")

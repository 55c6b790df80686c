"""Descriptors that were opened before a move. A node may hold the offset only of one that nobody shares."""
from .events import event, rows_of
from .jobs import CHILDREN, FIRST, OUTSIDER, do, step

SOLE, SHARED, DOUBLED, OUTPUT = 3, 4, 5, 7


def moved_descriptors(disturbances):
    chance, child = disturbances.chance, CHILDREN[0]

    def reads(slot):
        return [f"{chance.choice([20, 60])}*read {slot} {chance.choice([10, 900])}", f"tell {slot}"]

    def writes():
        return [f"20*tell {OUTPUT}", f"30*put {OUTPUT} {chance.choice('abc')} 50", f"tell {OUTPUT}",
                f"seek {OUTPUT} {chance.randrange(1000)}", f"5*put {OUTPUT} z 7"]

    def one_use():
        """The child always runs between two uses of the offset that it shares."""
        return chance.choice([
            [(FIRST, reads(SOLE)), (f"{FIRST}.1", reads(SOLE))],
            [(FIRST, [*reads(SOLE), f"{chance.choice(['child', 'program'])} read {SOLE} 10", *reads(SOLE)])],
            [(FIRST, [*reads(SOLE), f"read {SOLE} 1100000", f"seek {SOLE} {chance.randrange(9999)}", f"flags {SOLE}"])],
            [(FIRST, reads(SOLE)), (OUTSIDER, [f"write big {chance.choice('xy')} 900000 w"]), (FIRST, reads(SOLE))],
            [(FIRST, reads(SHARED)), (child, reads(SHARED)), (FIRST, reads(SHARED))],
            [(FIRST, [*reads(DOUBLED), *reads(DOUBLED + 1), *reads(DOUBLED)])],
            [(FIRST, writes()), (OUTSIDER, ["cat u/moved"])]])
    takes = [*[f"take {SHARED} 10"] * 5, "sleep 1"] * 6
    steps = [do(FIRST, f"open {SHARED} big r", f"read {SHARED} 10"), step(f"fork {child}"),
             do(FIRST, f"open {SOLE} big r", f"read {SOLE} 10", f"open {DOUBLED} big r", f"dup {DOUBLED} {DOUBLED + 1}",
                f"open {OUTPUT} u/moved {chance.choice(['wct', 'bct', 'wca'])}", f"put {OUTPUT} h 10"),
             disturbances.departure(), step(f"count-found-offset {SOLE}"), disturbances.placement(child),
             step("unordered plain at-once", (FIRST, takes), (child, takes))]
    for _ in range(10):
        steps += [step("do", *one_use()), *disturbances.maybe()]
    return steps + [step(f"exit {child}"), do(FIRST, *reads(SHARED), *reads(SHARED), *writes()),
                    do(OUTSIDER, "cat u/moved")]


@event
def count_found_offset(play, slot):
    """Asking for the offset changes nothing, so the native job need not do it."""
    actor = play.actors[FIRST]
    before = rows_of(play)[actor]["calls"]
    actor.send({0: [f"300*tell {slot}"]})
    actor.receive()
    play.reached["delegation: a file from before a move"] += rows_of(play)[actor]["calls"] - before < 150

"""Descriptors that were opened before a move. A node may hold the offset only of one that nobody shares."""
from .events import event, rows_of
from .jobs import CHILDREN, FIRST, OUTSIDER, do, step

SPARE, SOLE, SHARED, DOUBLED, OUTPUT = 2, 3, 4, 5, 7


def moved_descriptors(disturbances):
    chance, child = disturbances.chance, CHILDREN[0]
    hiding = chance.choice(["not", "not", "by renumbering", "in a thread's own table"])
    has_own_table = hiding == "in a thread's own table"
    sharer, its_slot = (f"{child}.1", SPARE) if has_own_table else (child, SHARED)

    def takes(slot):
        return [*[f"take {slot} 10"] * 5, "sleep 1"] * 6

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
            [(FIRST, reads(SHARED)), (sharer, reads(its_slot)), (FIRST, reads(SHARED))],
            [(FIRST, [*reads(DOUBLED), *reads(DOUBLED + 1), *reads(DOUBLED)])],
            [(FIRST, writes()), (OUTSIDER, ["cat u/moved"])]])
    # A shell moves a descriptor away and back around each redirection.
    renumbering = [*[f"take {SHARED} 10"] * 4, f"dup {SHARED} {SPARE}", f"close {SHARED}",
                   *[f"take {SPARE} 10"] * 4, f"dup {SPARE} {SHARED}", f"close {SPARE}", "sleep 1"] * 3
    steps = [do(FIRST, f"open {SHARED} big r", f"read {SHARED} 10"), step(f"fork {child}")]
    if has_own_table:
        steps += [do(sharer, "unshare descriptors", f"dup {SHARED} {SPARE}"), do(child, f"close {SHARED}")]
    steps += [do(FIRST, f"open {SOLE} big r", f"read {SOLE} 10", f"open {DOUBLED} big r",
                 f"dup {DOUBLED} {DOUBLED + 1}",
                 f"open {OUTPUT} u/moved {chance.choice(['wct', 'bct', 'wca'])}", f"put {OUTPUT} h 10"),
              disturbances.departure(), step(f"count-found-offset {SOLE}"), disturbances.placement(child),
              step("unordered plain at-once", (FIRST, takes(SHARED)),
                   (sharer, renumbering if hiding == "by renumbering" else takes(its_slot)))]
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

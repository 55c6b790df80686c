"""Puts saves and restores into a finished job, with random numbers of their own."""
from . import saves  # noqa: F401 (its events)
from .jobs import CHILDREN, FIRST, NODES, OUTSIDER, Step, do, step
from .paths import MAPPED_FLOCK

MEMBERS = FIRST + CHILDREN


def has_operation(each: Step, words):
    return any(operation.startswith(words) for turn in each.turns for operation in turn.operations)


def gaps_for_a_save(steps):
    """Each is the index of the following step. A save would wait for a frozen file server or a stalled node."""
    is_frozen = False
    for index, each in enumerate(steps):
        if not is_frozen and not (index and steps[index - 1].head.startswith("stall-source")):
            yield index
        is_frozen = each.head.startswith("freeze") or (is_frozen and each.head != "thaw")
    yield len(steps)


def needs_original(each: Step):
    """A restored job has its own pids and mounts, so it cannot signal the outsider or mount anything for it.

    It has also lost each flock that only a mapping held.
    """
    if each.head.startswith("relay"):
        return any(turn.process == OUTSIDER for turn in each.turns)
    return each.head.startswith(("freeze", f"compared {MAPPED_FLOCK}"))


def gaps_for_a_restore(steps):
    allowed, is_needed = {len(steps)}, False
    for index, each in reversed(list(enumerate(steps))):
        is_needed = needs_original(each) or (is_needed and each.head != "restart")
        if not is_needed:
            allowed.add(index)
    return [index for index in gaps_for_a_save(steps) if index in allowed]


def can_take_event(each: Step):
    """Processes reach each other's memory only while all stay in one place."""
    return each.head.startswith(("unordered", "awaited")) and "hurried snapshot" not in each.head \
        and not ("hurried" in each.head and has_operation(each, "poke"))


def with_event(each: Step, event):
    """It precedes the step's own events."""
    words = each.head.split()
    words.insert(3 if words[0] == "unordered" else 1, event + ",")
    return each._replace(head=" ".join(words))


def blocked_calls(chance, event):
    """One actor sleeps, and the others wait for their turn."""
    means = chance.choice(["pipe", "pipev", "signal", "futex"])
    others = [*CHILDREN, *[f"{FIRST}.1", f"{FIRST}.2"] * (means != "signal")]
    turns = [(FIRST, ["sleep 70", "write u/relayed r 10 wca"]),
             *((actor, ["cat u/relayed"]) for actor in chance.sample(others, 2))]
    return [step(f"relay {means} 3 {event}", *turns), *[step(f"move {chance.choice(NODES)}")] * (means == "futex")]


def busy_writers(chance, event):
    def turn(name):
        work = [[f"{chance.choice([1, 20])}*put 7 {name.lower()} 300", "compute 15", "read 6 9000", "sleep 15"]
                for _ in range(4)]
        return name, [f"open 7 u/busy-{name} wct", "open 6 big r", *sum(work, []), "close 6", "close 7"]
    return [step(f"unordered plain hurried {event}", *map(turn, MEMBERS)),
            do(OUTSIDER, *(f"cat u/busy-{name}" for name in MEMBERS))]


def kept_state(chance, event):
    """Each part is a pair of what a process does before the event and afterwards."""
    before, after = [], []
    for name in MEMBERS:
        path, kind = f"u/kept-{name}", chance.choice(["posix", "ofd", "flock"])
        parts = [([f"signal @{name} {chance.randrange(999)}"] * 2, ["signals"]),
                 ([f"open 4 {path}-gone bct", "put 4 g 9000", f"unlink {path}-gone", "seek 4 77"],
                  ["read 4 9999", "put 4 h 5", "fstat 4", "flags 4", "close 4"]),
                 ([f"open 5 {path} bca", f"lock 5 {kind} {chance.choice(['read', 'write'])}", "put 5 k 10"],
                  ["put 5 l 10", "flags 5", "tell 5"]),
                 (["open 6 big rn", "dup 6 7", "read 6 70000"],
                  ["read 7 10", "tell 6", "flags 7", "close 6", "close 7"]),
                 (["open 3 m rd"], ["flags 3", "statat 3 1", "scan 3 100", "close 3"]),
                 ([f"limit @{name} {chance.randrange(999999)}"], ["limit 0"])]
        first, second = zip(*chance.sample(parts, 3))
        before.append(do(name, *sum(first, [])))
        after += [do(name, *sum(second, [])), do(OUTSIDER, f"locks {path}"), do(name, "close 5")]
    return [step(f"move {chance.choice(NODES)} {FIRST}"), do(FIRST, "compute 100"), *before, step(event),
            do(FIRST, "has-used 90"), *after]


def outside_pipe(chance, event):
    holders = OUTSIDER, FIRST
    return [*(do(name, "fifo 7 ../control/outside", f"put 7 p {chance.randint(1, 99)}") for name in holders),
            step(event), *(do(name, "read 7 999", "close 7") for name in holders)]


def is_semaphore_within_job(earlier_steps):
    """A restored process that maps one rightly stays at home. While the outsider has it too, a save is refused."""
    users = set()
    for each in earlier_steps:
        if has_operation(each, "sem-open"):
            users |= {turn.process for turn in each.turns}
        elif has_operation(each, "sem close"):
            users -= {turn.process for turn in each.turns}
    return bool(users) and OUTSIDER not in users


def add(chance, steps, event, boundaries):
    """The event comes between any two steps or in an unordered one, or with steps of its own before a boundary."""
    gaps = list((gaps_for_a_restore if event.startswith("restore") else gaps_for_a_save)(steps))
    inside = [index for index in gaps if index < len(steps) and can_take_event(steps[index])]
    between_scenes = [index for index in gaps if index == len(steps) or id(steps[index]) in boundaries]
    way = chance.choice(["between", "between", "inside", "inside", blocked_calls, busy_writers, kept_state])
    way = outside_pipe if event == "save-in-vain" else way
    if way == "inside" and inside:
        index = chance.choice(inside)
        steps[index] = with_event(steps[index], event)
    else:
        index = chance.choice(between_scenes if callable(way) else gaps)
        if event.startswith("restore") and is_semaphore_within_job(steps[:index]):
            event = "save"
        steps[index:index] = way(chance, event) if callable(way) else [step(event)]


def with_saves(chance, steps, first_steps_of_scenes=()):
    def restore():
        return chance.choice(["restore at-once", "restore at-once", "restore reboot"])
    steps, boundaries = list(steps), set(map(id, first_steps_of_scenes))
    for event in [restore(), "save", *chance.choice([[], [], ["save-in-vain"], [restore()]])]:
        add(chance, steps, event, boundaries)
    return tuple(steps)

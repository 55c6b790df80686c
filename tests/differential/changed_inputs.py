"""The outsider changes what a guest has read or looked up since its checkpoint, and then that guest is killed.

Each function in KINDS returns the ways to look at something, and the ways to change it.
"""
from .jobs import FIRST, NODES, OUTSIDER, TRIAL, do, step, trial

FILE, LINK, INPUTS, MISSING, NEW = (f"{TRIAL}/{name}" for name in ("file", "link", "inputs", "missing", "new"))
PREPARATION = (f"write {FILE} o 100 wc", f"mkdir {INPUTS}", f"write {INPUTS}/one i 10 wc",
               f"write {INPUTS}/two j 20 wc", f"symlink inputs/one {LINK}", "sleep 25")


def contents():
    return ([[f"cat {FILE}"], [f"3*cat {FILE}"], [f"open 3 {FILE} r", "read 3 999"],
             [f"open 3 {FILE} r", "pread 3 999 0", "close 3"]],
            [[f"write {FILE} n 100 wt"], [f"write {FILE} n 10 wa"], [f"correct {FILE} n 10 5"],
             [f"write {NEW} n 100 wc", f"rename {NEW} {FILE}"]])


def attributes():
    return ([[f"stat {FILE}"], [f"lstat {FILE}"], [f"access {FILE} 4"]],
            [[f"write {FILE} n 10 wa"], [f"unlink {FILE}"], [f"rename {INPUTS}/one {FILE}"]])


def links():
    return ([[f"cat {LINK}"], [f"stat {LINK}"], [f"readlink {LINK}"]],
            [[f"symlink inputs/two {NEW}", f"rename {NEW} {LINK}"], [f"unlink {LINK}", f"symlink inputs/two {LINK}"]])


def listings():
    return ([[f"list {INPUTS}"], [f"open 3 {INPUTS} rd", "scan 3 100"]],
            [[f"write {INPUTS}/three n 10 wc"], [f"unlink {INPUTS}/two"], [f"rename {INPUTS}/two {INPUTS}/too"]])


def missing_names():
    return ([[f"{look} {MISSING}"] for look in ("stat", "lstat", "cat", "readlink")] + [[f"access {MISSING} 0"]],
            [[f"write {MISSING} n 10 wc"], [f"mkdir {MISSING}"], [f"symlink file {MISSING}"]])


KINDS = (contents, attributes, links, listings, missing_names)


def changed_input(chance, kind):
    """After a warm-up, the node or an island answers the guest without asking home."""
    node = chance.choice(NODES)
    look, change = map(chance.choice, kind())
    warmth = chance.choice(["cold", "cached"])
    once = [each.rpartition("*")[2] for each in look]
    warm_up = [do(FIRST, *(f"{chance.choice([12, 300])}*{each}" for each in once))] * (warmth == "cached")
    events = [f"compared changed {kind.__name__.replace('_', ' ')}", f"compared {warmth} inputs",
              *["protect"] * (chance.random() < 0.2), f"{chance.choice(['kill', 'kill-guests', 'kill-guests'])} {node}"]
    return trial(do(OUTSIDER, *PREPARATION), step(f"move {node} {FIRST}"), *warm_up,
                 step(f"unordered {chance.choice(['checkpoint', 'checkpoint', 'exec'])} in-order {', '.join(events)}",
                      (FIRST, look), (OUTSIDER, change)),
                 do(OUTSIDER, f"walk {TRIAL}"))


def changed_inputs(chance):
    return [each for kind in KINDS for each in changed_input(chance, kind)]

"""Subjects that need a state which would disturb the other scenes. Each is a job of its own, with its own numbers."""
import random

from .disturbances import Disturbances
from .events import event
from .families import SUMS, TABLES, change
from .jobs import CHILDREN, FIRST, NODES, OUTSIDER, do, step
from .libraries import unloaded_libraries
from .mappings import large_mappings, many_mappings, twin_mappings
from .moved_descriptors import moved_descriptors
from .own_tables import own_tables
from .places import PLACES, TWINS
from .streams import busy_pipes, long_transfers, restarting_readers


def rewound_listings(disturbances):
    """A listing must show a new file after a rewind, whether or not it had begun before."""
    chance, steps = disturbances.chance, []
    for number in range(4):
        directory = chance.choice([*TWINS, "u"])
        opening = [f"open 3 {directory} rd", *["scan 3 32768"] * (chance.random() < 0.3)]
        creator = chance.choice([FIRST, FIRST, OUTSIDER])
        steps += [disturbances.departure(),
                  step("do", (FIRST, opening), (creator, [f"toggle {directory}/new{number}"]),
                       (FIRST, [f"scan 3 {chance.choice([100, 32768])}", "close 3"]))]
    return steps


def cpu_clocks(disturbances):
    asks = ["3*has-used 5000", "compute 30", "has-used 30", "3*children-used 30", "child compute 50",
            "children-used 30", "thread children-used 30"]
    return [disturbances.departure(), do(FIRST, *asks), *disturbances.maybe(), do(FIRST, "run $tools/stopwatch")]


def call_outputs(disturbances):
    return [disturbances.departure(), do(FIRST, "run $tools/outputs"), *disturbances.maybe(),
            do(FIRST, "run $tools/outputs")]


def kernel_state(disturbances):
    """The kernel keeps this state for a process, and no file shows it."""
    chance, limit = disturbances.chance, 0
    looks = ["is-on-own-cpu", "child masked-term", "sparse-sum", "locks-new-pages"]
    steps = [disturbances.departure()]
    for turn in range(4):
        limit += chance.randrange(1000, 2000)
        changes = [f"lock-new-pages {chance.randrange(2)}", f"cpu-limit {chance.choice([limit, -1])}"]
        # A guest with so much shared memory gets no checkpoint, so "always" would rightly keep it at home.
        if turn >= 2 and disturbances.recover != "always":
            changes[:0] = ["lock-new-pages 0", f"sparse-write {chance.randrange(128)} {chance.randrange(1, 100)}"]
        steps += [do(FIRST, *changes), disturbances.placement(), do(FIRST, *looks), *disturbances.any(),
                  do(FIRST, *looks)]
    return steps


def pool_workers(disturbances):
    """A large process that shares a semaphore has its writes tracked from its arrival, before its first checkpoint."""
    chance, child = disturbances.chance, CHILDREN[0]
    steps = [do(FIRST, "sem-open $semaphore"), step(f"fork {child}"),
             do(FIRST, f"ballast 16 {chance.randrange(1000)}",
                *(each for table in TABLES for each in (f"table-size {table} 600", f"table-write {table} 0 590 7")))]
    for node in chance.sample(NODES, 2):
        steps += [step(f"move {node} {FIRST}"), do(FIRST, "sem post", *(change(chance) for _ in range(3))),
                  step(f"count-early-tracking {node}"), step(f"kill-protected {node}"),
                  do(FIRST, *SUMS, "sum-ballast", "sem value")]
    return steps + [do(name, "sem close") for name in (child, FIRST)]


@event
def count_early_tracking(play, node):
    play.reached["checkpoint: tracking of a pool's worker"] += play.testbed.site.nodes[node].tracks_writes()


def subjects_of(seed, place, recover):
    """The periods have no factor in common with those of the places and modes. Costly subjects are rare."""
    has_twins = PLACES[place].has_twins
    wanted = {twin_mappings: has_twins or seed % 7 == 3,
              rewound_listings: place == "btrfs" or seed % 17 == 2,
              large_mappings: seed % 11 == 4,
              many_mappings: seed % 23 == 6,
              unloaded_libraries: seed % 13 == 9,
              long_transfers: seed % 11 == 5,
              # Under "always", each record would wait for a checkpoint.
              restarting_readers: seed % 7 in (0, 4) and recover != "always",
              # Only guests that are not protected keep a pipe on their node.
              busy_pipes: seed % 7 in (1, 6) and recover == "off",
              own_tables: seed % 11 == 8,
              cpu_clocks: seed % 13 == 2,
              call_outputs: seed % 13 == 4,
              kernel_state: seed % 13 in (1, 6),
              moved_descriptors: seed % 7 in (2, 5),
              pool_workers: seed % 7 == 0 and recover == "auto"}
    return [subject for subject, is_wanted in wanted.items() if is_wanted]


def subject_steps(seed, place, recover):
    steps = []
    for subject in subjects_of(seed, place, recover):
        title = subject.__name__.replace("_", " ")
        steps += subject(Disturbances(random.Random(f"{title} {seed}"), place, recover))
        steps += [step(f"compared {title}"), step("restart")]
    return steps

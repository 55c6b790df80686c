"""Mappings of files that outlast moves, while they are stored to, locked and grown, and while their files change."""
from typing import NamedTuple

from .jobs import CHILDREN, FIRST, OUTSIDER, do, step
from .paths import MAPPED_FLOCK
from .places import TWIN_SIZES, TWINS
from .prepared_files import BEGINNING_BYTES, HUGE, PAGE_BYTES, SHARD_COUNT, SHARDS

# Node two fetches a file of this size only where it is touched.
LARGE, LARGE_BYTES = "u/mapped", 1100 * PAGE_BYTES
# A larger shared mapping may rightly keep a process at home if it is writable, or if home could miss a change.
SMALL_BYTES, PLACES_THAT_HIDE_CHANGES = 256 << 10, ("fuse", "whole-seconds", "layers")


class View(NamedTuple):
    number: int
    path: str
    sharing: str
    is_writable: bool
    has_flock: bool
    file_changes: bool


class Mappings:
    """Each file has one view, because a private mapping need not show the stores to a shared one."""

    def __init__(self, disturbances, sizes):
        """`sizes` has the size of each file to map, or None for one that no job may change."""
        self.disturbances, self.chance, self.pick = disturbances, disturbances.chance, disturbances.chance.choice
        self.sizes, self.members, self.locked = sizes, [FIRST], set()
        self.views = [self.choose_view(number, path) for number, path in enumerate(sizes)]
        # A restore releases a flock that only a mapping holds.
        disturbances.may_restore = not any(view.has_flock for view in self.views)

    def choose_view(self, number, path):
        size = self.sizes[path]
        # Under "always", a shared mapping that can change rightly keeps a process at home.
        may_share = size and self.disturbances.recover != "always"
        may_share = may_share and (size <= SMALL_BYTES or self.disturbances.place not in PLACES_THAT_HIDE_CHANGES)
        sharing = self.pick(["private", "shared"]) if may_share else "private"
        may_be_written = sharing == "private" or size <= SMALL_BYTES
        return View(number, path, sharing, is_writable=may_be_written and self.chance.random() < 0.35,
                    has_flock=bool(size) and self.chance.random() < 0.08,
                    file_changes=bool(size) and self.chance.random() < 0.5)

    def mapping(self, view):
        slot, access = view.number, "b" if view.is_writable else "r"
        flags = access if view.sharing == "shared" else "r"
        closes = view.has_flock or self.chance.random() < 0.5
        # An overlay copies a file at its first change, and older mappings natively keep showing the original.
        return [*[do(OUTSIDER, f"write {view.path} a 0 w", "sleep 25")] * view.file_changes,
                do(FIRST, f"open {slot} {view.path} {flags}", *[f"lock {slot} flock read"] * view.has_flock,
                   f"view {view.number} {slot} {view.sharing} {access}", *[f"close {slot}"] * closes)]

    def store(self, view, name):
        return [do(name, f"view-store {view.number} {self.pick('stuv')} {self.chance.randrange(256)}")]

    def lock(self, view, name):
        self.locked.add(view)
        return [do(name, f"view-lock {view.number} {self.pick([PAGE_BYTES, BEGINNING_BYTES])}"),
                step("compared locked mappings")]

    def looks_at(self, view):
        """All look right after a change, so that none is still on its way home at the next event."""
        return [(name, [f"view-sum {view.number}"]) for name in self.members]

    def growth(self, view, name):
        """Whole pages are appended, because a private mapping need not show a change to a page that it has."""
        append = f"write {view.path} {self.pick('ghij')} {self.pick([1, 3]) * PAGE_BYTES} wa"
        return [step("do", (self.pick([OUTSIDER, OUTSIDER, name]), [append]),
                     (name, [f"view-grow {view.number} {view.path}"]), *self.looks_at(view)),
                step("compared grown mappings")]

    def correction(self, view, name):
        change = f"correct {view.path} {self.pick('cdef')} {self.pick([1, 4000])} {self.pick([0, PAGE_BYTES])}"
        return [step("do", (self.pick([OUTSIDER, OUTSIDER, name]), [change]), *self.looks_at(view)),
                step("compared corrected files")]

    def ways_to_change(self, view):
        ways = [self.lock, *[self.store] * 3 * view.is_writable]
        if view.file_changes:
            # A lock splits a mapping, and whether mremap finds its parts merged again is the kernel's choice.
            ways += [self.growth] * 2 * (view not in self.locked)
            ways += [self.correction] * 6 * (view.sharing == "shared")
        return ways

    def change(self, name):
        way, view = self.pick([(way, view) for view in self.views for way in self.ways_to_change(view)])
        return way(view, name)

    def checks(self, name):
        return [do(name, *(f"view-sum {view.number}" for view in self.views)),
                *(do(OUTSIDER, f"locks {view.path}") for view in self.views if view.has_flock)]

    def steps(self, rounds, first_changes=()):
        """`first_changes` come before anything has touched the views."""
        steps = [self.disturbances.placement()]
        for view in self.views:
            steps += self.mapping(view)
        steps += [*first_changes, *self.disturbances.any(), *self.checks(FIRST)]
        for _ in range(rounds):
            if len(self.members) == 1 and self.chance.random() < 0.15:
                self.members.append(CHILDREN[0])
                steps.append(step(f"fork {CHILDREN[0]}"))
            name = self.pick(self.members)
            steps += [*self.change(name), *self.disturbances.maybe(name), *self.checks(name)]
        steps += [do(name, *(f"view-end {view.number}" for view in self.views)) for name in self.members]
        steps.append(do(FIRST, *(f"{'cat' if size else 'stat'} {path}" for path, size in self.sizes.items())))
        steps += self.checks(FIRST)
        return steps + [step(f"compared {MAPPED_FLOCK}")] * any(view.has_flock for view in self.views)


def twin_mappings(disturbances):
    """Two pairs of files. On btrfs and on an overlay of two file systems, each pair has one inode number."""
    numbers = disturbances.chance.sample(range(len(TWIN_SIZES)), 2)
    sizes = {f"{directory}/{number}": TWIN_SIZES[number] for number in numbers for directory in TWINS}
    return Mappings(disturbances, sizes).steps(5)


def large_mappings(disturbances):
    """The first access to the file that a node fetches in pieces may be an mlock."""
    chance = disturbances.chance
    mappings = Mappings(disturbances, chance.choice([{HUGE: None}, {LARGE: LARGE_BYTES}]))
    locking = mappings.lock(mappings.views[0], FIRST) if chance.random() < 0.7 else []
    making = [do(OUTSIDER, f"write {LARGE} a {LARGE_BYTES} wct")] * (LARGE in mappings.sizes)
    return making + mappings.steps(2, locking)


def many_mappings(disturbances):
    """A process maps more files than a node may use, and then few again. Its child must not suffer from that."""
    chance, bystander = disturbances.chance, CHILDREN[0]
    departure = disturbances.departure()
    steps = [departure, step(f"fork {bystander}"), *[step(f"move home {FIRST}")] * (chance.random() < 0.85)]
    for count, events in (SHARD_COUNT, [departure]), (chance.randrange(300), disturbances.any()):
        steps += [do(FIRST, f"shards {SHARDS} {count}"), *events, do(FIRST, "sum-shards"), do(bystander, "map big")]
    return steps

"""Unordered phases. Each is mixed from parts whose operations commute, so the native run gives the allowed outcome."""
from .jobs import FIRST, NODES, OUTSIDER, do, step

BLOCK_BYTES = 4096


class Phase:
    """Each method `part_NAME` adds steps before the phase, operations in it, and steps that check it afterwards."""

    def __init__(self, generator):
        self.generator, self.chance, self.pick = generator, generator.chance, generator.pick
        self.members = self.chance.sample(generator.processes, self.chance.randint(1, len(generator.processes)))
        self.node = self.pick(NODES)
        self.before, self.after, self.turns = [], [], {}
        # Whether the processes must stay where the parts have put them.
        self.is_placed = False

    def add(self, actor, *operations):
        self.turns.setdefault(actor, []).extend(operations)

    def some(self, *choices):
        return self.chance.sample(choices, self.chance.randint(len(choices) // 2, len(choices)))

    def with_company(self):
        return self.members + [OUTSIDER] * (len(self.members) == 1 or self.chance.random() < 0.3)

    def part_own_descriptors(self):
        for actor in self.members:
            self.before.append(do(actor, "open 3 big r", "read 3 100", "open 4 u/input r"))
            for operations in self.some(["read 3 5000"], [f"seek 3 {self.chance.randrange(9999)}"], ["close 4"],
                                        ["dup 3 5", "read 5 10"], ["open 6 u/input r", "read 6 10"], ["list u/.."],
                                        ["thread pread 3 10 0"]):
                self.add(actor, *operations)
            self.after.append(do(actor, *(f"{name} {slot}{rest}" for slot in range(3, 7)
                                          for name, rest in (("read", " 10"), ("close", "")))))

    def part_own_logs(self):
        for actor in self.members:
            path, flags = f"u/log-{actor}", self.pick(["wca", "wca", "wct"])
            self.before.append(do(actor, f"open 7 {path} {flags}", "put 7 a 10"))
            self.add(actor, f"{self.pick([1, 30])}*put 7 {self.generator.operations.letter()} 50")
            self.after += [do(actor, "tell 7", "close 7"), do(OUTSIDER, f"cat {path}")]

    def _write_together(self, path, flags, write, check):
        """Each writer opens the file before the phase or in it."""
        self.before.append(do(OUTSIDER, f"write {path} a {self.pick([0, 0, 100])} wct"))
        writers = self.with_company()
        for actor, block in zip(writers, self.chance.sample(range(len(writers)), len(writers))):
            if self.chance.random() < 0.3:
                self.before.append(do(actor, f"open 7 {path} {flags}"))
            else:
                self.add(actor, f"open 7 {path} {flags}")
            self.add(actor, write(actor.lower(), block), *["fsync 7"] * (self.chance.random() < 0.2),
                     *["close 7"] * (self.chance.random() < 0.8))
            self.after.append(do(actor, "close 7"))
        self.after.append(do(self.pick(writers), f"{check} {path}", f"truncate {path} 0"))

    def part_blocks(self):
        self._write_together("u/blocks", "w", lambda letter, block:
                             f"pwrite 7 {letter} {BLOCK_BYTES} {block * BLOCK_BYTES}", "cat")

    def part_shared_log(self):
        self._write_together("u/log", "wa", lambda letter, _: f"{self.pick([1, 5])}*put 7 {letter} 20", "tally")

    def _new_family(self, *preparations):
        self.before += self.generator.new_family(self.node, *preparations)
        self.members, self.is_placed = list(self.generator.processes), True

    def part_shared_input(self):
        self._new_family(do(FIRST, f"{self.pick([1, 10, 10])}*cat u/input", "open 2 u/input r"))
        self.is_placed = self.chance.random() < 0.8
        pause = self.pick([[], ["sleep 5"]])
        for actor in self.members:
            self.add(actor, *["take 2 10"] * self.chance.randint(1, 2), *pause)
        self.after.append(do(FIRST, "tell 2"))

    def part_lock(self):
        holder, kind = self.pick(self.members), self.pick(["posix", "posix", "ofd", "flock"])
        self.before.append(do(holder, "open 0 u/locked b", f"lock 0 {kind} {self.pick(['read', 'write'])}"))
        self.add(holder, self.pick(["open 1 u/locked r", "open 1 u/locked b", "dup 0 1", "cat u/locked", "close 0"]))
        self.after += [do(OUTSIDER, "locks u/locked"), do(holder, "close 0", "close 1"), do(OUTSIDER, "locks u/locked")]

    def part_memory_write(self):
        """Only the guests of one worker reach each other's memory."""
        self._new_family()
        self.chance.shuffle(self.members)
        receiver = self.members[-1]
        self.add(self.members[0], f"poke @{receiver} {self.chance.randrange(1, 999)}")
        self.after.append(do(receiver, "mailbox"))

    def part_signals(self):
        receiver = self.pick(self.members)
        for actor in self.with_company():
            self.add(actor, f"signal @{receiver} {self.chance.randrange(1, 999)}")
        self.after.append(do(receiver, "signals"))

    def part_names(self):
        for actor in self.members:
            self.add(actor, *self.some(f"toggle u/name-{actor}", f"mkdir u/directory-{actor}"))
        self.after.append(do(self.pick(self.members), "list u"))

    def events(self, pace):
        """Under auto, an effect that is under way may expose a process after it has been shown as protected."""
        fatal = [f"kill {self.node}", *[f"kill-guests {self.node}"] * 2]
        if self.generator.has_outages:
            fatal[0] = f"cut-off {self.node}"
        may_kill = self.generator.recover == "always" or (self.generator.recover == "auto" and pace != "hurried")
        if may_kill and self.chance.random() < 0.8:
            return ["protect"] * (pace != "hurried" and self.chance.random() < 0.85) + [self.pick(fatal)]
        moves = [] if self.is_placed and pace == "hurried" else [f"move {self.generator.place()} {self.members[0]}"]
        return [self.pick([f"cut {self.node}", "checkpoint", *moves])]

    def steps(self):
        """The parts of one group would get in each other's way. The first group chooses new members."""
        groups = [[self.part_shared_input, self.part_memory_write], [self.part_own_descriptors],
                  [self.part_own_logs, self.part_blocks] * 2 + [self.part_shared_log], [self.part_lock],
                  [self.part_signals, self.part_names]]
        for index in sorted(set(self.chance.choices(range(len(groups)), [3, 4, 5, 2, 1], k=self.pick([1, 1, 2])))):
            self.pick(groups[index])()
        moves = [] if self.is_placed else [step(f"move {self.node} {self.members[0]}")] + [
            step(f"move {self.pick([self.node, self.generator.place()])} {name}") for name in self.members[1:]]
        start = self.pick(["checkpoint", "checkpoint", "exec"] + ["exec", "plain"] * self.is_placed)
        pace = self.pick(["staggered", "staggered", "at-once", "at-once", "hurried"])
        head = f"unordered {start} {pace} {', '.join(self.events(pace))}"
        order = self.chance.sample(sorted(self.turns.items()), len(self.turns))
        setup = self.before + moves if self.chance.random() < 0.5 else moves + self.before
        return [*setup, step(head, *order), *self.after]

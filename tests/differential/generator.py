"""Makes a job from a seed. Seeds in a row go through the places, the users and the modes of recovery."""
import random
import signal

from .ancestors import changing_ancestors
from .big_inputs import big_input
from .busy_polls import busy_polls
from .changed_inputs import changed_inputs
from .families import added_workers, family_steps
from .jobs import CHILDREN, FIRST, NODES, OUTSIDER, THREADS, Job, do, step
from .operations import Operations
from .own_files import own_files
from .phases import Phase
from .places import DIRECTORIES, PROGRAMS, SIZES
from .rollbacks import rollback_steps
from .saved_jobs import with_saves
from .snapshots import checkpoint_steps
from .subjects import subject_steps
from .transfers import slow_transfers

# Seeds in a row go through one of these rows once for each user, and then through the other.
PLACE_ROWS = (("ext4", "whole-seconds", "overlayfs", "tmpfs", "images", "fuse"),
              ("btrfs", "whole-seconds", "layers", "tmpfs", "images", "fuse"))
USERS = ("nobody", "root")
MODES = ("auto", "off", "auto", "always", "auto")
ROUNDS = 2
CONTAINERS, FIRST_SEED_IN_A_CONTAINER = {2: "image", 4: "pids", 5: "pids", 9: "mounts"}, 28


def trials_of(seed, file_system, recover):
    """No save comes in them, because that would give each task a new beginning."""
    steps = []
    if recover in ("auto", "repeat") and file_system != "fuse" and seed % 7 != 3:
        steps += own_files(random.Random(f"own files {seed}"), recover)
    if recover != "off" and seed % 7 in (2, 3):
        steps += changed_inputs(random.Random(f"changed input {seed}"))
    return steps


class Generator:
    """Each method `scene_NAME` returns a few steps that belong together."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.pick = self.chance.choice
        lap, column = divmod(seed, len(PLACE_ROWS[0]))
        self.file_system = PLACE_ROWS[lap // len(USERS) % len(PLACE_ROWS)][column]
        self.user = USERS[lap % len(USERS)]
        self.recover = MODES[seed % len(MODES)]
        # Home waits for twelve seconds before it gives up a silent node, so few jobs have that event.
        self.has_outages = seed % 71 == 70
        self.container = CONTAINERS.get(seed % 13) if seed >= FIRST_SEED_IN_A_CONTAINER else None
        # A process in a container may mount nothing.
        self.freezing = random.Random(f"freeze {seed}") if seed % 7 in (1, 4) and not self.container else None
        self.pooling = random.Random(f"pool {seed}") if seed % 3 == 0 and self.recover != "always" else None
        self.tripping = random.Random(f"tripwires {seed}") if seed % 4 == 1 else None
        self.reading = random.Random(f"big input {seed}") if seed % 12 == 0 or seed % 13 == 5 else None
        self.starting = random.Random(f"short task {seed}") if seed % 5 in (0, 2) else None
        self.forking = random.Random(f"family {seed}") if seed % 11 in (2, 5, 8) else None
        self.widening = random.Random(f"added workers {seed}")
        self.prelude = changing_ancestors(random.Random(f"ancestors {seed}")) if self.user != "root" else []
        if victim := {2: "source", 4: "destination"}.get(seed % 15):
            self.prelude[:0] = slow_transfers(random.Random(f"transfers {seed}"), victim)
        self.shows_progress = self.recover == "auto" and seed % 4 == 3
        if self.shows_progress:
            self.prelude[:0] = rollback_steps(random.Random(f"rollbacks {seed}"), self.file_system)
        if self.recover != "off" and seed % 4 == 3:
            self.prelude[:0] = checkpoint_steps(random.Random(f"checkpoints {seed}"), self.recover)
        # The guest signals the outsider, which has no pid in a container with its own pids.
        if seed % 6 == 1 and self.container in (None, "mounts"):
            self.prelude += busy_polls(random.Random(f"polls {seed}"))
        self.prelude[:0] = subject_steps(seed, self.file_system, self.recover)
        self.trials = trials_of(seed, self.file_system, self.recover)
        self.saving = random.Random(f"saves {seed}")
        self.threads = self.chance.randint(1, THREADS)
        self.operations = Operations(self.chance, self.file_system)
        self.processes, self.steps, self.first_steps_of_scenes = [FIRST], [], []

    def job(self):
        """A job uses only some of the scenes, so that a frequent fault does not hide the others."""
        aged = 2.1 if self.file_system == "whole-seconds" else 1.1
        settings = {"place": self.file_system, "user": self.user, "recover": self.recover,
                    "stats": self.pick(["yes"] * 7 + ["no"]), "files": self.pick(["new", "old", "mixed"]),
                    "age": str(self.pick([0, 0.03, 0.03, aged]))}
        settings["queue"] = "yes" if settings["files"] == "mixed" else "no"
        if settings["queue"] == "yes":
            self.prelude[:0] = added_workers(self.widening)
        settings["container"] = self.container or "none"
        settings["stderr"] = "terminal" if self.shows_progress else "file"
        scenes = [getattr(self, name) for name in sorted(dir(self)) if name.startswith("scene_")]
        scenes = self.chance.sample(scenes, len(scenes) // 2) + [self.scene_lines, self.scene_move] * 2
        # Most delegations are only for guests that are not protected.
        scenes += [self.scene_pipeline, self.scene_long_write] * (self.recover == "off")
        self.steps += self.beginning()
        for _ in range(ROUNDS):
            for scene in self.chance.sample(scenes, len(scenes)):
                self.add_scene(scene())
        if self.freezing:
            self.add_freeze(self.freezing)
        if self.reading:
            self.steps += big_input(self.reading, self.processes, self.recover != "off")
        if self.pooling:
            self.add_pool(self.pooling)
        if self.tripping:
            self.add_tripwires(self.tripping)
        if self.starting:
            self.add_short_task(self.starting)
            self.add_compiler_pass(self.starting)
        if self.forking:
            self.steps += [step(f"exit {name}") for name in self.processes[1:]]
            self.steps += family_steps(self.forking, self.recover)
            self.steps += [step(f"exit {name}") for name in CHILDREN if name not in self.processes]
        # These come last, because an exposed process that is lost ends the comparison.
        for _ in range(self.chance.randint(4, 8) if self.recover == "auto" else 3):
            self.add_scene(Phase(self).steps() + self.scene_lines())
        steps = with_saves(self.saving, self.prelude + self.steps, self.first_steps_of_scenes)
        return Job(settings, (*self.trials, *steps))

    def add_scene(self, steps):
        self.first_steps_of_scenes.append(steps[0])
        self.steps += steps

    def add_freeze(self, chance):
        """A file server in the job is frozen during half of the steps so far. It has random numbers of its own."""
        start = chance.randrange(len(self.steps) // 2)
        self.steps.insert(start + len(self.steps) // 2, step("thaw"))
        whose = chance.choice(["anybody", "omxsup", "omxsup"])
        self.steps.insert(start, step(f"freeze {chance.choice([*NODES, 'home'])} {whose} {chance.randrange(20)}"))

    def add_pool(self, chance):
        """All open one semaphore by name, and use it while they go back to their nodes. It has its own numbers too."""
        users = chance.sample([*self.processes, OUTSIDER], len(self.processes) + 1)

        def uses():
            return step("do", *((name, [f"{chance.randint(1, 9)}*sem {chance.choice(['post', 'post', 'take'])}",
                                        "sem value"]) for name in users))
        self.steps += [step(f"move {chance.choice(NODES)} {name}") for name in self.processes]
        self.steps += [do(name, "sem-open $semaphore", "sem post") for name in users]
        self.steps += [*(do(name, "compute 50") for name in self.processes), uses(), step("returned"), uses(),
                       step(f"move {chance.choice([*NODES, 'home'])} {chance.choice(self.processes)}"), uses()]
        self.steps += [do(name, "sem close") for name in users]

    def add_tripwires(self, chance):
        """A process gets tripwires at home, and takes its patched C library along. It has its own numbers too."""
        name, operations = chance.choice(self.processes), Operations(chance, self.file_system)
        for _ in range(2):
            self.steps += [step(f"move {chance.choice(NODES)} {name}"), do(name, "only-libc 1", "compute 100"),
                           step(f"move home {name}"), do(name, "500*stat a"), step(f"count-tripwires {name}"),
                           *(do(name, *operations.line(), "has-used 90", "thread has-used 90") for _ in range(3))]
        self.steps.append(do(name, "only-libc 0"))

    def add_short_task(self, chance):
        """A new program begins as a compiler does, and is restarted from its image. It has its own numbers too."""
        name, node = chance.choice(self.processes), chance.choice(NODES)

        def actions():
            return [f"action {number:d} {chance.choice(['default', 'ignore', 'handle'])}"
                    for number in (signal.SIGFPE, signal.SIGILL)]
        self.steps += [step(f"move {node} {name}"), do(name, *actions(), "3*limit 0")]
        for setter in name, OUTSIDER:
            self.steps += [do(setter, f"limit @{name} {chance.randrange(999999)}"), do(name, "3*limit 0")]
        start = [*actions(), "3*limit 0", "open 7 u/result wct", *["put 7 r 50"] * chance.randrange(3), *actions()]
        self.steps += [do(name, "close 7"), do(OUTSIDER, f"write u/result a {chance.choice([0, 0, 100])} wct"),
                       step(f"unordered exec at-once protect, kill-guests {node}", (name, start)),
                       do(name, *actions(), "tell 7", "close 7"), do(OUTSIDER, "cat u/result")]

    def add_compiler_pass(self, chance):
        """A child fills the temporary file of its waiting parent, and is rolled back."""
        name, node = CHILDREN[0], chance.choice(NODES)
        writes = ["open 7 u/pass wct", *["put 7 s 50"] * chance.randrange(3), "tell 7"]
        self.steps += [step(f"exit {name}"), step(f"move {node} {FIRST}"),
                       do(FIRST, "close 7", "unlink u/pass", "temporary u/pass"),
                       *[do(OUTSIDER, "write u/pass o 70 w")] * (chance.random() < 0.2), step(f"fork {name}"),
                       step(f"awaited protect, kill-guests {node}", (name, writes)),
                       do(OUTSIDER, "cat u/pass"), *[step(f"fork {name}")] * (name in self.processes)]

    def beginning(self):
        self.processes = [FIRST]
        steps = [self.fork(name) for name in CHILDREN[:self.chance.randint(0, len(CHILDREN))]]
        return steps + [step(f"move {self.place() if name != FIRST else self.pick(NODES)} {name}")
                        for name in self.processes]

    def fork(self, name):
        self.processes += [name] * (name not in self.processes)
        return step(f"fork {name}")

    def new_family(self, node, *preparations):
        """The first process goes to the node and replaces its children. All are then guests of one worker."""
        steps = [*(step(f"exit {name}") for name in self.processes[1:]), step(f"move {node} {FIRST}"), *preparations]
        self.processes = [FIRST]
        return steps + [self.fork(name) for name in CHILDREN[:self.chance.randint(1, 2)]]

    def place(self):
        return self.pick([*NODES, *NODES, "home"])

    def member(self):
        thread = self.chance.randrange(self.threads)
        return self.pick(self.processes) + f".{thread}" * bool(thread)

    def guest(self):
        """A member that nearly always is on a node."""
        actor = self.member()
        if self.chance.random() < 0.9:
            self.steps.append(step(f"leave {self.pick(NODES)} {actor[0]}"))
        return actor

    def anybody(self):
        return OUTSIDER if self.chance.random() < 0.2 else self.member()

    def scene_lines(self):
        return [do(self.anybody(), *self.operations.line()) for _ in range(self.chance.randint(1, 6))]

    def scene_move(self):
        return [step(f"move {self.place()} {self.pick(self.processes)}")]

    def scene_event(self):
        checkpoints = [f"checkpoint {self.pick(self.processes)}"] * (self.recover != "off")
        return [step(self.pick([f"cut {self.pick(NODES)}", *checkpoints]))]

    def scene_family(self):
        name = self.pick(CHILDREN)
        if self.chance.random() < 0.3:
            return [step("exec", (self.member(), self.operations.line()))]
        if name not in self.processes:
            return [self.fork(name)]
        self.processes.remove(name)
        return [step(f"exit {name}")]

    def scene_next_job(self):
        """A node keeps contents beyond the end of a job."""
        paths = [self.operations.path_to_read() for _ in range(4)]
        uses = [*(f"3*{self.pick(['cat', 'map'])} {path}" for path in paths),
                f"run {'image/program' if self.file_system == 'images' else 'bin/0'}"]
        node = self.pick(NODES)
        steps = [step(f"move {node} {FIRST}"), do(FIRST, *uses), step("restart"),
                 do(OUTSIDER, self.operations.change_of(self.pick(paths)))]
        return steps + self.beginning() + [step(f"move {node} {FIRST}"), do(FIRST, *uses)]

    def scene_revisits(self):
        return [each for _ in range(4) for each in self.revisit()]

    def revisit(self):
        """An actor gets to know a file, somebody changes it, and the actor looks again."""
        reader, path, slot = self.guest(), self.operations.file(), self.operations.slot()
        looks = [self.operations.look(path) for _ in range(self.pick([1, 1, 3]))]
        change = self.pick([[self.operations.change_of(path)], [f"chmod {path} {self.pick(['0600', '0755', '0'])}"],
                            [f"open {slot} {path} {self.pick(['w', 'wa'])}", f"put {slot} x 10"],
                            [f"open {slot} {path} wa", *looks, f"put {slot} y 10"]])
        learn = [f"{self.pick([1, 3, 12])}*{look}" for look in looks]
        if self.chance.random() < 0.5:
            return [do(reader, *learn, *change, *looks)]
        return [step("do", (reader, learn), (self.anybody(), change), (reader, looks))]

    def scene_times(self):
        reader, changer, path = self.guest(), self.anybody(), self.operations.path()
        if self.chance.random() < 0.6 or self.file_system in ("whole-seconds", "fuse"):
            first, second = (f"settimes {path} {which} {self.chance.randrange(1000)}"
                             for which in ("am", self.pick(["a", "m", "am"])))
            return [step("do", (changer, [first]), (reader, ["sleep 25", f"12*times {path}"]),
                         (changer, [self.pick([second, second, f"write {path} t 10 w"])]), (reader, [f"times {path}"]))]
        change = self.pick(["rename u/link u/other", "unlink u/link", "chmod u/link 0644", "write u/link t 10 w"])
        return [step("do", (changer, ["unlink u/link", "unlink u/other", f"link {path} u/link"]),
                     (reader, [f"note {path}"]), (changer, [change]), (reader, [f"changed {path}"]))]

    def scene_programs(self):
        runner, path, turns = self.guest(), f"bin/{self.chance.randrange(2)}", []
        for version in self.chance.sample(range(PROGRAMS), PROGRAMS):
            copy = f"copy $tools/program{version}"
            install = self.pick([[f"{copy} {path}"], [f"{copy} {path}"], [f"{copy} bin/new", f"rename bin/new {path}"]])
            turns += [(self.pick([runner, self.anybody()]), install), (runner, [f"run {path}"])]
        return [step("do", *turns)]

    def scene_changing_directory(self):
        is_slow = self.file_system == "fuse" or self.recover == "always"
        count = self.pick([5, 20] if is_slow else [5, 20, 20, 150, 1100])
        directory = self.pick(["u/many0", "u/many1", *DIRECTORIES * (count <= 20)])
        lister, buffer = self.guest(), self.pick([200, 4096, 32768])
        convert = [f"convert {directory} {buffer}"] * (count <= 150 and self.chance.random() < 0.5)
        return [step("do", (OUTSIDER, [f"mkdir {directory}", f"fill {directory} {count}"]),
                     (lister, [*convert, f"consume {directory} {buffer}", f"list {directory}"]))]

    def scene_long_read(self):
        """Runs of small reads and writes are what gets delegated."""
        reader, slot = self.guest(), self.operations.slot()
        read = f"40*{self.pick([f'preadv {slot} 3000 0', f'preadv {slot} 3000 0', f'read {slot} 3000'])}"
        return [step("do", (reader, ["sleep 25", f"open {slot} big r", read]),
                     (self.anybody(), [f"write big {self.operations.letter()} {self.pick(SIZES)} w"]),
                     (reader, [read]))]

    def scene_long_write(self):
        writer, slot, path = self.guest(), self.operations.slot(), self.pick(["u/output", self.operations.file()])
        write = self.pick([f"30*pwrite {slot} p 700 {self.pick(SIZES)}"] * 2 + [f"30*put {slot} q 700"])
        return [step("do", (writer, [f"open {slot} {path} {self.pick(['wc', 'bct', 'wca'])}", write,
                                     f"fchmod {slot} {self.pick(['0644', '0640'])}", f"fstat {slot}"]),
                     (self.anybody(), [f"cat {path}", self.operations.change_of(path)]),
                     (writer, [write, f"cat {path}"]))]

    def scene_stores(self):
        """The outsider keeps its mappings. A member does not, because a mapping may rightly keep it from moving."""
        writer, path = self.pick([OUTSIDER, OUTSIDER, self.member()]), f"m/{self.chance.randrange(2)}"
        reader, turns = self.guest(), []
        for _ in range(3):
            store = [f"store {path} {self.operations.letter()} {self.chance.randrange(4096)}"]
            store += [f"unmap {path}"] * (writer != OUTSIDER or self.chance.random() < 0.2)
            turns += [(reader, [f"{self.pick([1, 5])}*{self.pick(['cat', 'map'])} {path}"]), (writer, store)]
        return [step("do", *turns, (reader, [f"cat {path}"]))]

    def scene_locks(self):
        path, kind = self.operations.file(), self.pick(["posix", "ofd", "flock"])
        holder, rival = self.guest(), self.anybody()
        takes = [f"open 0 {path} b", f"lock 0 {kind} {self.pick(['read', 'write'])}"]
        ends = self.pick(["close 0", f"lock 0 {kind} none", f"3*cat {path}"])
        return [step("do", (holder, takes), (rival, [f"locks {path}"])), *self.scene_move(),
                step("do", (rival, takes), (holder, [ends]), (OUTSIDER, [f"locks {path}"]))]

    def relay(self, means, rounds):
        """The first actor changes a file in each round, and all look at it."""
        actors = [name + f".{thread}" * bool(thread) for name in self.processes
                  for thread in range(1 if means == "signal" else self.threads)]
        actors = self.chance.sample(actors, min(len(actors), self.pick([2, 2, 3])))
        path = self.operations.file()
        turns = [(actor, [self.operations.look(path), *[self.operations.change_of(path)] * (actor == actors[0])])
                 for actor in actors]
        return step(f"relay {means} {min(rounds, 3) if self.recover == 'always' else rounds}", *turns)

    def scene_relay(self):
        means = self.pick(["pipe", "signal", "futex"])
        return [self.relay(means, 3 if means == "futex" else self.pick([3, 30]))]

    def scene_pipeline(self):
        """A busy pipe moves to the node if all who hold it are there."""
        return [*self.new_family(self.pick(NODES)), self.relay(self.pick(["pipe", "pipev", "pipev"]), 60)]

    def scene_race(self):
        process, slot = self.guest()[0], self.operations.slot()
        other, path = (slot + 1) % 3, self.pick(["u/race", "u/race", self.operations.file()])
        changer, reader = (f"{process}.{thread}".removesuffix(".0") for thread in self.chance.sample(range(THREADS), 2))
        prepare = do(changer, f"unlink {path}", f"open {slot} {path} {self.pick(['wca', 'wc'])}", f"close {other}")
        if self.chance.random() < 0.6:
            change = self.pick([f"put {slot} r 5", f"pwrite {slot} r 5 0", f"write {path} r 5 w"])
            during, after = [f"open {other} {path} r"], [f"read {other} 9999", f"fstat {other}", f"close {other}"]
        else:
            change = self.pick([f"put {slot} r 5", f"toggle {path}"])
            during = after = [self.pick([f"stat {path}", f"cat {path}", f"list {path.rpartition('/')[0]}"])]
        return [prepare, step(f"race {15 if self.recover == 'always' else 100}", (changer, [change]), (reader, during),
                              (reader, after))]


def generate(seed):
    # Other scenes could not be compared under "repeat".
    if seed % 14 == 13 and seed > 26:
        generator = Generator(seed)
        settings = {**generator.job().settings, "recover": "repeat", "stderr": "terminal"}
        steps = checkpoint_steps(generator.chance, "repeat") + rollback_steps(generator.chance, generator.file_system)
        return Job(settings, (*trials_of(seed, generator.file_system, "repeat"), *with_saves(generator.saving, steps)))
    return Generator(seed).job()

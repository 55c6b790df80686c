"""Tasks change files and directories of their own beside the outsider, and are killed. Each case is a trial."""
import signal

from .events import event, happen, rows_of
from .jobs import CHILDREN, FIRST, NODES, OUTSIDER, TRIAL, do, step, trial
from .paths import MIDWAY, OWN_SNAPSHOT, TWO_TASKS
from .waiting import AllowedLoss, Fault, await_true

SHARED = (TRIAL, f"{TRIAL}/shared")
# A line may have 40 operations.
TURN_OPERATIONS = 26


class Task:
    """Makes random operations on names that begin with the actor's, and so commute with those of other actors.

    Each method `work_NAME` returns a few operations, none of which may expose a guest.
    """

    def __init__(self, chance, actor, begins_again=False):
        self.chance, self.pick, self.actor = chance, chance.choice, actor
        self.made, self.files, self.links, self.directories = 0, [], [], []
        self.older_files = [f"{SHARED[1]}/{actor}-empty"] + [f"{TRIAL}/{actor}-former"] * begins_again

    def preparation(self):
        return [f"write {path} o {size} wc" for path, size in zip(self.older_files, (0, 100))]

    def new_name(self, parents=None):
        self.made += 1
        return f"{self.pick(parents or [*SHARED, *self.directories * 2])}/{self.actor}-{self.made}"

    def new(self, names):
        names.append(self.new_name())
        return names[-1]

    def take(self, names):
        return names.pop(self.chance.randrange(len(names)))

    def work_creation(self):
        path = self.new(self.files)
        return [f"stat {path}"] * self.chance.randrange(2) + self.pick([
            [f"temporary {path}"], [f"write {path} c {self.pick([1, 5000, 300000])} {self.pick(['wc', 'wct', 'wca'])}"],
            [f"open 7 {path} bc", f"{self.pick([1, 30])}*put 7 c 700", "close 7"]])

    def work_open_file(self):
        """It is not among `files`: a second open needs a search of /proc, which a busy machine may not afford."""
        path = self.new_name()
        uses = [f"rename {path} {self.new_name()}", f"unlink {path}", f"chmod {path} 0600", f"truncate {path} 30"]
        return [f"open 7 {path} bc", f"{self.pick([1, 30])}*put 7 c 700", self.pick(uses)]

    def work_content(self):
        path, lock = self.pick(self.files), f"lock 6 {self.pick(['flock', 'ofd', 'posix'])} write"
        change = self.pick(["pwrite 6 p 10 50", "ftruncate 6 70", "fchmod 6 0600", "fsync 6", lock])
        return self.pick([[f"write {path} w 50 {self.pick(['w', 'wa', 'wt'])}"], [f"chmod {path} 0600"],
                          [f"truncate {path} 30"], [f"open 6 {path} b", change, "read 6 99", "close 6"]])

    def work_look(self):
        path = self.pick(self.files + self.links)
        return [self.pick([f"cat {path}", f"3*cat {path}", f"lstat {path}", f"readlink {path}",
                           *(f"list {each}" for each in self.directories[-1:])])]

    def work_rename(self):
        source = self.take(self.files)
        replaces = self.files and self.chance.random() < 0.3
        return [f"rename {source} {self.pick(self.files) if replaces else self.new(self.files)}"]

    def work_removal(self):
        return [f"unlink {self.take(self.pick([self.files, self.links or self.files]))}"]

    def work_link(self):
        """A second name is not among `files`, because a rename between two names of one file does nothing."""
        path = self.pick(self.files)
        if self.chance.random() < 0.5:
            return [f"link {path} {self.new(self.links)}"]
        link = self.new(self.links)
        return [f"symlink {'../' * link.count('/')}{self.pick([path, 'u/input'])} {link}"]

    def work_directory(self):
        if self.chance.random() < 0.5:
            return [f"mkdir {self.new(self.directories)} 0700"]
        path, other = self.new_name(), self.new_name()
        removal = [f"rmdir {other}/below", f"rmdir {other}", f"unlink {other}/inner", f"rmdir {other}"]
        return [f"mkdir {path} 0700", f"mkdir {path}/below", f"write {path}/inner i 10 wc", f"rename {path} {other}",
                *self.pick([[], removal])]

    def work_emptying(self):
        if not self.older_files:
            return []
        path = self.take(self.older_files)
        return [f"stat {path}"] * path.endswith("empty") + [f"open 7 {path} bt", "put 7 e 60", "pread 7 99 0"]

    def work_failure(self):
        missing, path = self.new_name(), self.pick(self.files)
        return [self.pick([f"unlink {missing}", f"rmdir {missing}", f"rename {missing} {path}", f"temporary {path}",
                           f"mkdir {SHARED[1]}", f"write {missing}/below f 1 wc", f"symlink nowhere {path}"])]

    def work_objects(self):
        path = self.new_name()
        return self.pick([[f"channel {self.pick(['pipe', 'socket'])} 3 4", "put 4 p 50", "read 3 20"],
                          ["eventfd 5 7", "read 5 8"],
                          [f"open 5 {path} bc", f"unlink {path}", "put 5 u 50", "pread 5 99 0"]])

    def work_settings(self):
        return [self.pick([f"umask {self.pick(['027', '077', '002'])}", f"file-limit {self.chance.randint(500, 999)}"])]

    def turn(self):
        works = [getattr(self, name) for name in sorted(dir(self)) if name.startswith("work_")]
        works += [self.work_creation, self.work_rename]
        operations = []
        while len(operations) < TURN_OPERATIONS:
            operations += self.pick(works)() if self.files else self.work_creation()
        return operations


def blow(chance, node):
    return f"{chance.choice(['kill', 'kill-guests', 'kill-guests'])} {node}"


def commuting(chance, is_midway):
    node, start = chance.choice(NODES), chance.choice(["exec", "exec", "checkpoint"])
    names = [FIRST, *CHILDREN[:chance.random() < 0.4]]
    tasks = [Task(chance, name, start == "exec") for name in (*names, OUTSIDER)]
    preparations = [each for task in tasks for each in task.preparation()]
    turns = {task.actor: task.turn() for task in tasks}
    for name in names:
        # After a checkpoint, a new action asks for the next one.
        number = chance.choice([signal.SIGTERM, signal.SIGUSR2, signal.SIGCHLD])
        turns[name] += [f"action {number:d} handle"] * (start == "exec") + [f"enter {SHARED[1]}"] * chance.randrange(2)
    pace, events = chance.choice(["staggered", "at-once"]), f"survive {blow(chance, node)}"
    if is_midway:
        for name, turn in turns.items():
            for pause in "sleep 60", f"60*scratch {TRIAL}/{name}-scratch", "sleep 60":
                turn.insert(chance.randrange(TURN_OPERATIONS), pause)
        turns[FIRST].insert(chance.randrange(TURN_OPERATIONS // 2), f"mkdir {TRIAL}/mark 0700")
        pace, events = "hurried", f"await-name {TRIAL}/mark, {events}"
    turns[OUTSIDER] = [each for each in turns[OUTSIDER] if not each.startswith(("umask", "file-limit"))]
    closes = [f"close {slot}" for slot in range(3, 8)]
    return trial(do(OUTSIDER, f"mkdir {SHARED[1]}", *preparations), *(step(f"fork {name}") for name in names[1:]),
                 step(f"move {node}"),
                 step(f"unordered {start} {pace} {events}", *chance.sample(sorted(turns.items()), len(turns))),
                 *(do(name, "tell 7", "put 7 z 5", "umask 022", "file-limit 999", *closes) for name in names),
                 do(OUTSIDER, *closes))


def beside_a_snapshot(chance):
    """The snapshot may come between any two calls, and a later change of an earlier name exposes the task."""
    node, task = chance.choice(NODES), Task(chance, FIRST)

    def work(slot):
        path, kind = task.new_name(), chance.random()
        return [f"mkdir {task.new(task.directories)} 0700" if kind < 0.5 else f"symlink nowhere {task.new_name()}",
                f"stat {path}", f"open {slot} {path} wc", f"put {chance.randint(2, slot)} s 50"]
    turn = [*work(2), f"ballast 24 {chance.randrange(1000)}"]
    turn += [each for slot in range(3, 8) for each in ["sleep 80", *work(slot)]]
    turn += [f"scratch {TRIAL}/scratch"]
    outside = [each for _ in range(5) for each in ["sleep 80", f"write {task.new_name(SHARED)} x 10 wc"]]
    return trial(do(OUTSIDER, f"mkdir {SHARED[1]}"), step(f"move {node}"),
                 step(f"unordered checkpoint hurried snapshot {node} {chance.choice(['unfinished', 'finished'])}",
                      (FIRST, turn), (OUTSIDER, outside)),
                 step("count-snapshot"), do(FIRST, "sum-ballast", *(f"tell {slot}" for slot in range(2, 8))))


def conflicts():
    """Each is what the task does, what the outsider does then, and how it checks that this has stayed."""
    path, other = f"{TRIAL}/contested", f"{SHARED[1]}/other"
    written, made = [f"stat {path}", f"write {path} a 100 wc"], [f"mkdir {path} 0700"]
    emptied, looks = [f"write {TRIAL}/older a 100 wt"], [f"lstat {path}", f"cat {path}", f"stat {other}"]
    on_files = [[f"write {path} x 10 wa"], [f"correct {path} x 10 5"], [f"truncate {path} 10"], [f"chmod {path} 0600"],
                [f"write {other} x 100 wc", f"rename {other} {path}"], [f"unlink {path}"], [f"rename {path} {other}"],
                [f"unlink {path}", f"write {path} x 100 wc"], [f"link {path} {other}"]]
    return [
        *((written, acts, looks) for acts in on_files),
        (written, [f"open 3 {path} r"], ["fstat 3", "read 3 999", "close 3"]),
        (made, [f"write {path}/inner x 10 wc"], [f"cat {path}/inner"]),
        (made, [f"mkdir {path}/inner"], [f"stat {path}/inner"]),
        (made, [f"rename {path} {other}"], looks),
        (made, [f"rmdir {path}", f"mkdir {path}"], looks),
        ([f"symlink one {path}"], [f"unlink {path}", f"symlink two {path}"], [f"readlink {path}"]),
        ([*written, f"unlink {path}"], [f"write {path} x 10 wc"], looks),
        ([f"temporary {path}", f"rename {path} {other}"], [f"write {path} x 10 wc"], looks),
        ([*made, f"rmdir {path}"], made, looks),
        (emptied, [f"write {TRIAL}/older x 10 wa"], [f"cat {TRIAL}/older"]),
        (emptied, [f"correct {TRIAL}/older x 10 5"], [f"cat {TRIAL}/older"]),
        # These are effects even without the outsider.
        ([f"open 3 {path} wc", "close 3"], [f"stat {path}"], looks),
        ([f"mkdir {path}"], [f"mkdir {path}"], [f"write {path}/inner x 10 wc"]),
        ([f"rename {TRIAL}/older {path}"], [f"stat {path}"], looks),
        ([f"cat {TRIAL}/older", *emptied], [f"stat {TRIAL}/older"], [f"cat {TRIAL}/older"]),
        (["3*progress once"], [f"stat {path}"], looks)]


def conflicting(chance, conflict):
    own, acts, checks = conflict
    node, task = chance.choice(NODES), Task(chance, FIRST)
    preparations = [f"mkdir {SHARED[1]}", f"write {TRIAL}/older o 100 wc", *task.preparation()]
    turn = task.turn()[:chance.choice([0, 0, 8])] + own
    events = ["compared conflicts", *["protect"] * (chance.random() < 0.2), blow(chance, node)]
    return trial(do(OUTSIDER, *preparations), step(f"move {node}"),
                 step(f"unordered {chance.choice(['exec', 'checkpoint'])} in-order {', '.join(events)}",
                      (FIRST, turn), (OUTSIDER, acts)),
                 do(OUTSIDER, *checks))


def own_files(chance, recover):
    """Under "repeat", a file that the outsider has used may rightly stay for the second run."""
    steps = commuting(chance, is_midway=False) + commuting(chance, is_midway=False)
    if recover == "repeat":
        return steps
    steps += commuting(chance, is_midway=True)
    steps += beside_a_snapshot(chance) * (chance.random() < 0.3)
    return steps + [each for conflict in chance.sample(conflicts(), 3) for each in conflicting(chance, conflict)]


@event
def await_name(play, path):
    await_true((play.place.work / path).exists, f"{path} to be made", 0.002)


@event
def survive(play, kind, node):
    """All processes must be protected guests of the node, and must make their whole turns again after the blow."""
    rows = rows_of(play)
    for actor in play.members():
        if [rows.get(actor, {}).get(key) for key in ("place", "protection")] != [node, "protected"]:
            raise Fault("exposure", f"{actor.name} has touched only its own files, but is shown as {rows.get(actor)}")
    play.reached[MIDWAY] += not play.actors[FIRST].is_at_gate("second")
    play.reached[TWO_TASKS] += len(rows) > 1
    play.must_begin_again = True
    try:
        happen(play, f"{kind} {node}")
    except AllowedLoss:
        raise Fault("exposure", "a task that has touched only its own files is lost") from None


@event
def count_snapshot(play):
    play.reached[OWN_SNAPSHOT] += 1

"""A job and its text form.

A job file has settings, such as "place = tmpfs", and then a step on each line:

    relay pipe 1 | A.1: write a/0 x 100 wt | B: stat a/0; 20*cat a/0

The words before the first bar are the step's head, which play.py and events.py explain. Each other part is a turn: an
actor and its operations, which are those of actor/. A to D are the job's processes, X is the process outside it, and
A.1 is a thread of A. In an operation, @B stands for the pid of B.
"""
from typing import NamedTuple

FIRST, CHILDREN, OUTSIDER = "A", "BCD", "X"
THREADS = 3
NODES = ("one", "two")
# The directory that exists only during a trial.
TRIAL = "t"
DEFAULTS = {"place": "ext4", "user": "nobody", "recover": "auto", "stats": "yes", "files": "new", "age": "0.03",
            "queue": "no", "container": "none", "stderr": "file"}


class Turn(NamedTuple):
    actor: str
    operations: tuple

    @property
    def process(self):
        return self.actor[0]

    @property
    def thread(self):
        return int(self.actor[2:] or 0)

    def __str__(self):
        return f"{self.actor}: {'; '.join(self.operations)}"


class Step(NamedTuple):
    head: str
    turns: tuple = ()

    def __str__(self):
        return " | ".join([self.head, *map(str, self.turns)])


class Job(NamedTuple):
    settings: dict
    steps: tuple

    def __str__(self):
        return "\n".join([*(f"{name} = {value}" for name, value in self.settings.items()), *map(str, self.steps), ""])


def step(head, *turns):
    """Each turn is a pair of an actor and a list of operations."""
    return Step(head, tuple(Turn(actor, tuple(operations)) for actor, operations in turns))


def do(actor, *operations):
    return step("do", (actor, operations))


def trial(*steps):
    """A job of its own, whose allowed loss does not end the comparison. It may change files only in TRIAL."""
    return [step("trial"), *steps, step("end-trial")]


def name_of(operation):
    return operation.rpartition("*")[2].split()[0]


def parse(text):
    settings, steps = dict(DEFAULTS), []
    for line in filter(None, (line.partition("#")[0].strip() for line in text.splitlines())):
        if "=" in line:
            name, value = map(str.strip, line.split("="))
            if name not in settings:
                raise ValueError(f"a job has no setting {name}")
            settings[name] = value
        else:
            head, *turns = map(str.strip, line.split("|"))
            pairs = (turn.split(":") for turn in turns)
            steps.append(step(head, *((actor, filter(None, map(str.strip, rest.split(";")))) for actor, rest in pairs)))
    return Job(settings, tuple(steps))

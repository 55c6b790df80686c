"""Makes a failing job shorter, for as long as it still fails in the same way."""
import time

from .jobs import DEFAULTS


def without_runs(items, has_time, attempt):
    """Removes ever shorter runs of items. `attempt` gets the rest, and says whether that is to be kept."""
    length = max(len(items) // 2, 1)
    while length:
        end = len(items)
        while end > 0 and has_time():
            start = max(end - length, 0)
            if attempt(rest := items[:start] + items[end:]):
                items = rest
            end = start
        length //= 2


class Shrinker:
    def __init__(self, check, job, failure, seconds):
        self.check, self.failure, self.end = check, failure, time.monotonic() + seconds
        self.job = job._replace(steps=job.steps[:failure.step + 1])

    def has_time(self):
        return time.monotonic() < self.end

    def keeps(self, job):
        failure = self.check(job)
        if not failure or failure.kind != self.failure.kind:
            return False
        self.job, self.failure = job, failure
        return True

    def keeps_steps(self, steps):
        return self.keeps(self.job._replace(steps=steps))

    def simplify_settings(self):
        """The user stays, because the cluster is that user's."""
        for name in "age", "queue", "files", "stats", "recover", "place":
            if self.job.settings[name] != DEFAULTS[name] and self.has_time():
                self.keeps(self.job._replace(settings=self.job.settings | {name: DEFAULTS[name]}))

    def shorten_turn(self, index, position):
        def keeps_operations(operations):
            steps = self.job.steps
            turns = list(steps[index].turns)
            turns[position] = turns[position]._replace(operations=operations)
            return self.keeps_steps((*steps[:index], steps[index]._replace(turns=tuple(turns)), *steps[index + 1:]))
        without_runs(self.job.steps[index].turns[position].operations, self.has_time, keeps_operations)

    def remove_turns(self, index):
        def keeps_turns(turns):
            steps = self.job.steps
            return bool(turns) and self.keeps_steps((*steps[:index], steps[index]._replace(turns=turns),
                                                     *steps[index + 1:]))
        without_runs(self.job.steps[index].turns, self.has_time, keeps_turns)

    def shrink(self):
        """Returns the job and its failure."""
        self.simplify_settings()
        former = None
        while former != self.job and self.has_time():
            former = self.job
            without_runs(self.job.steps, self.has_time, self.keeps_steps)
            for index, step in enumerate(self.job.steps):
                if step.head.startswith("together"):
                    continue  # Without its partner, an operation would wait for ever.
                if not step.head.startswith("race"):
                    self.remove_turns(index)
                for position in range(len(self.job.steps[index].turns)):
                    self.shorten_turn(index, position)
        return self.job, self.failure

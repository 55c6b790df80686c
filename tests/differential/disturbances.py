"""The events that come between the steps of a subject. None of them may end the comparison by a loss."""
from .jobs import FIRST, NODES, step


class Disturbances:
    def __init__(self, chance, place, recover):
        self.chance, self.place, self.recover = chance, place, recover
        self.may_restore = True

    def departure(self, name=FIRST):
        return step(f"move {self.chance.choice(NODES)} {name}")

    def placement(self, name=FIRST):
        return step(f"move {self.chance.choice([*NODES, *NODES, 'home'])} {name}")

    def any(self, name=FIRST):
        """The process is nearly always on a node afterwards, or has just come from one."""
        chance, node = self.chance, self.chance.choice(NODES)
        leave = step(f"leave {node} {name}")
        if chance.random() < 0.08:
            return [leave, step(chance.choice(["save", "restore at-once" if self.may_restore else "save"]))]
        ways = [[self.departure(name)], [self.departure(name)], [step(f"move {node}")],
                [leave, step(f"move home {name}")], [step(f"move home {name}"), self.departure(name)]]
        if self.recover != "off":
            ways += [[leave, step("checkpoint")], [step(f"move {node} {name}"), step(f"kill-protected {node}")]]
        return chance.choice(ways)

    def maybe(self, name=FIRST):
        return self.any(name) if self.chance.random() < 0.4 else []

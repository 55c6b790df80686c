"""The outsider changes an input that a guest has read since its checkpoint, and then that guest is killed."""
from .jobs import FIRST, NODES, OUTSIDER, do, step

PATH = "u/parameters"


def changed_input(chance):
    """They are a job of their own. It must be the last one, because the guest may rightly be lost."""
    node = chance.choice(NODES)
    read = chance.choice([[f"cat {PATH}"], [f"3*cat {PATH}"], [f"open 3 {PATH} r", "read 3 999"],
                          [f"open 3 {PATH} r", "pread 3 999 0", "close 3"]])
    change = chance.choice([[f"write {PATH} n 100 wt"], [f"write {PATH} n 10 wa"], [f"correct {PATH} n 10 5"],
                            ["write u/edited n 100 wct", f"rename u/edited {PATH}"]])
    start = chance.choice(["checkpoint", "exec"])
    events = [*["protect"] * (chance.random() < 0.3), f"{chance.choice(['kill', 'kill-guests'])} {node}"]
    return [step("restart"), do(OUTSIDER, f"write {PATH} o 100 wct", "sleep 25"), step(f"move {node} {FIRST}"),
            step(f"unordered {start} in-order compared changed inputs, {', '.join(events)}",
                 (FIRST, read), (OUTSIDER, change))]

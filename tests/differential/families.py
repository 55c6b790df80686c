"""Forks of a parent with big tables change them, and move in every way. Their common pages must never mix them up."""
from .jobs import CHILDREN, FIRST, NODES, do, step

TABLES = range(3)
ADDED_WORKERS = 6
SUMS = [f"table-sum {table}" for table in TABLES]


def change(chance):
    table = chance.choice(TABLES)
    part = f"{table} {chance.choice([0, chance.randrange(4000)])} {chance.choice([1, 5, 100, 700])}"
    return chance.choice([*[f"table-write {part} {chance.randrange(4)}"] * 4, *[f"table-discard {part}"] * 3,
                          f"table-trim {table} {chance.choice([1, 100])}",
                          f"table-size {table} {chance.choice([0, 300, 2500, 3100, 3500])}"])


def family_steps(chance, recover):
    """It begins with the first process alone, and ends with all children."""
    def changes(name):
        return do(name, *(change(chance) for _ in range(chance.randint(1, 3))))

    node, members = chance.choice(NODES), [FIRST, *CHILDREN]
    steps = [step(f"move {chance.choice(['home', 'home', 'home', node])} {FIRST}"),
             *(do(FIRST, f"table-size {table} 3000", f"table-write {table} 0 2900 {7 + table}") for table in (0, 1))]
    for name in CHILDREN:
        steps += [step(f"fork {name}"), changes(FIRST), changes(name), step(f"move {node} {name}")]
    steps.append(step(f"count-bases {node}"))
    for _ in range(6):
        name = chance.choice(members)
        ways = [[step(f"move {place} {name}")] for place in (*NODES, node, "home")] + [[do(name, "call-home")]]
        ways += [[step("checkpoint"), step(f"kill-guests {node}")]] * (recover != "off")
        # A sum maps every page, so it must not precede each move.
        steps += [changes(name), *chance.choice(ways), *[do(name, *SUMS)] * chance.randrange(2)]
    ends = [f"table-size {table} {pages}" for pages in (4000, 0) for table in TABLES]
    return steps + [do(name, *SUMS, *ends) for name in members]


def added_workers(chance):
    """A job of its own. Under --wide, the forks beyond home's CPUs leave before they have run."""
    names = [f"W{number}" for number in range(ADDED_WORKERS)]
    steps = [do(FIRST, "table-size 0 3000", "table-write 0 0 2900 7")]
    for name in names:
        steps += [step(f"fork {name}"), step(f"count-placed {name}"), do(FIRST, change(chance))]
    steps += [do(name, change(chance), *SUMS) for name in names]
    return steps + [step("restart")]

"""Steps in which a guest spins on an empty pipe, and must see data as soon as it can know of them."""
from .jobs import FIRST, NODES, OUTSIDER, do, step


def busy_polls(chance):
    steps = [do(name, "fifo 7 ../control/spun") for name in (OUTSIDER, FIRST)]
    spin, look = "spin 7 200", ["spin 7 3", "read 7 9", "spin 7 3"]
    return [*steps, step(f"move {chance.choice(NODES)} {FIRST}"), do(FIRST, spin, "put 7 a 1", *look),
            do(FIRST, spin, "thread put 7 b 1", *look),
            step("relay signal 3", (FIRST, [*look, spin]), (OUTSIDER, ["put 7 c 1"])),
            # A node reports its counts when the job ends, and would lose them if it were killed before.
            do(OUTSIDER, "close 7"), step("restart")]

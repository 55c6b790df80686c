"""Steps in which both nodes read and map one big file through their piece caches, while it changes."""
from .jobs import FIRST, NODES, OUTSIDER, do, step

PATH = "u/large"
# Node two maps a file of this size lazily, and node one fetches it whole.
BYTES = 5000000


def big_input(chance, processes, may_kill):
    pick = chance.choice
    source, other = chance.sample(NODES, 2)

    def use():
        offset = chance.randrange(BYTES)
        return pick([[f"cat {PATH}"], [f"map {PATH}"], [f"open 0 {PATH} r", f"read 0 {BYTES + 1}", "tell 0"],
                     [f"open 0 {PATH} r", f"seek 0 {offset}", "read 0 1500000", "9*read 0 40000"],
                     [f"open 0 {PATH} r", "dup 0 1", "read 1 1500000", "read 1 9", "tell 0", "read 0 1500000",
                      pick(["read 1 1500000", "close 0", "thread read 1 9", "child read 1 9"]), "tell 1"],
                     [f"open 0 {PATH} r", f"pread 0 2000000 {offset}", f"30*preadv 0 9000 {offset // 2}"]])

    def change():
        """Home lets nodes keep a content only if its ctime is older than a clock tick."""
        write = f"pwrite 1 {pick('abcd')} {pick([1, 200000])} {chance.randrange(BYTES)}"
        cut = f"ftruncate 1 {BYTES - chance.randrange(200000)}"
        return do(pick([OUTSIDER, *processes]), f"open 1 {PATH} w", pick([write, write, cut]), "close 1", "sleep 30")

    def warm_up():
        return [step(f"move {source} {FIRST}"), do(FIRST, f"cat {PATH}"), step(f"move {other}"),
                do(FIRST, f"open 2 {PATH} r", "9*read 2 70000")]
    rest = pick([f"read 2 {BYTES}", "60*read 2 70000"])
    interruption = pick([f"move {source} {FIRST}", f"move home {FIRST}", "checkpoint"])
    steps = [do(OUTSIDER, f"write {PATH} a {BYTES} wct", "sleep 30"), *warm_up(), do(pick(processes), *use()), change(),
             do(FIRST, rest), change(),
             step(f"unordered plain hurried {interruption}", *((name, use() + use()) for name in processes))]
    if may_kill:
        steps += [change(), *warm_up(), step(f"stall-source {source}"),
                  step(f"unordered plain hurried kill-source {source}", (FIRST, pick([[rest], [f"map {PATH}"]])))]
    return steps + [do(pick(processes), *use()), do(FIRST, "close 2")]

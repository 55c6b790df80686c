"""Threads that have a working directory or a descriptor table of their own."""
from .jobs import FIRST, do, step
from .places import TWINS

THREADS = (f"{FIRST}.1", f"{FIRST}.2")


def own_directory(index):
    """Each of these returns what a thread does at first, and what it does whenever it looks."""
    return (["unshare directory", f"chdir {TWINS[index]}", f"umask {['077', '027'][index]}"],
            ["12*cat 0", "3*getcwd", "3*stat 1", "write made m 10 wca", "stat made", "12*cat 0"])


def own_descriptors(index):
    """Both threads get the same number for their files."""
    slot = 3 + index
    return (["unshare descriptors", f"open {slot} {TWINS[index]}/1 r"],
            [f"12*read {slot} 100", f"tell {slot}", f"3*fstat {slot}", f"3*pread {slot} 100 7"])


def own_tables(disturbances):
    """An exec ends the threads, and the process must then be able to leave."""
    chance = disturbances.chance
    kind = chance.choice([own_directory, own_descriptors])
    beginnings, looks = zip(*map(kind, range(len(THREADS))))
    looking = step("do", *zip(THREADS, looks), (FIRST, looks[0]))
    steps = [disturbances.placement(), step("do", *zip(THREADS, beginnings)), looking]
    for _ in range(2):
        steps += [*disturbances.any(), looking]
    return steps + [step("exec", (FIRST, looks[0])), disturbances.departure(), do(FIRST, *looks[0])]

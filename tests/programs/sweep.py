"""A parameter sweep in a process pool: sweep.py (fork | spawn | forkserver | executor | joblib) [ROUNDS [STEPS]]

It prints the result of a round of eight tasks. Without ROUNDS it repeats that until its input ends.
"""
import concurrent.futures
import contextlib
import itertools
import multiprocessing
import select
import sys


def task(state, steps, table=()):
    for step in range(steps):
        state = (state * 6364136223846793005 + step) % 2**64
    return state + int(sum(table[::4096]))


@contextlib.contextmanager
def rounds_by(kind, tasks):
    if kind == "joblib":
        import joblib
        import numpy
        table = numpy.arange(1 << 20)  # joblib maps an argument of this size.
        with joblib.Parallel(4) as parallel:
            yield lambda: parallel(joblib.delayed(task)(*each, table) for each in tasks)
    elif kind == "executor":
        with concurrent.futures.ProcessPoolExecutor(8) as pool:
            yield lambda: pool.map(task, *zip(*tasks))
    else:
        with multiprocessing.get_context(kind).Pool(8) as pool:
            yield lambda: pool.starmap(task, tasks, 1)


def main(kind, rounds=0, steps=600_000):
    results = set()
    with rounds_by(kind, [(seed, steps) for seed in range(8)]) as one_round:
        for done in itertools.count(1):
            results.add(sum(one_round()))
            if done == rounds or (not rounds and select.select([0], [], [], 0)[0]):
                break
    print(*results)


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))

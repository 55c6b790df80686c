"""Moves a job's processes at random by `omxsup migrate`."""
import collections
import random
import time

from . import processes


def move_until_it_ends(cluster, job, places):
    """Returns how many moves have succeeded, by place. The job's output has to fit into its pipes."""
    chance, moves = random.Random(cluster.stage.seed), collections.Counter()
    end = time.monotonic() + 4 * processes.PATIENCE_S
    while job.poll() is None:
        if time.monotonic() > end:
            raise RuntimeError("the job does not end:\n" + "\n".join(map(processes.describe, processes.descendants())))
        pid, place = chance.choice(sorted(processes.descendants(job.pid)) or [job.pid]), chance.choice(places)
        mover = cluster.start(cluster.stage.omxsup, "migrate", pid, place)
        mover.communicate(timeout=processes.PATIENCE_S)
        moves[place] += mover.returncode == 0
    return moves

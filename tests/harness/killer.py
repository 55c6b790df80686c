"""Kills a job's guests or its worker at random moments, for the modes in which every process must be recovered."""
import contextlib
import os
import random
import re
import signal
import subprocess
import time

from . import mover, processes

RECOVERY_LINE = re.compile(rb"omxsup: [^\n]*; [^\n]* continues at home from its checkpoint of [\d.]+ s ago\n")
REPEATED_OUTPUT = b"; its output since the checkpoint appears again"
LOSS_OF_AN_EXPOSED_PROCESS = b"; no rollback is possible, because "


def tasks_on(node):
    """Maps the number that a task has in a worker's namespace to its number here. The worker has 1."""
    found = {}
    for pid in processes.descendants(node.pid):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/status") as status:
            numbers = next(line.split()[1:] for line in status if line.startswith("NSpid:"))
            if len(numbers) > 1:
                found.setdefault(int(numbers[1]), []).append(pid)
    return found


def kill_at_random(stage, job, node, kills_worker, only_once):
    """A process that is at home is sent to the node again, unless the worker is the one to die."""
    chance, supervisor = random.Random(stage.seed + stage.haste), 0
    end = time.monotonic() + stage.timeout_s
    while job.poll() is None and time.monotonic() < end:
        with contextlib.suppress(subprocess.TimeoutExpired):
            job.wait(chance.uniform(0, 0.1 if kills_worker else 0.03) / stage.haste)
        supervisor = processes.tracer_of(job.pid) or supervisor
        places = mover.places(supervisor, stage.timeout_s) if supervisor else {}
        if not places:
            continue
        pid = chance.choice(sorted(places))
        if places[pid] == "home":
            mover.move(supervisor, pid, mover.AWAY, stage.timeout_s)
            continue
        for victim in tasks_on(node).get(pid, []):
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                os.kill(processes.tracer_of(victim) or victim if kills_worker else victim, signal.SIGKILL)
                if only_once:
                    return

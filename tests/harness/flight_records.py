"""The last events of a test's supervisors and workers, which show violations and explain a failure."""
import contextlib
import os
import pathlib
import select
import signal

from . import processes

FILES_OF_A_KIND, LINES = 2, 40


def save_after_a_hang():
    """Ends the supervisors and workers in the ways that make them leave their events."""
    ours = processes.descendants()
    for pid in set(map(processes.tracer_of, ours)) & set(ours):
        if processes.name_of(pid) == "omxsup":
            _end(pid, signal.SIGABRT, awaited=pid)
        elif processes.name_of(pid) == "omxsup-worker":
            _end(pid, signal.SIGKILL, awaited=processes.parent_of(pid))


def _end(pid, number, awaited):
    with contextlib.suppress(OSError), open(os.pidfd_open(awaited), "rb", 0) as pidfd:
        os.kill(pid, number)
        select.select([pidfd], [], [], 2)


def violations(directory):
    """A complaint for each event that a state machine has got out of order."""
    return [f"{path.name} records a violation: {line}" for path in pathlib.Path(directory).glob("omxsup-*.events")
            for line in path.read_text().splitlines() if " violation" in line]


def last_events(directory):
    lines = []
    for role in "supervisor", "worker":
        files = sorted(pathlib.Path(directory).glob(f"omxsup-{role}-*.events"), key=lambda path: path.stat().st_mtime)
        for path in files[-FILES_OF_A_KIND:]:
            with contextlib.suppress(PermissionError):
                lines += [f"{path}:", *("  " + line for line in path.read_text().splitlines()[1:][-LINES:])]
    return lines

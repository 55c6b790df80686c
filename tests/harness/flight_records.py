"""The last events of a test's supervisors and workers, for the report of a failure."""
import contextlib
import os
import pathlib
import select
import signal

from . import processes

FILES_OF_A_KIND, LINES = 2, 40


def abort_supervisors():
    """A supervisor that hangs writes its events when it is aborted. A worker's are saved whenever it ends."""
    ours = processes.descendants()
    for pid in set(map(processes.tracer_of, ours)) & set(ours):
        if processes.name_of(pid) == "omxsup":
            with contextlib.suppress(ProcessLookupError), open(os.pidfd_open(pid), "rb", 0) as pidfd:
                os.kill(pid, signal.SIGABRT)
                select.select([pidfd], [], [], 2)


def last_events(directory):
    lines = []
    for role in "supervisor", "worker":
        files = sorted(pathlib.Path(directory).glob(f"omxsup-{role}-*.events"), key=lambda path: path.stat().st_mtime)
        for path in files[-FILES_OF_A_KIND:]:
            with contextlib.suppress(PermissionError):
                lines += [f"{path}:", *("  " + line for line in path.read_text().splitlines()[1:][-LINES:])]
    return lines

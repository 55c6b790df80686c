"""Counts the shortcuts of omxsup that jobs have reached. A comparison says nothing about one that was never taken."""
import collections
import json
import os
import re

from .families import ADDED_WORKERS
from .jobs import name_of

# The actors use some calls for one purpose only, so that --stats tells the paths apart.
SERVED = {
    "cache: attributes and missing names": ("newfstatat", "served_on_node"),
    "cache: statx": ("statx", "served_on_node"),
    "cache: permissions": ("access", "served_on_node"),
    "cache: link targets": ("readlink", "served_on_node"),
    "cache: opens of pinned files": ("openat", "served_on_node"),
    "cache: contents": ("pread64", "served_on_node"),
    "cache: directory entries": ("getdents64", "served_on_node"),
    "cache: mappings": ("mmap", "served_on_node"),
    "cache: offsets": ("lseek", "served_on_node"),
    "cache: asynchronous close": ("close", "told"),
    "cache: empty polls": ("poll", "served_on_node"),
    "delegation: writes to files": ("pwrite64", "served_on_node"),
    "delegation: read-ahead": ("preadv", "served_on_node"),
    "delegation: writes to pipes": ("writev", "served_on_node"),
    "delegation: pipes between guests": ("readv", "served_on_node"),
}
UNDONE = {"open": "undo: open", "close": "undo: close", "dup": "undo: dup", "read": "undo: read", "seek": "undo: seek",
          "put": "undo: append", "thread": "undo: new thread"}
# What a task has done successfully, before it had to begin again.
OWN_WORK = {"undo: created file": r"temporary |write .* wc|open .* bc", "undo: emptied file": r"open .* bt",
            "undo: rename": "rename ", "undo: removal": "unlink ", "undo: directory": "mkdir ",
            "undo: removed directory": "rmdir ", "undo: symbolic link": "symlink ", "undo: hard link": "link ",
            "undo: own pipe or socket": "channel ", "undo: eventfd": "eventfd ", "undo: signal action": "action ",
            "undo: umask": "umask ", "undo: working directory": "enter ", "undo: limit of files": "file-limit "}
MIDWAY, TWO_TASKS = "undo: own files in the middle of a turn", "undo: own files of two tasks"
OWN_SNAPSHOT, LOST_TRIAL = "undo: own files beside a snapshot", "compared: the outsider's files after a loss"
EVENTS = ("event: move to a node", "event: move home", "event: checkpoint", "event: cut link", "event: killed node",
          "event: recovery", "event: return with a semaphore", "event: tripwires",
          "event: source killed during a transfer", "event: base of a family")
TRANSFERS = ("event: killed source of pages", "event: killed destination of pages", "link: compression")
CHECKPOINTS = ("checkpoint: digests alone", "checkpoint: rollback to a snapshot", "undo: files written again")
FROZEN_SERVER = "event: frozen file server"
ONWARD_RECOVERY, NO_CGROUP = "event: recovery on another node", "skipped for lack of a cgroup: a home without room"
REPEATED_PROGRESS = "undo: progress shown again"
IN_CONTAINERS = ("container: pids", "container: image", "container: opens of pinned files")
SAVE, RESTORE, REBOOT = "save: the job runs on", "save: restored", "save: restored with new daemons"
SAVE_OF_RESTORED, REFUSAL = "save: of a restored job", "save: refused for"
SAVES = (SAVE, RESTORE, REBOOT, SAVE_OF_RESTORED, f"{REFUSAL} a container", f"{REFUSAL} a pipe to the outside")
MAPPED_FLOCK = "a flock that a mapping holds"
SUBJECTS = tuple(f"compared: {title}" for title in (
    "twin mappings", "large mappings", "many mappings", "locked mappings", "grown mappings", "corrected files",
    MAPPED_FLOCK, "unloaded libraries", "long transfers", "restarting readers", "own tables", "rewound listings",
    "busy pipes", "cpu clocks", "moved descriptors", "pool workers", "conflicts", "changed contents",
    "changed attributes", "changed links", "changed listings", "changed missing names", "cold inputs", "cached inputs",
    "call outputs", "kernel state"))
REQUIRED = (*SERVED, *UNDONE.values(), "delegation: a file from before a move", *EVENTS, *TRANSFERS, *CHECKPOINTS,
            REPEATED_PROGRESS, *IN_CONTAINERS, *SAVES, *SUBJECTS, *OWN_WORK, MIDWAY, TWO_TASKS, OWN_SNAPSHOT,
            LOST_TRIAL)
# Fewer jobs than these may all be in containers, or end early by a loss.
FEW_JOBS = 12


def count_served_calls(path, reached):
    """Consumes a file of --stats, which has an object for each supervisor."""
    text = path.read_text() if path.exists() else ""
    path.unlink(missing_ok=True)
    while text := text.lstrip():
        report, end = json.JSONDecoder().raw_decode(text)
        text = text[end:]
        reached["link: compression"] += report["link"].get("bytes_saved_to_node", 0)
        for name, (call, field) in SERVED.items():
            reached[name] += report["calls"].get(call, {}).get(field, 0)


def count_undone(operations, reached):
    """For a turn that had ended before its node was killed, and that began again afterwards."""
    reached.update(UNDONE[name] for name in map(name_of, operations) if name in UNDONE)


def count_own_work(results, reached):
    """The result of a failed operation is the name of its error."""
    operations = [what.partition(": ")[2] for what, result in results if not result.startswith("E")]
    reached.update(name for name, pattern in OWN_WORK.items() for each in operations if re.match(pattern, each))


def too_rare(counts_of_jobs):
    """A job that is refused compares well too, so most jobs must really be saved and restored."""
    return [name for name in (SAVE, RESTORE)
            if 2 * sum(bool(counts[name]) for counts in counts_of_jobs) <= len(counts_of_jobs) >= FEW_JOBS]


def lacks_placed_forks(counts_of_jobs):
    """Forks leave only for a node with free CPUs, so this needs an idle machine with fewer CPUs than workers."""
    has_too_many_cpus = len(os.sched_getaffinity(0)) >= ADDED_WORKERS
    return not has_too_many_cpus and not any(counts["event: placed fork"] for counts in counts_of_jobs)


def report(counts_of_jobs, skipped_places, places):
    """Prints the counts, and returns the paths that were never reached."""
    reached = sum(counts_of_jobs, collections.Counter())
    wanted = [*REQUIRED, *[FROZEN_SERVER] * ("fuse" not in skipped_places),
              *[ONWARD_RECOVERY] * (not reached[NO_CGROUP]),
              *(f"place: {name}" for name in places if name not in skipped_places)]
    for name in [*wanted, *sorted(reached.keys() - wanted)]:
        print(f"{reached[name]:9} in {sum(bool(counts[name]) for counts in counts_of_jobs):4} jobs: {name}")
    for name, reason in skipped_places.items():
        print(f"  skipped place: {name}: {reason}")
    return [name for name in wanted if not reached[name]]

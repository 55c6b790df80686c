"""What may rightly keep a process at home. It is read from /proc, so the process must be at home meanwhile."""
import ctypes
import os
import pathlib

from .prepared_files import FILE_LIMIT

SYS_KCMP, KCMP_FILES, KCMP_FS = 312, 2, 3


def mapped_files(pid):
    """Triples of a device, an inode number and a path."""
    lines = (line.split(maxsplit=5) for line in pathlib.Path(f"/proc/{pid}/maps").read_text().splitlines())
    return {tuple(words[3:]) for words in lines if words[4] != "0"}


def maps_too_many_files(pid):
    return len(mapped_files(pid)) > FILE_LIMIT


def maps_a_locked_file(pid):
    """A flock or an OFD lock may be one that only the mapping holds."""
    lines = [line.split() for line in pathlib.Path("/proc/locks").read_text().splitlines()]
    locked = {words[5] for words in lines if words[1] in ("FLOCK", "OFDLCK")}
    return any(f"{device}:{inode}" in locked for device, inode, _ in mapped_files(pid))


def has_thread_with_own_table(pid):
    syscall = ctypes.CDLL(None).syscall
    return any(syscall(SYS_KCMP, pid, int(tid), table, 0, 0) > 0
               for tid in os.listdir(f"/proc/{pid}/task") for table in (KCMP_FILES, KCMP_FS))


# The words by which a refusal names each obstacle.
OBSTACLES = {"thread has its own": has_thread_with_own_table, "has a lock": maps_a_locked_file,
             "mapped files": maps_too_many_files}


def names_an_obstacle(refusal):
    return any(words in refusal for words in OBSTACLES)


def true_obstacle(pid, refusal):
    """The words of the obstacle that the refusal names, provided that the process has it. Otherwise None."""
    return next((words for words, is_true in OBSTACLES.items() if words in refusal and is_true(pid)), None)


def has_an_obstacle(pid):
    return any(is_true(pid) for is_true in OBSTACLES.values())

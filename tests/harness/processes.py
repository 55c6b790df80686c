"""Every process a test starts stays below this one (it is their subreaper), so what is left over can be counted."""
import contextlib
import ctypes
import os
import select
import signal
import subprocess
import time

PR_SET_CHILD_SUBREAPER = 36
# For what takes milliseconds: only who waits in vain waits that long, however busy the machine is.
PATIENCE_S = 30
# Nobody else sees how they end. Some tests mean them to be killed: this is for whoever has to explain what is left over.
failed_supervisors = []
_harness = os.getpid()
_outsiders = {}             # pid: the inode of its directory in /proc, which tells a reused pid apart


class Child(subprocess.Popen):
    """Popen polls while it waits with a time-out, at last every 50 ms. This one is woken by the exit."""
    def wait(self, timeout=None):
        if timeout is not None and self.poll() is None:
            with contextlib.suppress(ProcessLookupError), open(os.pidfd_open(self.pid), "rb", 0) as pidfd:
                if not select.select([pidfd], [], [], max(timeout, 0))[0]:
                    raise subprocess.TimeoutExpired(self.args, timeout)
        return super().wait(timeout)


def adopt_orphans():
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "PR_SET_CHILD_SUBREAPER")


def _read(pid, name):
    try:
        with open(f"/proc/{pid}/{name}", "rb") as f:
            return f.read().replace(b"\0", b" ").decode(errors="replace").strip()
    except OSError:
        return ""


def tracer_of(pid):
    """Of a job's process that is its supervisor. 0: nobody traces it, or it has ended."""
    return int(_field(pid, "TracerPid"))


def process_of(tid):
    return int(_field(tid, "Tgid"))


def parent_of(pid):
    return int(_field(pid, "PPid"))


def innermost_pid(pid):
    """The pid that the process itself sees, or 0 if it has ended."""
    return int(_read(pid, "status").partition("\nNSpid:")[2].partition("\n")[0].rpartition("\t")[2] or 0)


def ignores(pid, number):
    """A signal whose default action is none. Pending it would be seen."""
    masks = dict(line.split(":\t") for line in _read(pid, "status").splitlines() if line.startswith(("SigBlk", "SigCgt")))
    return bool(masks) and not any(int(mask, 16) >> (number - 1) & 1 for mask in masks.values())


def _field(pid, name):
    return (_read(pid, "status").partition(f"\n{name}:")[2].split() or ["0"])[0]


def name_of(pid):
    return _read(pid, "comm")


def has_ended(pid):
    return _field(pid, "State") in "0ZX"


def is_stopped(tid):
    return _field(tid, "State") in "Tt"


def handles(pid, number):
    return int(_field(pid, "SigCgt"), 16) >> (number - 1) & 1


def sleeps_of(pid):
    """How often it has begun to wait for something."""
    return int(_field(pid, "voluntary_ctxt_switches"))


def _parents():
    """Maps pid to parent. A process outside our tree can never enter it, so its file is read only once."""
    parents, outside = {}, set()
    with os.scandir("/proc") as entries:
        found = [(int(entry.name), entry.inode()) for entry in entries if entry.name.isdigit()]
    for pid, inode in found:
        if _outsiders.get(pid) == inode:
            outside.add(pid)
        # `stat` would wait for another test's process that is held in an exec.
        elif parent := _read(pid, "status").partition("\nPPid:")[2]:
            parents[pid] = int(parent.split()[0])
    for pid, inode in found:
        is_root = pid <= 2 and parents.get(pid) == 0            # init and kthreadd
        if (is_root or parents.get(pid) in outside) and pid != _harness:
            outside.add(pid)
            _outsiders[pid] = inode
    return parents


def descendants(of=None):
    """Pids of everything below `of` (this process by default), zombies included."""
    parents = _parents()
    found, front = [], [of or os.getpid()]
    while front:
        children = [pid for pid, parent in parents.items() if parent in front]
        found += children
        front = children
    return found


def reap(keep=()):
    """Collects orphans that ended. `keep`: children somebody else waits for."""
    for pid in descendants():
        if pid not in keep:
            name = name_of(pid)
            try:
                ended, status = os.waitpid(pid, os.WNOHANG)
            except ChildProcessError:
                continue
            if ended and name == "omxsup" and status:
                failed_supervisors.append(f"supervisor {pid} has ended with {os.waitstatus_to_exitcode(status)}")


def describe(pid):
    state = _read(pid, "stat").rpartition(")")[2].split()[:2]
    return (f"  {pid} (state, parent: {' '.join(state)}) comm={_read(pid, 'comm')} wchan={_read(pid, 'wchan')} "
            f"syscall={_read(pid, 'syscall').split(' ')[0]} cmdline={_read(pid, 'cmdline')[:100]}")


def describe_threads(pid):
    """Those beside its main one, some at most."""
    try:
        others = sorted(set(map(int, os.listdir(f"/proc/{pid}/task"))) - {pid})
    except OSError:
        return []
    return [f"    thread {tid} ({_field(tid, 'State')}, traced by {tracer_of(tid)}) wchan={_read(tid, 'wchan')} "
            f"syscall={_read(tid, 'syscall').split(' ')[0]}" for tid in others[:8]]


def kill_all(pids):
    for pid in pids:
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass


def leftovers(expected, patience_s=PATIENCE_S):
    """Who is still there although nobody but `expected` should be. Ends take a moment: asks until it runs out."""
    end = time.monotonic() + patience_s
    # Made in advance, they belong to the node. A job's worker has another name, and its session lives no longer than it.
    kept, pause_s = ("omxsup-spare", "omxsup-session", "omxsup-gate", "omxsup-pieces"), 0.002
    while True:
        reap(keep=expected)
        left = [pid for pid in descendants() if pid not in expected and _read(pid, "comm") not in kept]
        if not left or time.monotonic() > end:
            return left
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, 0.02)

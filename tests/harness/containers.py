"""Commands that run a program in a container, as any user. Each container has the machine's files."""
import contextlib
import os
import pathlib
import re
import shlex

from . import processes

BUBBLEWRAP = ["bwrap", "--unshare-user", "--cap-drop", "ALL", "--dev-bind", "/", "/"]
OWN_PIDS = ["--unshare-pid", "--proc", "/proc"]


def outer_pid(own_pid, program):
    """Of the process at home that has this pid in its container."""
    for pid in processes.descendants():
        with contextlib.suppress(OSError):
            if re.search(rf"NSpid:\t{pid}\t{own_pid}\n", pathlib.Path(f"/proc/{pid}/status").read_text()) \
                    and program in os.readlink(f"/proc/{pid}/exe"):
                return pid
    raise RuntimeError(f"no {program} has the pid {own_pid} in a container")


def with_image(directory):
    """The directory is a read-only overlay, as Apptainer's root is, and the user has another id."""
    mount = shlex.join(["mount", "-t", "overlay", "image", "-o", f"ro,lowerdir={directory}:/var/opt", str(directory)])
    return ["unshare", "--map-root-user", "--mount", "sh", "-c", mount + ' && exec "$@"', "sh",
            *BUBBLEWRAP, *OWN_PIDS, "--uid", "7", "--gid", "7"]


CONTAINERS = {
    "mounts": BUBBLEWRAP,
    "pids": BUBBLEWRAP + OWN_PIDS,
    "init": BUBBLEWRAP + OWN_PIDS + ["--as-pid-1"],
    "image": with_image("/usr/lib"),
}

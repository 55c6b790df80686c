"""Commands that run a program in a container, as any user. Each container has the machine's files."""
import shlex

BUBBLEWRAP = ["bwrap", "--unshare-user", "--cap-drop", "ALL", "--dev-bind", "/", "/"]
OWN_PIDS = ["--unshare-pid", "--proc", "/proc"]


def with_image(directory, words):
    """Puts a read-only overlay on the directory, as Apptainer does on the root of an image."""
    mount = shlex.join(["mount", "-t", "overlay", "image", "-o", f"ro,lowerdir={directory}:/var/opt", str(directory)])
    return ["unshare", "--map-root-user", "--mount", "sh", "-c", mount + ' && exec "$@"', "sh", *words]


CONTAINERS = {
    "mounts": BUBBLEWRAP,
    "pids": BUBBLEWRAP + OWN_PIDS,
    "init": BUBBLEWRAP + OWN_PIDS + ["--as-pid-1"],
    "image": with_image("/usr/lib", BUBBLEWRAP + OWN_PIDS + ["--uid", "7", "--gid", "7"]),
}

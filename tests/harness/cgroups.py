"""Cgroups of the tests' own, of either version. Only root can make them."""
import contextlib
import itertools
import os
import pathlib

ROOT = pathlib.Path("/sys/fs/cgroup")
_numbers = itertools.count()


class Cgroups:
    """One cgroup in each hierarchy that has memory, pids or cpu. With `owner` it is delegated to that user."""

    def __init__(self, memory_mib=None, tasks=None, owner=None):
        self.is_unified = (ROOT / "cgroup.controllers").exists()
        name = f"omxsup-test-{os.getpid()}-{next(_numbers)}"
        self.paths = {kind: ROOT / ("" if self.is_unified else kind) / name for kind in ("memory", "pids", "cpu")}
        for path in set(self.paths.values()):
            path.mkdir()
            for file in [path, *path.glob("cgroup.*")] if owner else ():
                os.chown(file, owner.uid, owner.gid)
        if memory_mib:
            limit = "memory.max" if self.is_unified else "memory.limit_in_bytes"
            (self.paths["memory"] / limit).write_text(str(memory_mib << 20))
            # With swap the limit would kill nothing.
            (self.paths["memory"] / ("memory.swap.max" if self.is_unified else "memory.swappiness")).write_text("0")
        if tasks:
            (self.paths["pids"] / "pids.max").write_text(str(tasks))

    def enter(self):
        for path in set(self.paths.values()):
            (path / "cgroup.procs").write_text("0")

    def oom_kills(self):
        files = self.paths["memory"].rglob("memory.events.local" if self.is_unified else "memory.oom_control")
        lines = [line.split() for file in files for line in file.read_text().splitlines()]
        return sum(int(count) for name, count in lines if name == "oom_kill")

    def remove(self):
        for path in set(self.paths.values()):
            for directory, _, _ in os.walk(path, topdown=False):
                os.rmdir(directory)


@contextlib.contextmanager
def cgroups(ctx, **settings):
    """Whatever runs in it must have ended when the `with` statement does."""
    try:
        made = Cgroups(**settings)
    except OSError as error:
        ctx.skip(f"no cgroup can be made here: {error}")
    try:
        yield made
    finally:
        with contextlib.suppress(OSError):
            made.remove()

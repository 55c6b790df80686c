"""automounts.py USER NODE PROGRAM: as root, checks the file cache below the maps of check_the_file_cache_on_autofs."""
import contextlib
import fcntl
import json
import pathlib
import select
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

USER, NODE, PROGRAM = sys.argv[1:]
SOURCE, STATS = pathlib.Path("/srv/homes/data"), pathlib.Path(f"~{USER}/autofs.json").expanduser()
INDIRECT, DIRECT, NFS, UNUSED = "/auto/data", "/mnt/direct", "/auto/nfs", "/auto/unused"
PATIENCE_S = 90


def job(command: str, directory: str = ".") -> list[str]:
    return ["ssh", f"{USER}@{socket.gethostname()}",
            f"cd {directory}; omxsup run --on {NODE} --stats={STATS} {command}"]


def is_mounted(place: str) -> bool:
    lines = pathlib.Path("/proc/mounts").read_text().splitlines()
    return any(fields[1] == place and fields[2] != "autofs" for fields in map(str.split, lines))


def replace_source(text: str) -> None:
    shutil.rmtree(SOURCE, ignore_errors=True)
    (SOURCE / "tree").mkdir(parents=True)
    for number in range(100):
        (SOURCE / f"tree/{number}").write_text(text)
    subprocess.run(f"chown -R {USER} {SOURCE}; sync", shell=True, check=True)
    time.sleep(1.1)  # A file is cached only once its ctime is in the past.
    subprocess.run(f"cat {SOURCE}/tree/* >/dev/null", shell=True, check=True)  # Later reads keep the access times.


class Guest:
    def __init__(self) -> None:
        self.process = subprocess.Popen(job(f"python3 -S {PROGRAM}"), stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)

    def gives(self, expression: str, wanted: object, times: int = 1) -> None:
        print(f"{{{expression} for _ in range({times})}}", file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], PATIENCE_S)[0], f"{expression} hangs"
        answer = self.process.stdout.readline().strip()
        assert answer == str({wanted}), f"{expression} gives {answer}, not {wanted!r}"

    def learns(self, place: str, text: str) -> None:
        self.gives(f"open('{place}/tree/0').read()", text, 5)
        self.gives(f"(os.path.isdir('{place}/tree'), os.path.getsize('{place}/tree/0'))", (True, len(text)), 20)
        self.gives(f"os.access('{place}/tree/none', os.F_OK)", False, 100)

    def works_until(self, condition: Callable[[], bool], what: str) -> None:
        """Its misses keep the cache alive."""
        end = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < end, f"waited in vain for {what}"
            self.gives("os.path.exists('/sys/none')", False)
            time.sleep(0.3)

    def end(self) -> dict:
        self.process.communicate(timeout=PATIENCE_S)
        assert self.process.returncode == 0
        return json.loads(STATS.read_text())


@contextlib.contextmanager
def hanging_unmounts(place: str) -> Iterator[Callable[[], bool]]:
    """Yields a function that says whether the automounter has begun one."""
    wrapper, mark = pathlib.Path("/root/slow-umount"), pathlib.Path("/root/unmounting")
    mark.unlink(missing_ok=True)
    real = shutil.copy("/usr/bin/umount", "/root/umount")
    wrapper.write_text(f'#!/bin/sh\ncase "$*" in *{place}) : >{mark}; flock --shared {wrapper} true; esac\n'
                       f'exec {real} "$@"\n')
    wrapper.chmod(0o755)
    with open(wrapper) as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        subprocess.run(["mount", "--bind", wrapper, "/usr/bin/umount"], check=True)
        try:
            yield mark.exists
        finally:
            subprocess.run([real, "--lazy", "/usr/bin/umount"], check=True)


def check_expiry(place: str) -> None:
    replace_source("old")
    guest = Guest()
    guest.gives("'unused' in os.listdir('/auto') and 'direct' in os.listdir('/mnt')", True, 5)
    assert not any(map(is_mounted, (place, UNUSED))), "listing a directory has mounted something"
    with hanging_unmounts(place) as has_begun:
        with open(f"{place}/tree/99"):
            kind = subprocess.check_output(["stat", "-fc%T", place], text=True).strip()
            assert (kind == "nfs") == (place == NFS), f"the automounter has mounted {kind} at {place}"
            guest.learns(place, "old")
        guest.works_until(has_begun, f"{place} to expire")
        # These events make home examine the cached files, to which the way is now blocked.
        subprocess.run(f"cat {SOURCE}/tree/* >/dev/null", shell=True, check=True)
        guest.gives("os.path.exists('/sys/none')", False, 5)
        # Only the process that takes that way waits.
        guest.gives(f"bool(child := subprocess.Popen(['sh', '-c', 'echo; : >{place}/new'], stdout=-1))", True)
        guest.gives("child.stdout.readline()", b"\n")
        guest.gives("(os.path.exists('/sys/none'), child.poll())", (False, None), 50)
    guest.gives("child.wait()", 0)
    guest.learns(place, "old")
    guest.works_until(lambda: not is_mounted(place), f"{place} to expire again")
    replace_source("newer")
    guest.gives("os.path.exists('/sys/none')", False, 5)
    assert not is_mounted(place), f"{place} has been mounted unasked"
    guest.learns(place, "newer")
    guest.works_until(lambda: not is_mounted(place), f"{place} to expire at last")
    stats = guest.end()
    lookups = stats["calls"]["access"]
    is_right = lookups["served_on_node"] < 50 if place == NFS else lookups["served_on_node"] > 250
    assert lookups["count"] >= 300 and is_right, f"{place}: {lookups} by {stats['processes']}"


def round_trips_in(directory: str) -> int:
    subprocess.run(job("grep -r newer tree tree tree >/dev/null", directory), check=True)
    return json.loads(STATS.read_text())["round_trips"]


for each in INDIRECT, DIRECT, NFS:
    check_expiry(each)
plain, automounted = round_trips_in(str(SOURCE)), round_trips_in(INDIRECT)
assert automounted <= 2 * plain, f"{automounted} round trips below autofs, and {plain} elsewhere"
print(f"300 reads of files take {automounted} round trips below autofs, and {plain} elsewhere")

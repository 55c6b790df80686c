"""No write that has returned is lost without a word, and no copy on a node outlives a store at home."""
import contextlib
import ctypes
import mmap
import os
import pathlib
import select
import signal
import struct
import subprocess
import tempfile
import time

from context import guest_of, read_line, supervisor_of, wait_until
from delegations import MIB, Guest, let_age, users_file
from hosts import as_user
from interface import Script
from policy_rules import Evaluator

# It says where its counter is, and waits without a call until the test has changed that.
FILLS_PAGES = """
import ctypes, os
count, f = ctypes.c_long(-2), os.open('out', os.O_WRONLY | os.O_CREAT)
os.write(1, b'%d\\n' % ctypes.addressof(count))
count.value = -1
while count.value < 0: pass
try:
    while os.pwrite(f, b'x', count.value * 4096): count.value += 1
except OSError as error:
    print(error.strerror, count.value - os.stat('out').st_blocks // 8)
"""
FILLS_ANOTHER_FILE = """
import os
log, hog = (os.open(name, os.O_WRONLY | os.O_CREAT) for name in ('log', 'hog'))
os.posix_fallocate(hog, 0, 20 << 20)
try: os.write(log, b'x')
except OSError as error: print(error.strerror)
"""


def start_on_small_disk(ctx, program):
    mount = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=20m none "$PWD" && cd "$PWD" && exec "$@"', "sh"]
    words = ctx.stage.words("remote", ["/usr/bin/python3", "-Sc", program])
    return ctx.start([*mount, *as_user(ctx.user), *words], preexec_fn=None)


def case_a_guest_that_fills_a_disk_alone_loses_no_write(ctx):
    if os.getuid() != 0:
        ctx.skip("only root can mount a small file system")
    job = start_on_small_disk(ctx, FILLS_PAGES)
    address = int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))
    with open(f"/proc/{guest_of(job.pid)}/mem", "r+b", buffering=0) as memory:
        def count():
            return struct.unpack("q", os.pread(memory.fileno(), 8, address))[0]
        wait_until(ctx, lambda: count() == -1, "the guest does not get ready")
        # A stopped supervisor stands in for a slow link. No event tells that the guest has used up its window.
        os.kill(supervisor := supervisor_of(job.pid), signal.SIGSTOP)
        os.pwrite(memory.fileno(), bytes(8), address)
        before = None
        while before != (before := count()):
            time.sleep(0.1)
        os.kill(supervisor, signal.SIGCONT)
    said = ctx.end(job)
    ctx.expect(said == (0, b"No space left on device 0\n", b""), f"one byte for each page gives {said}")
    said = ctx.end(start_on_small_disk(ctx, FILLS_ANOTHER_FILE))
    ctx.expect(said == (0, b"No space left on device\n", b""), f"filling another file gives {said}")


def case_a_guest_stays_until_it_has_learnt_of_a_failed_write(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job = Evaluator(script, "--on", alpha)
    # The supervisor carries out delegated writes, so its own limit makes them fail late.
    ctx.run_beside(["prlimit", f"--pid={supervisor_of(job.pid)}", f"--fsize={4 << 30}"])
    job.gives(f"os.pwrite(f := os.open('out', os.O_WRONLY | os.O_CREAT), b'x', {8 << 30})", 1)
    for place in "home", beta:
        script.fails("migrate", job.pid, place, naming="/out has failed")
    job.gives("os.execv('/bin/true', ['true'])", "EIO")
    job.gives("os.close(f)", "EFBIG")
    script.call("migrate", job.pid, "home")
    script.ends(job.process, 125, err="/out is incomplete", given=b"")


@contextlib.contextmanager
def mapping_without_descriptor(path):
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    with open(path, "r+b") as file:
        address = libc.mmap(None, ctypes.c_size_t(MIB), 3, mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0))
    yield (ctypes.c_char * MIB).from_address(address)
    libc.munmap(ctypes.c_void_p(address), ctypes.c_size_t(MIB))


def case_read_ahead_follows_stores_that_leave_the_ctime_alone(ctx):
    guest = Guest(ctx)
    with tempfile.NamedTemporaryFile(dir="/dev/shm", buffering=0, delete=False) as file:
        file.write(b"a" * MIB)
    ctx.stage.user.give(path := pathlib.Path(file.name))
    let_age(path, 0.05)
    guest.does(f"f = os.open('{path}', 0); [os.read(f, 100) for _ in range(100)]")
    with mapping_without_descriptor(path) as memory:
        memory[10000] = memory[10000].upper()
    guest.gives("os.read(f, 2)", b"Aa")
    path.unlink()
    guest.has_served("read", 50)


def case_read_ahead_follows_an_earlier_mapping_on_overlayfs(ctx):
    layers = [os.path.join(ctx.stage.work, name) for name in ("lower", "upper", "scratch")]
    for directory in layers:
        os.mkdir(directory)
    options = "lowerdir={},upperdir={},workdir={}".format(*layers)
    if subprocess.run(["unshare", "--mount", "mount", "-t", "overlay", "-o", options, "none", "/mnt"]).returncode != 0:
        ctx.skip("no overlay can be mounted here")
    mount = ["unshare", "--mount", "sh", "-c", f'mount -t overlay -o {options} none /mnt && exec "$@"', "sh"]
    guest = Guest(ctx, before=[*mount, *as_user(ctx.user)], preexec_fn=None)
    path = pathlib.Path(f"/proc/{guest.pid}/root/mnt/file")
    path.write_bytes(b"a" * MIB)
    ctx.stage.user.give(path)
    with mapping_without_descriptor(path) as memory:
        memory[10001] = b"b"
        let_age(path, 0.05)
        guest.does("f = os.open('/mnt/file', 0); [os.read(f, 100) for _ in range(100)]")
        memory[10000] = b"c"
        guest.gives("os.read(f, 2)", b"cb")
    guest.has_served("read", 50)


def case_cached_times_follow_a_store_through_an_earlier_mapping(ctx):
    guest, path = Guest(ctx), users_file(ctx, "file", b"a" * MIB)
    with mapping_without_descriptor(path) as memory:
        guest.does("[os.stat('file') for _ in range(100)]")
        memory[0] = b"b"
        guest.gives("os.stat('file').st_mtime_ns", path.stat().st_mtime_ns)
    guest.has_served("newfstatat", 0)


def case_nobody_appends_in_the_middle_of_a_long_append(ctx):
    guest, path = Guest(ctx), users_file(ctx, "log", b"")
    guest.process.stdin.write(b"os.write(os.open('log', os.O_WRONLY | os.O_APPEND), b'x' * (64 << 20))\n")
    guest.process.stdin.flush()
    with open(path, "ab", buffering=0) as log:
        while not select.select([guest.process.stdout], [], [], 0.001)[0]:
            log.write(b"y")
    said = ctx.end(guest.process, b"")
    ctx.expect(said == (0, b"%d\n" % (64 * MIB), b""), f"the guest says {said}")
    ctx.expect(path.read_bytes().strip(b"y") == b"x" * 64 * MIB, "the record is torn")

"""A node's copy of a mapped file must show what the file would (docs/internals/shared-memory.md)."""
import fcntl
import os
import pathlib
import resource
import shutil

from attaching import ask, refused
from context import wait_until
from delegations import Guest, users_file
from file_systems import mounted, shell

MIB = 1 << 20
WHOLE_FILE = bytes([fcntl.F_WRLCK]) + bytes(31)  # A struct flock.
# The mapping is made by libc, because Python's mmap module keeps a descriptor of its own.
RAW_MAPPINGS = """
libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = libc.mremap.restype = ctypes.c_void_p
def mapped(file, size, flags=mmap.MAP_PRIVATE, protection=mmap.PROT_READ):
    return ctypes.c_void_p(libc.mmap(None, ctypes.c_size_t(size), protection, flags, file, ctypes.c_long(0)))
def closed_mapping(path, size, flags=mmap.MAP_PRIVATE, protection=mmap.PROT_READ):
    file = os.open(path, os.O_RDWR if protection & mmap.PROT_WRITE else os.O_RDONLY)
    address = mapped(file, size, flags, protection)
    os.close(file)
    return address
show = ctypes.string_at
"""


class Mapper(Guest):
    def __init__(self, ctx, *node_options, **how):
        super().__init__(ctx, *node_options, **how)
        self.node = ctx.stage.node(node_options).address
        self.does(RAW_MAPPINGS)

    def goes_home(self):
        ask(self.ctx, "migrate", self.pid, "home")

    def leaves(self):
        ask(self.ctx, "migrate", self.pid, self.node)
        self.ctx.expect(self.is_away(), "it has not left")

    def ends(self):
        ended = self.ctx.end(self.process, b"")
        self.ctx.expect(ended == (0, b"", b""), f"it has ended with {ended}")


def expect_twins_apart(ctx, one, other):
    ctx.expect(os.stat(one).st_ino == os.stat(other).st_ino, "the files have different inode numbers")
    for flags in "mmap.MAP_PRIVATE", "mmap.MAP_SHARED":
        guest = Mapper(ctx)
        guest.goes_home()
        guest.does(f"twins = [closed_mapping(path, 3, {flags}) for path in {[str(one), str(other)]}]")
        for move in guest.leaves, guest.goes_home:
            move()
            guest.gives("[show(each, 3) for each in twins]", [one.read_bytes()[:3], other.read_bytes()[:3]])
        guest.ends()


def btrfs(ctx):
    if not shutil.which("mkfs.btrfs", path="/usr/sbin:/sbin") or os.getuid() != 0:
        ctx.skip("it needs root and btrfs-progs")
    shell(ctx, "truncate -s 128M image; /sbin/mkfs.btrfs -q image 2>&1")
    return mounted(ctx, "-o loop image")


def case_a_file_and_its_snapshot_are_mapped_apart(ctx):
    with btrfs(ctx) as place:
        shell(ctx, "cd place; btrfs -q subvolume create now; echo old >now/data; btrfs -q subvolume snapshot now then\n"
                   f"echo new >now/data; chown -R {ctx.user.uid} .")
        files = place / "now/data", place / "then/data"
        expect_twins_apart(ctx, *files)
        guest = Mapper(ctx)
        guest.goes_home()
        guest.does(f"twins = [closed_mapping(path, 3, mmap.MAP_SHARED, 3) for path in {list(map(str, files))}]")
        guest.leaves()
        guest.does("ctypes.memmove(twins[1], b'two', 3)")
        guest.ends()
        got = [file.read_bytes() for file in files]
        ctx.expect(got == [b"new\n", b"two\n"], f"the store has left {got}")


def case_files_of_two_layers_are_mapped_apart(ctx):
    with mounted(ctx, "-t tmpfs none", "one"), mounted(ctx, "-t tmpfs none", "two"):
        shell(ctx, f"echo one >one/one; echo two >two/two; chown -R {ctx.user.uid} one two")
        with mounted(ctx, "-t overlay -o lowerdir=one:two,xino=off overlay") as place:
            expect_twins_apart(ctx, place / "one", place / "two")


def case_a_listing_is_current_after_a_rewind_on_btrfs(ctx):
    with btrfs(ctx) as place:
        ctx.user.give(place)
        guest = Mapper(ctx)
        guest.does("libc.opendir.restype = libc.readdir.restype = ctypes.c_void_p\n"
                   "def count():\n"
                   "    directory = ctypes.c_void_p(libc.opendir(b'place'))\n"
                   "    open('place/new', 'w').close(); libc.rewinddir(directory)\n"
                   "    entries = len(list(iter(lambda: libc.readdir(directory), None)))\n"
                   "    libc.closedir(directory); os.unlink('place/new')\n"
                   "    return entries")
        guest.gives("[count() for _ in range(5)]", [3] * 5)
        guest.ends()


def case_a_locked_mapping_of_a_big_file_has_its_content(ctx):
    users_file(ctx, "big", b"y" * (2 * MIB))
    lock = "libc.mlock(big, 32 << 10)"
    guest = Mapper(ctx, "--lazy-above=1M")
    guest.does("big = closed_mapping('big', 2 << 20)")
    ctx.expect(guest.is_away(), "the mapping has brought it home")
    guest.gives(lock, 0)
    guest.leaves()
    guest.gives("show(big, 2 << 20).count(0), show(closed_mapping('big', 2 << 20), 2 << 20).count(0)", (0, 0))
    guest.ends()


def case_a_mapping_shows_a_change_that_keeps_size_and_time(ctx):
    for flags in "mmap.MAP_SHARED", "mmap.MAP_PRIVATE":
        table = users_file(ctx, "table", b"old" * 100_000)
        before = table.stat()
        guest = Mapper(ctx)
        guest.does(f"table = closed_mapping('table', 3, {flags})")
        ctx.expect(guest.is_away(), f"{flags} has brought it home")
        with open(table, "r+b") as file:
            file.write(b"new")
        os.utime(table, ns=(before.st_atime_ns, before.st_mtime_ns))
        guest.gives("show(table, 3)", b"new")
        guest.ends()


def case_a_private_mapping_grows_with_its_file(ctx):
    for size, mode in (100, 0o644), (8192, 0o755):
        index = users_file(ctx, "index", bytes(size))
        index.chmod(mode)
        guest = Mapper(ctx)
        guest.does(f"index = closed_mapping('index', {size})")
        ctx.expect(guest.is_away(), "the mapping has brought it home")
        with open(index, "ab") as file:
            file.write(b"more")
        guest.gives(f"show(libc.mremap(index, {size}, {size + 4}, 1), {size + 4})[-4:]", b"more")
        guest.ends()


def is_locked(path):
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def case_a_mapping_with_a_lock_does_not_become_remote_memory(ctx):
    data = users_file(ctx, "data", b"x")
    guest = Mapper(ctx)
    guest.goes_home()
    guest.does("file = os.open('data', os.O_RDWR); libc.flock(file, 1)\n"
               "view = mapped(file, 1, mmap.MAP_SHARED, 3); os.close(file)")
    guest.does("go, start = os.pipe()\nif not os.fork(): os.read(go, 1); os._exit(0)")
    said = refused(ctx, "migrate", guest.pid, guest.node)
    ctx.expect(b"has a lock" in said and is_locked(data), f"it says {said}")
    guest.gives("os.write(start, b'g'), os.wait()[1]", (1, 0))
    guest.gives("libc.munmap(view, 1)", 0)
    ctx.expect(not is_locked(data), "the lock has outlived its mapping")
    guest.ends()


def case_a_mapping_keeps_the_lock_of_its_file(ctx):
    data = users_file(ctx, "data", b"x")
    lock, mapping = "libc.flock(file, 1)", "mapped(file, 1, flags)"
    for flags in "mmap.MAP_SHARED", "mmap.MAP_PRIVATE":
        for steps in (lock, mapping), (mapping, lock):
            guest = Mapper(ctx)
            guest.does("[open('data').read() for _ in range(3)]")  # The node answers the next open by itself.
            guest.does(f"flags = {flags}; file = os.open('data', 0); {'; '.join(steps)}; os.close(file)")
            ctx.expect(is_locked(data), f"{flags}, {steps}: the close has ended the lock")
            said = refused(ctx, "migrate", guest.pid, guest.node)
            ctx.expect(b"has a lock" in said and is_locked(data), f"{flags}, {steps}: {said}")
            guest.ends()


def case_a_writable_mapping_keeps_the_ofd_lock_of_its_file(ctx):
    data = users_file(ctx, "data", b"x" * MIB)
    guest = Mapper(ctx)
    guest.goes_home()
    guest.does("file = os.open('data', os.O_RDWR); mapped(file, 1 << 20, mmap.MAP_SHARED, 3)\n"
               f"libc.fcntl(file, {fcntl.F_OFD_SETLK}, {WHOLE_FILE}); os.close(file)")
    refused(ctx, "migrate", guest.pid, guest.node)
    with open(data, "rb") as file:
        ctx.expect(fcntl.fcntl(file, fcntl.F_OFD_GETLK, WHOLE_FILE)[0] == fcntl.F_WRLCK, "the lock has ended")
    guest.ends()


def case_too_many_mapped_files_refuse_only_that_move(ctx):
    for number in range(60):
        users_file(ctx, f"shard{number}", b"x")
    guest = Mapper(ctx, options=["--limit", "files=40"])
    guest.does("def start_child():\n"
               "    child = os.fork()\n"
               "    if child: return child\n"
               "    libc.vmsplice(-1, 0, 0, 0)\n"  # Only home makes this call.
               "    shards = [closed_mapping(f'shard{number}', 1) for number in range(60)]\n"
               "    open('child', 'w').write(str(os.getpid())); os.mkdir('mapped')\n"
               "    os._exit(len(open('stop').read()))")
    os.mkfifo(stop := pathlib.Path(ctx.stage.work, "stop"), 0o644)
    guest.does("child = start_child()")
    wait_until(ctx, pathlib.Path(ctx.stage.work, "mapped").exists, "the child has not mapped its files")
    child = int(pathlib.Path(ctx.stage.work, "child").read_text())
    said = refused(ctx, "migrate", child, guest.node)
    ctx.expect(b"more than 40 mapped files" in said and guest.is_away(), f"the move has said {said}")
    stop.write_bytes(b"")
    guest.gives("os.waitpid(child, 0)[1]", 0)
    guest.ends()


def case_kept_pages_do_not_count_against_the_data_limit(ctx):
    guest = Mapper(ctx)
    guest.goes_home()
    guest.does(f"import resource; resource.setrlimit({resource.RLIMIT_DATA}, (150 << 20, 150 << 20))\n"
               "data = os.urandom(100 << 20); open('input', 'w').truncate(80 << 20)\n"
               "if os.fork(): os._exit(os.wait()[1])")
    guest.process.stdin.write(b"os.getpid()\n")
    guest.process.stdin.flush()
    guest.pid = int(guest.process.stdout.readline())
    guest.leaves()
    guest.does("del data")
    guest.gives("len(mmap.mmap(os.open('input', 0), 0, access=mmap.ACCESS_COPY))", 80 * MIB)
    guest.ends()


def case_a_deleted_file_keeps_its_content_when_pages_are_dropped(ctx):
    users_file(ctx, "data", b"y" * 8192)
    guest = Mapper(ctx)
    guest.goes_home()
    guest.does("data = closed_mapping('data', 8192); os.unlink('data')")
    for move in guest.leaves, guest.goes_home, guest.leaves:
        move()
        guest.gives("libc.madvise(data, 8192, mmap.MADV_DONTNEED), show(data, 8192).count(b'y')", (0, 8192))
    guest.ends()


def case_a_mapping_follows_a_deleted_file_that_is_still_open(ctx):
    guest = Mapper(ctx)
    guest.goes_home()
    guest.does("file = os.open('data', os.O_RDWR | os.O_CREAT); os.unlink('data'); os.write(file, bytes(8192))\n"
               "data = mapped(file, 8192)")
    guest.leaves()
    guest.gives("os.pwrite(file, b'ab', 8191), show(libc.mremap(data, 8192, 8193, 1), 8193)[-2:]", (2, b"ab"))
    guest.ends()


def case_too_many_threads_refuse_only_that_move(ctx):
    guest = Mapper(ctx, options=["--limit", "deputies=4"])
    guest.does("libc.vmsplice(-1, 0, 0, 0)\n"  # Only home makes this call.
               "import threading; done = threading.Event()\n"
               "for _ in range(5): threading.Thread(target=done.wait).start()")
    said = refused(ctx, "migrate", guest.pid, guest.node)
    ctx.expect(b"more than 4 threads" in said, f"the move has said {said}")
    guest.does("done.set()")
    guest.ends()

"""What inotify and fanotify report about the files that a process has mapped, while it is away and when it moves."""
import contextlib
import ctypes
import fcntl
import json
import os
import struct

from attaching import ask, attach, end_of_attach, place_of, refused
from context import read_line, wait_until

PYTHON = "/usr/bin/python3"

# It marks one file of its own, which it has mapped. Only root may ask for permission events.
LISTENER = """
import ctypes, mmap, os, select, sys
libc = ctypes.CDLL(None)
if len(sys.argv) == 1:
    with open("marked", "wb") as file:
        file.write(bytes(4096))
    file = os.open("marked", os.O_RDONLY)
    memory = mmap.mmap(file, 0, access=mmap.ACCESS_COPY)
    CLASS_CONTENT, REPORT_FID, OPEN, OPEN_PERM = 0x4, 0x200, 0x20, 0x10000
    flags, mask = (CLASS_CONTENT, OPEN_PERM) if os.getuid() == 0 else (REPORT_FID, OPEN)
    group = libc.fanotify_init(flags, os.O_RDONLY)
    if group < 0 or libc.fanotify_mark(group, 1, ctypes.c_uint64(mask), -100, b"marked") < 0:
        sys.exit("no fanotify")
    print("listens", flush=True)
    input()
    os.execv(sys.executable, [sys.executable, "-c", sys.orig_argv[2], str(group)])
print("events:", len(select.select([int(sys.argv[1])], [], [], 0)[0]))
"""

# It runs each line that it reads and answers with an empty one. Python's mmap module would keep a second descriptor.
MAPPER = """
import ctypes, fcntl, os, sys
from mmap import MAP_PRIVATE, MAP_SHARED, PROT_READ, PROT_WRITE
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
files, memory = {}, {}
def open_file(name):
    files[name] = os.open("watched/" + name, os.O_RDWR if "writable" in name else os.O_RDONLY)
def map_file(name):
    size = os.fstat(files[name]).st_size
    protection = PROT_READ | (PROT_WRITE if "writable" in name else 0)
    sharing = MAP_SHARED if "shared" in name else MAP_PRIVATE
    memory[name] = (ctypes.c_ubyte * size).from_address(libc.mmap(None, size, protection, sharing, files[name], 0))
def use_all():
    for name, content in memory.items():
        assert content[-1] == 7, name
        if "writable" in name:
            content[0] += 1
def drop(name):
    libc.munmap(memory[name], len(memory.pop(name)))
    os.close(files.pop(name))
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""

# A node fetches the big one piece by piece.
SIZES = {"private": 5000, "private_writable": 600_000, "private_big": 130 << 20,
         "shared": 8192, "shared_writable": 5000}
EVENTS = {0x1: "ACCESS", 0x2: "MODIFY", 0x4: "ATTRIB", 0x8: "CLOSE_WRITE", 0x10: "CLOSE_NOWRITE", 0x20: "OPEN"}


def places(ctx):
    with open(os.path.join(ctx.stage.work, "stats")) as f:
        return [(p["where"], p["reason"]) for p in json.load(f)["processes"]]


def start_away(ctx, *command):
    return ctx.start([ctx.stage.omxsup, "run", "--on=" + ctx.stage.node().address, "--stats=stats", "--", *command])


def case_fanotify_listener_comes_home_and_stays(ctx):
    """So does the program that inherits its descriptor. The refused move has not opened the marked file."""
    process = start_away(ctx, PYTHON, "-c", LISTENER)
    if read_line(process.stdout.fileno(), ctx.stage.timeout_s) != b"listens\n":
        _, _, err = ctx.end(process, b"")
        if err == b"no fanotify\n":
            ctx.skip("this user cannot use fanotify here")
        return ctx.expect(False, f"the listener failed: {err!r}")
    why = refused(ctx, "migrate", process.pid, ctx.stage.node().address)
    ctx.expect(b"it uses fanotify" in why, f"migrate said {why!r}")
    got = ctx.end(process, b"\n")
    ctx.expect(got == (0, b"events: 0\n", b""), f"the listener ended with {got}")
    where = places(ctx)
    ctx.expect([place for place, _ in where] == ["came home", "home"], f"it ran here: {where}")
    ctx.expect(where[-1][1] == "it uses fanotify", f"the new program stayed for another reason: {where}")


def make_files(ctx):
    directory = os.path.join(ctx.stage.work, "watched")
    os.mkdir(directory)
    for name, size in SIZES.items():
        with open(os.path.join(directory, name), "wb") as file:
            file.seek(size - 1)
            file.write(b"\7")
        ctx.stage.user.give(file.name)
    return directory


@contextlib.contextmanager
def watching(ctx, directory):
    """Yields a function that returns the events since its last call."""
    if tuple(map(int, os.uname().release.split(".")[:2])) < (6, 10):
        ctx.skip("O_PATH raises events before Linux 6.10")
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "rb", buffering=0) as queue:
        watch = libc.inotify_add_watch(queue.fileno(), directory.encode(), sum(EVENTS))
        ctx.expect(watch >= 0, "the directory cannot be watched")

        def events():
            data, seen = queue.read(1 << 20), set()
            while data:
                _, mask, _, length = struct.unpack_from("iIII", data)
                seen.add((data[16:16 + length].rstrip(b"\0").decode(), EVENTS.get(mask, mask)))
                data = data[16 + length:]
            return seen

        yield events


def tell(ctx, process, line):
    os.write(process.stdin.fileno(), line.encode() + b"\n")
    if read_line(process.stdout.fileno(), ctx.stage.timeout_s) != b"\n":
        raise RuntimeError(f"{line}: {ctx.end(process, b'')}")


def expect_end(ctx, process):
    got = ctx.end(process, b"")
    ctx.expect(got == (0, b"", b""), f"the process ended with {got}")


def move_unseen(ctx, process, events, route):
    for place in route:
        ask(ctx, "migrate", process.pid, place)
        tell(ctx, process, "use_all()")
        seen = events()
        ctx.expect(not seen, f"the move to {place} raised {seen}")


def expect_real_close(ctx, process, events):
    for name in "private_writable", "shared_writable":
        tell(ctx, process, f"drop({name!r})")
        wait_until(ctx, lambda closed=(name, "CLOSE_WRITE"): closed in events(), f"{name} is not closed")


def case_files_mapped_away_raise_no_events(ctx):
    """Not even while somebody else has one of them open."""
    directory = make_files(ctx)
    process = start_away(ctx, PYTHON, "-c", MAPPER)
    tell(ctx, process, f"for name in {list(SIZES)}: open_file(name)")
    with open(os.path.join(directory, "private_writable"), "rb"), watching(ctx, directory) as events:
        tell(ctx, process, "for name in files: map_file(name)")
        tell(ctx, process, "use_all()")
        seen = events()
        ctx.expect(not seen, f"mapping raised {seen}")
        ctx.expect(place_of(ctx, process.pid) == "testnode", "the process has not stayed away")
        move_unseen(ctx, process, events, ["home", ctx.stage.node().address] * 2)
        expect_real_close(ctx, process, events)
    with open(os.path.join(directory, "shared_writable"), "rb") as reader:
        ctx.expect(reader.read(1) == b"\5", "stores to the shared mapping are lost")
    expect_end(ctx, process)


def case_files_mapped_at_home_raise_no_events(ctx):
    """Their access times and status flags stay as they are, too."""
    directory = make_files(ctx)
    process = ctx.start([PYTHON, "-c", MAPPER])
    tell(ctx, process, f"for name in {list(SIZES)}: open_file(name); map_file(name)")
    private = [os.path.join(directory, name) for name in SIZES if "private" in name]
    for path in private:
        os.utime(path, (1000, 1000))
    with watching(ctx, directory) as events:
        attached = attach(ctx, process.pid)
        line = read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(b"is away" in line, f"attach said {line!r}")
        move_unseen(ctx, process, events, ["home", ctx.stage.node().address, "home"])
        tell(ctx, process, "drop('shared')")
        expect_real_close(ctx, process, events)
        # Without shared mappings it goes straight from one node to the other.
        move_unseen(ctx, process, events, [ctx.stage.node().address, ctx.stage.node(name="other").address, "home"])
    tell(ctx, process, "assert not any(fcntl.fcntl(file, fcntl.F_GETFL) & os.O_NOATIME for file in files.values())")
    ctx.expect(all(os.stat(path).st_atime == 1000 for path in private), "an access time has changed")
    expect_end(ctx, process)
    end_of_attach(ctx, attached)


def case_a_move_maps_no_file_through_a_later_descriptor(ctx):
    """The mapping would keep that open file alive, and closing it would not release its lock."""
    directory = make_files(ctx)
    process = start_away(ctx, PYTHON, "-c", MAPPER)
    tell(ctx, process, f"for name in {list(SIZES)}: open_file(name); map_file(name)")
    tell(ctx, process, "for name in files: os.close(files[name]); open_file(name)")
    for place in "home", ctx.stage.node().address, "home":
        ask(ctx, "migrate", process.pid, place)
        tell(ctx, process, "use_all()")
    tell(ctx, process, "for file in files.values(): fcntl.flock(file, fcntl.LOCK_EX); os.close(file)")
    for name in SIZES:
        with open(os.path.join(directory, name), "rb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                ctx.expect(False, f"{name} is still locked")
    expect_end(ctx, process)

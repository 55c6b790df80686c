"""A second user of a shared file or segment never runs while a node has a copy of it."""
import collections
import contextlib
import fcntl
import mmap
import os
import pathlib
import random
import socket
import tempfile

from context import guest_of, read_line
from delegations import MIB, Guest, users_file
from harness.member import Member
from policy_rules import SOURCE, Evaluator, ask

MAP = "f = open({!r}, 'r+b'); m = mmap.mmap(f.fileno(), 0)"
ADD = "m.__setitem__(5000, m[5000] + 1)"


@contextlib.contextmanager
def in_memory(ctx, content):
    """The path of a file on tmpfs that nobody has open."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        (path := pathlib.Path(directory, "file")).write_bytes(content)
        ctx.stage.user.give(directory), ctx.stage.user.give(path)
        yield str(path)


def end(*jobs):
    for job in jobs:
        said = job.process.communicate(timeout=job.ctx.stage.timeout_s)
        job.ctx.expect((job.process.returncode, *said) == (0, b"", b""), f"{job.process.returncode}, {said}")


def case_a_second_mapper_waits_for_the_first(ctx):
    with in_memory(ctx, b"") as small:
        for path, size in (small, 8192), (users_file(ctx, "file", b""), MIB):
            for opens_first in False, True:
                pathlib.Path(path).write_bytes(bytes(size))
                early = open(path, "r+b") if opens_first else None
                first = Guest(ctx)
                first.does(MAP.format(str(path)))
                ctx.expect(first.is_away() != opens_first, f"{path}: away is {first.is_away()}")
                first.gives(ADD, None)
                with early or open(path, "r+b") as ours, mmap.mmap(ours.fileno(), 0) as memory:
                    ctx.expect(not first.is_away(), f"{path}: the open has not waited")
                    second = Evaluator(first.script, "--on", ctx.stage.node(("--lanes=off",)).address)
                    second.gives(f"exec({MAP.format(str(path))!r})", None)
                    for _ in range(10):
                        first.gives(ADD, None), second.gives(ADD, None)
                        memory[5000] += 1
                    ctx.expect(memory[5000] == 31, f"{path}: they have counted to {memory[5000]}")
                end(first, second)


def case_a_guests_own_open_does_not_fail_for_the_lease(ctx):
    guest = Guest(ctx)
    guest.does(MAP.format(str(users_file(ctx, "file", bytes(8192)))) + "; m[0] = 65")
    ctx.expect(guest.is_away(), "it has come home for its mapping")
    guest.gives("os.read(os.open('file', os.O_NONBLOCK), 1)", b"A")
    end(guest)


def case_a_descriptor_takes_the_shared_file_along(ctx):
    """A lease cannot hold up a process that has the guest's own open file."""
    nameless = "f = open(os.memfd_create('m', 0), 'r+b'); f.truncate(8192); m = mmap.mmap(f.fileno(), 0); m[0] = 1"
    # It takes turns with its parent, and nothing but the memory tells it so.
    child = ("import mmap; m = mmap.mmap(3, 0); m[1] = 1\nwhile m[0] != 2: pass\nm[1] = 2")
    guest = Guest(ctx)
    guest.does(nameless)
    ctx.expect(guest.is_away(), "it has come home for its mapping")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"\0omxsup-test-{os.getpid()}"), listener.listen()
        guest.does(f"s = socket.socket(socket.AF_UNIX); s.connect({listener.getsockname()!r})\n"
                   "socket.send_fds(s, [b'x'], [f.fileno()])")
        with listener.accept()[0] as connection, open(socket.recv_fds(connection, 1, 1)[1][0], "r+b") as file:
            ctx.expect(not guest.is_away(), "it has sent the descriptor from its node")
            ctx.expect(file.read(1) == b"\1", "its store is missing")
    end(guest)

    guest = Guest(ctx)
    guest.does(nameless + f"\nc = subprocess.Popen([sys.executable, '-c', 'input(); ' + {child!r}], "
               "stdin=subprocess.PIPE, pass_fds=[3])")
    pid = int(ask(ctx, guest.process, "c.pid"))
    ctx.expect(guest.is_away() and guest_of(pid) != pid, "they are not both away")
    guest.script.call("migrate", pid, "home")
    ctx.expect(not guest.is_away(), "the child runs at home while its parent has a copy")
    guest.does("c.stdin.write(b'\\n'); c.stdin.close()\nwhile m[1] != 1: pass\nm[0] = 2")
    guest.gives("c.wait(), m[1]", (0, 2))
    end(guest)


def case_a_mapping_without_descriptor_leaves_with_its_lock(ctx):
    """As a JVM has its performance counters."""
    path, guest = users_file(ctx, "file", bytes(MIB)), Guest(ctx)
    guest.script.call("migrate", guest.pid, "home")
    guest.does("import fcntl; f = os.open('file', os.O_RDWR); fcntl.flock(f, fcntl.LOCK_EX)\n"
               "libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p\n"
               f"m = (ctypes.c_char * {MIB}).from_address(libc.mmap(None, {MIB}, 3, 1, f, 0)); os.close(f)")
    guest.script.call("migrate", guest.pid, ctx.stage.node().address)
    guest.does("m[9] = b'x'")
    ctx.expect(guest.is_away(), "it has not stayed away")
    with open(path, "rb") as file:
        ctx.expect(not guest.is_away() and file.read(10)[9:] == b"x", "the open has not waited for its store")
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            ctx.complaints.append("its lock is gone")
        except BlockingIOError:
            pass
    end(guest)


def case_a_segment_is_used_at_home(ctx):
    guest = Guest(ctx)
    guest.does("libc = ctypes.CDLL(None); libc.shmat.restype = ctypes.c_void_p; n = libc.shmget(0, 4096, 0o600)")
    ctx.expect(guest.is_away(), "it has come home for shmget")
    guest.gives("ctypes.string_at(libc.shmat(n, None, 0), 1), libc.shmctl(n, 0, None)", (b"\0", 0))
    ctx.expect(not guest.is_away(), "its node has a copy of a segment")
    end(guest)


def case_a_read_only_mapping_follows_its_file(ctx):
    read_only = "r = open({!r}, 'rb'); m = mmap.mmap(r.fileno(), 0, prot=mmap.PROT_READ)"
    for size in 8192, MIB:
        guest = Guest(ctx)
        guest.does(read_only.format(str(users_file(ctx, "file", bytes(size)))))
        ctx.expect(guest.is_away(), f"{size}: it has come home for its mapping")
        guest.does("w = os.open('file', os.O_WRONLY)")
        guest.gives("sum(os.pwrite(w, b'x', i) and m[i] != 120 for i in range(200))", 0)
        end(guest)
    # On tmpfs a store to a page that was read first leaves the file's times alone.
    with in_memory(ctx, bytes(MIB)) as path:
        writer = f"import mmap; f = open({path!r}, 'r+b'); m = mmap.mmap(f.fileno(), 0); m[0] += 1"
        for turn in range(3):
            guest = Guest(ctx)
            guest.does(read_only.format(path))
            guest.gives("m[0]", turn)
            ctx.expect(guest.is_away(), "it has come home for a file on tmpfs")
            ctx.expect(ctx.run_beside(["/usr/bin/python3", "-c", writer])[0] == 0, "the writer has failed")
            guest.gives("m[0]", turn + 1)
            end(guest)


def case_a_private_mapping_shows_its_own_jobs_writes(ctx):
    """POSIX leaves that open, but on Linux a page that the process has not changed is the file's."""
    writer, private = "w = os.open('file', os.O_WRONLY)", "m = mmap.mmap(os.open('file', 0), 0, mmap.MAP_PRIVATE)"
    for steps in (writer, private), (private, writer):
        users_file(ctx, "file", bytes(8192))
        guest = Guest(ctx)
        guest.does("; ".join(steps) + "; m[5000] = 1")
        ctx.expect(guest.is_away(), f"{steps}: it has come home before any change")
        guest.gives("sum(os.pwrite(w, b'x', i) and m[i] != 120 for i in range(200)), m[5000]", (0, 1))
        end(guest)


def read_all_errors(jobs):
    for job in jobs:
        job.kill()
    return [job.communicate()[1][-200:] for job in jobs]


def write_database(ctx, here, nodes, kind, chance):
    """Returns the number of moves that were tried, and of those that have succeeded by place."""
    program = ["/usr/bin/python3", ctx.stage.reachable(SOURCE / "tests/programs/database_writer.py"), kind]
    for old in pathlib.Path(ctx.stage.work).iterdir():
        old.unlink()
    starts = [here.words("run", "--on", node.node.address, "--") for node in nodes]
    chance.shuffle(others := [[], starts[1], here.words("run", "--"), here.words("run", "--")])
    writers, movable = [], []
    for start in starts[0], *others:
        writers.append(ctx.start([*start, *program, "write"]))
        if not (pid := read_line(writers[-1].stdout.fileno(), ctx.stage.timeout_s)):
            raise RuntimeError(f"{kind}: no commit: {read_all_errors(writers)}")
        movable += [int(pid)] if start else []
    moves, places = collections.Counter(), ["home"] + [node.node.address for node in nodes]
    while min(moves[place] for place in places) < 2 and moves["tries"] < 200:
        place = chance.choice(places)
        moves[place] += here.call("migrate", chance.choice(movable), place)[0] == 0
        moves["tries"] += 1
    ctx.expect(moves["tries"] < 200, f"{kind}: the writers do not move: {moves}")
    pathlib.Path(ctx.stage.work, "stop").touch()
    ends = [(*writer.communicate(timeout=ctx.stage.timeout_s), writer.returncode) for writer in writers]
    ctx.expect(all(each[1:] == (b"", 0) for each in ends), f"{kind}: the writers end with {ends}")
    commits, count = sum(int(each[0] or 0) for each in ends), ctx.run_beside([*program, "count"])
    ctx.expect(count == (0, b"%d\n" % commits, b""), f"{kind}: {commits} commits, but the database says {count}")
    return moves


def case_databases_with_writers_on_three_machines_lose_nothing(ctx, runs=1):
    here = Member(ctx.stage, "here").found()
    nodes = [Member(ctx.stage, name).join(here) for name in ("alpha", "beta")]
    chance = random.Random(ctx.stage.seed)
    for kind in "sqlite", "lmdb":
        moves = sum((write_database(ctx, here, nodes, kind, chance) for _ in range(runs)), collections.Counter())
        print(kind, dict(moves))


def case_databases_lose_nothing_in_fifty_runs(ctx):
    case_databases_with_writers_on_three_machines_lose_nothing(ctx, 50)

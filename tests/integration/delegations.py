"""What a node serves by itself (docs/internals/delegations.md) while other processes at home use the same files."""
import fcntl
import json
import mmap
import os
import pathlib
import pty
import time

from context import guest_of, read_line, wait_until
from hosts import as_user
from interface import Script
from policy_rules import Evaluator, ask

MIB = 1 << 20
ON_SMALL_DISK = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=20m none "$PWD" && cd "$PWD" && exec "$@"',
                 "sh"]
COMES_HOME = "libc.syscall(158, 0x1012, 1)"  # Only home can make this arch_prctl.
LOG = "import os; f = os.open('log', os.O_WRONLY | os.O_CREAT); [os.write(f, b'line') for _ in range(4000)]"
IN_THREADS = ("import os, threading; f = os.open('table', 0); g = os.open('log', os.O_WRONLY | os.O_CREAT)\n"
              "def copy():\n for _ in range(1000): os.write(g, os.read(f, 100))\n"
              "for _ in range(4): threading.Thread(target=copy).start()")


def users_file(ctx, name, content):
    """Its modification time is old."""
    path = pathlib.Path(ctx.stage.work, name)
    path.write_bytes(content)
    os.utime(path, (0, time.time() - 100))
    ctx.stage.user.give(path)
    return path


def let_age(path, seconds):
    """Nothing but time makes a ctime old."""
    time.sleep(max(0, path.stat().st_ctime + seconds - time.time()))


def write_back(paths):
    for path in paths:
        with open(path, "rb") as file:
            os.fsync(file.fileno())


def stats_of(ctx, words, *node_options):
    native = ctx.run(words)
    got = ctx.run([ctx.stage.omxsup, "run", "--on", ctx.stage.node(node_options).address, "--stats=stats", *words])
    ctx.expect(got == native and got[0] == 0, f"{words} gives {got}, natively {native}")
    return json.loads(pathlib.Path(ctx.stage.work, "stats").read_text())


class Guest(Evaluator):
    def __init__(self, ctx, *node_options, options=(), **how):
        self.script = Script(ctx)
        super().__init__(self.script, "--on", ctx.stage.node(node_options).address, "--stats=stats", *options, **how)

    def does(self, statements):
        self.gives(f"exec({statements!r})", None)

    def is_away(self):
        return guest_of(self.pid) != self.pid

    def has_served(self, call, at_least):
        """Ends it."""
        self.ctx.expect(self.ctx.end(self.process, b"") == (0, b"", b""), "the guest has not ended well")
        calls = json.loads(pathlib.Path(self.ctx.stage.work, "stats").read_text())["calls"]
        self.ctx.expect(calls[call]["served_on_node"] >= at_least, f"{call}: {calls[call]}")


def case_each_delegation_saves_round_trips_and_has_a_switch(ctx):
    users_file(ctx, "table", b"123456789\n" * 400000)
    os.mkdir(os.path.join(ctx.stage.work, "tree"))
    for number in range(400):
        last = users_file(ctx, f"tree/{number}", b"x")
    let_age(last, 0.05)
    jobs = [("write-behind", ["python3", "-Sc", LOG]),
            ("write-behind", ["sh", "-c", "dd if=table bs=10 count=3000 status=none"]),
            ("read-ahead", ["sh", "-c", "dd bs=1000 status=none if=table >copy; cksum copy"]),
            ("read-ahead", ["python3", "-Sc", IN_THREADS]),
            ("local-pipes", ["sh", "-c", "cat table | dd bs=1000 status=none >copy; cksum copy"]),
            ("user-files", ["sh", "-c", "for i in $(seq 9); do for f in tree/*; do test -s $f; done; done"])]
    for name, words in jobs:
        used, unused = (stats_of(ctx, words, *options)["round_trips"] for options in ((), (f"--without={name}",)))
        ctx.expect(3 * used < unused, f"{words}: {used} round trips, and {unused} without {name}")


def case_a_guest_that_watches_a_file_sees_each_of_its_calls(ctx):
    code = ("import ctypes, os; libc = ctypes.CDLL(None); f = os.open('f', os.O_RDWR | os.O_CREAT)\n"
            "libc.inotify_add_watch(events := libc.inotify_init(), b'f', 3)\n"
            "for _ in range(200): os.pwrite(f, b'x', 0), os.pread(f, 1, 0)\n"
            "print(len(os.read(events, 10000)) // 16)")
    said = ctx.run(ctx.stage.words("remote", ["python3", "-c", code]))
    ctx.expect(said == (0, b"400\n", b""), f"it prints {said}")


def case_a_file_that_the_node_has_written_is_read_back_once(ctx):
    script = "perl -e 'open F, q(>), q(new); print F q(line) for 1..1<<19'; cksum new; rm new"
    reads = stats_of(ctx, ["sh", "-c", script])["calls"]["read"]
    ctx.expect(2 * MIB <= reads["bytes_to_node"] < 3 * MIB, f"for a file of 2 MiB: {reads}")


def case_a_reader_sees_what_others_do_to_its_file(ctx):
    def overwrite(path):
        with open(path, "r+b") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
            file.write(b"b" * MIB)

    def store(path):
        with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
            memory[10000:10002] = b"cc"

    guest = Guest(ctx)
    for change, wanted in ((overwrite, b"bb"), (store, b"cc"), (lambda path: os.truncate(path, 10001), b"a"),
                           (lambda path: users_file(ctx, "other", b"d" * MIB).rename(path), b"aa")):
        for age_s in 0, 0.05:
            let_age(path := users_file(ctx, "file", b"a" * MIB), age_s)
            guest.does("f = os.open('file', 0); [os.read(f, 100) for _ in range(100)]")
            change(path)
            guest.gives("os.read(f, 2), os.close(f)", (wanted, None))
    let_age(path, 0.05)
    guest.gives("exec('f = os.open(\"file\", 0); os.pread(f, 1, 0); print(os.pread(f, 1, 0), flush=True)\\n"
                "while os.pread(f, 1, 0) == b\"d\": pass')", b"d")
    overwrite(path)
    ctx.expect(read_line(guest.process.stdout.fileno(), ctx.stage.timeout_s) == b"None\n", "a polling guest is stuck")
    guest.has_served("read", 400)


def case_writes_are_in_order_with_locks_truncation_and_moves(ctx):
    guest, path = Guest(ctx), users_file(ctx, "file", b"")
    guest.does("import fcntl; f = os.open('file', os.O_WRONLY | os.O_APPEND); fcntl.lockf(f, fcntl.LOCK_EX)\n"
               "def log(n): [os.write(f, b'%07d\\n' % i) for i in range(n)]")
    guest.process.stdin.write(b"log(1000) or fcntl.lockf(f, fcntl.LOCK_UN)\n")
    guest.process.stdin.flush()
    with open(path, "r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        ctx.expect(len(file.read()) == 8000, "the lock was free before the writes had arrived")
        read_line(guest.process.stdout.fileno(), ctx.stage.timeout_s)
        guest.gives("fcntl.lockf(f, fcntl.LOCK_EX | fcntl.LOCK_NB)", "EAGAIN")
        file.truncate(0)
    path = path.rename(path.with_name("rotated"))
    guest.process.stdin.write(b"log(40000)\n")
    guest.process.stdin.flush()
    wait_until(ctx, lambda: path.stat().st_size > 0, "nothing is written")
    for place in ["home", ctx.stage.node().address] * 2:
        guest.script.call("migrate", guest.pid, place)
    read_line(guest.process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(path.read_bytes() == b"".join(b"%07d\n" % i for i in range(40000)), "the file has other content")
    guest.has_served("write", 900)


def case_a_process_at_home_shares_the_guests_offset(ctx):
    let_age(path := users_file(ctx, "file", b"".join(b"%04d" % i for i in range(9999))), 0.05)
    with open(path, "rb", buffering=0) as file:
        guest = Guest(ctx, pass_fds=[file.fileno()])
        for turn in range(0, 505, 101):
            guest.gives(f"[os.read({file.fileno()}, 4) for _ in range(100)][-1]", b"%04d" % (turn + 99))
            ctx.expect(file.read(4) == b"%04d" % (turn + 100), "home's offset is not the guest's")
    guest.has_served("read", 0)


def fail_a_write_late(ctx, last, under=(), mode="remote"):
    """The guest runs the statement `last` after that write. Returns the job's status and stderr."""
    if os.getuid() != 0:
        ctx.skip("only root can mount a small file system")
    # It reports by closing its output, because after a write home would look at the free space again.
    program = ("import ctypes, os; libc = ctypes.CDLL(None); f = os.open('out', os.O_WRONLY | os.O_CREAT)\n"
               "os.close(1); os.read(0, 1); os.write(f, bytes(9000)); os.statvfs('/')\n")
    words = ctx.stage.words(mode, [*under, "python3", "-Sc", program + last])
    job = ctx.start([*ON_SMALL_DISK, *as_user(ctx.user), *words], preexec_fn=None)
    read_line(job.stdout.fileno(), ctx.stage.timeout_s)
    pathlib.Path(f"/proc/{job.pid}/cwd/hog").write_bytes(bytes(20 * MIB))
    status, _, err = ctx.end(job, b"\n")
    ctx.expect(b"/out is incomplete" in err, f"{last}: the supervisor is silent: {err}")
    return status, err


def case_a_job_with_a_write_that_has_failed_late_does_not_succeed(ctx):
    for last in "", "libc.close(f)", "libc.close(f); os.execvp('true', ['true'])", f"libc.close(f); {COMES_HOME}":
        status, err = fail_a_write_late(ctx, last)
        ctx.expect(status == 125, f"{last}: {status} {err}")
    status, err = fail_a_write_late(ctx, "libc.close(f); os.execvp('strace', ['strace', '-o/dev/null', 'true'])")
    ctx.expect(status != 0 and b"strace is not run" in err, f"with a program that is not traced: {status} {err}")
    # The shell has closed its output too, and ignores the writer's status.
    script = 'exec 3<&0; "$@" <&3 & exec >&-; wait $!; echo "writer: $?" >&2'
    stays_away = ["sh", "-c", script, "sh"]
    is_at_home = ["python3", "-c", "import ctypes, os, sys; libc = ctypes.CDLL(None)\n"
                  "if not os.fork(): os.execvp(sys.argv[1], sys.argv[1:])\n"
                  f"{COMES_HOME}; os.close(1); print('writer:', os.wait()[1] >> 8, file=sys.stderr)"]
    for mode, under in ("remote", stays_away), ("remote", is_at_home), ("spread", stays_away):
        for last, wanted in ("libc.close(f)", b"writer: 125"), ("os.close(f)", b"writer: 1\n"):
            status, err = fail_a_write_late(ctx, last, under, mode)
            ctx.expect(status == 125 and wanted in err, f"{mode}, {under[0]}, {last}: {status} {err}")


def case_a_write_that_fails_late_is_reported(ctx):
    for last in "os.write(f, b'x')", "os.fsync(f)", "os.close(f)":
        status, err = fail_a_write_late(ctx, last)
        ctx.expect(status == 1 and b"[Errno 28]" in err, f"{last}: {status} {err}")
    fills = ["sh", "-c", "yes | dd of=out bs=4k iflag=fullblock 2>&1 | grep -v copied"]
    native, away = (ctx.end(ctx.start([*ON_SMALL_DISK, *as_user(ctx.user), *ctx.stage.words(mode, fills)],
                                      preexec_fn=None))
                    for mode in ("native", "remote"))
    ctx.expect(away == native, f"a disk that the guest fills alone gives {away}, not {native}")


def case_a_pipe_whose_reader_exits_gives_epipe(ctx):
    reader, writer = os.pipe()
    guest = Guest(ctx, pass_fds=[writer])
    guest.does(f"[os.write({writer}, b'x') for _ in range(100)]")
    ctx.expect(os.read(reader, 999) == b"x" * 100, "a later write has overtaken these")
    os.close(reader)
    guest.gives(f"os.write({writer}, b'x')", "EPIPE")
    guest.has_served("write", 50)


def case_output_to_a_slow_terminal_is_whole_and_in_order(ctx):
    program = "import os; [os.write(1 + i // 20 % 2, b'%099d ' % i) for i in range(1000)]"
    master, terminal = pty.openpty()
    os.fchown(terminal, ctx.user.uid, -1)
    words = ctx.stage.words("remote", ["python3", "-Sc", program], ["--stats=stats"])
    job = ctx.start(["setsid", "--ctty", "--wait", "sh", "-c", '"$@"; echo end', "sh", *words],
                    stdin=terminal, stdout=terminal, stderr=terminal)
    line = read_line(master, 3 * ctx.stage.timeout_s)  # It reads one byte at a time.
    ctx.expect(line.split() == [b"%099d" % i for i in range(1000)] + [b"end"], f"it ends with {line[-700:]}")
    ctx.expect(ctx.end(job)[0] == 0, "the job has not ended well")
    writes = json.loads(pathlib.Path(ctx.stage.work, "stats").read_text())["calls"]["write"]
    ctx.expect(writes["served_on_node"] > 0, writes)


def case_cached_attributes_and_opens_follow_changes_at_home(ctx):
    os.mkdir(tree := os.path.join(ctx.stage.work, "tree"))
    paths = [users_file(ctx, f"tree/{number}", b"old") for number in range(40)]
    guest = Guest(ctx)
    guest.does("d = os.open('tree', 0)\ndef facts(n): s = os.stat(str(n), dir_fd=d); return s.st_size, s.st_nlink\n"
               "def text(n):\n with open(f'tree/{n}') as f: return f.read()")
    let_age(paths[-1], 2)
    guest.does("[(facts(n), text(n + 20)) for _ in range(20) for n in range(20)]")
    paths[0].write_text("longer")
    os.link(paths[1], os.path.join(ctx.stage.work, "link"))
    paths[2].unlink()
    guest.gives("facts(0), facts(1)", ((6, 1), (3, 2)))
    guest.gives("facts(2)", "ENOENT")
    guest.gives("os.write(f := os.open('tree/3', os.O_WRONLY), b'mine'), facts(3)", (4, (4, 1)))
    paths[20].write_text("new")
    users_file(ctx, "other", b"other").rename(paths[21])
    with open(paths[22], "r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        for word in "one", "two":
            memory[:] = word.encode()
            guest.gives("text(20), text(21), text(22)", ("new", "other", word))
    paths[23].chmod(0)
    guest.gives("text(23)", "EACCES" if ctx.user.uid else "old")
    os.rename(tree, tree + ".old")
    os.mkdir(tree)
    guest.gives("os.path.exists('tree/4'), facts(4)", (False, (3, 1)))
    guest.has_served("openat", 200)


def case_large_mappings_and_link_queries_stay_away(ctx):
    pool = ("import multiprocessing as m; from multiprocessing.shared_memory import SharedMemory as S\n"
            "def work(i): s = S(own.name); s.buf[i << 20] = i; s.close()\n"
            "own = S(create=True, size=4 << 20)\nwith m.Pool(2) as pool: pool.map(work, range(4))\n"
            "print([own.buf[i << 20] for i in range(4)]); own.close(); own.unlink()")
    link = "echo 'char a[1 << 20] = {1}; int main() { return a[1]; }' | cc -fuse-ld=gold -xc - && ./a.out"
    mapper = [ctx.guest("large_shared_mappings")]
    for words in (["sh", "-c", '"$0" && rm file', *mapper], [ctx.guest("asks_about_network_links")],
                  ["sh", "-c", link]):
        stats = stats_of(ctx, words)
        ctx.expect(not stats["came_home"], f"{words}: {[each['reason'] for each in stats['processes']]}")
    ctx.expect(stats_of(ctx, ["python3", "-c", pool])["came_home"], "a file that is open twice has stayed away")
    ctx.expect(stats_of(ctx, ["sh", "-c", link], "--without=large-mappings")["came_home"], "the switch has no effect")


def case_large_mappings_move_and_follow_changes_at_home(ctx):
    for mode, options in ("r", ()), ("r", ("--lazy-above=1M",)), ("r+", ()):
        guest, path = Guest(ctx, *options), users_file(ctx, "file", b"a" * 4 * MIB)
        guest.does(f"f = open('file', '{mode}'); m = mmap.mmap(f.fileno(), 0, access=len(f.mode))")
        ctx.expect(guest.is_away(), f"{mode}: it has come home")
        for number, place in enumerate(["home", ctx.stage.node(options).address]):
            if mode == "r+":
                guest.does(f"m[{MIB + number}] = 98")
                ctx.expect(path.read_bytes().count(b"b") == number + 1, "its answer has overtaken its store")
            guest.script.call("migrate", guest.pid, place)
        guest.gives(f"m[{MIB}:{MIB + 3}]", path.read_bytes()[MIB:MIB + 3])
        with open(path, "r+b") as file:
            os.pwrite(file.fileno(), b"c", MIB + 2)
        guest.gives(f"m[{MIB}:{MIB + 3}]", path.read_bytes()[MIB:MIB + 3])
        ctx.expect(ctx.end(guest.process, b"") == (0, b"", b""), "the guest has not ended well")


def case_a_large_mapping_with_many_calls_comes_home(ctx):
    guest = Guest(ctx)
    guest.does("f = open('file', 'w+'); f.truncate(64 << 20); m = mmap.mmap(f.fileno(), 0); m[::4096] = b'x' * 16384")
    # The calls must fill most of its time, however slowly this test asks.
    calls = "[os.utime('.') for _ in range(200)] and m[0]"
    wait_until(ctx, lambda: ask(ctx, guest.process, calls) == "120" and not guest.is_away(), "it stays away", 60)
    ctx.expect(ctx.end(guest.process, b"") == (0, b"", b""), "the guest has not ended well")
    ctx.expect(pathlib.Path(ctx.stage.work, "file").read_bytes().count(b"x") == 16384, "stores are lost")

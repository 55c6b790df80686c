"""The node's file cache keeps the promises of docs/internals/file-cache.md, and saves round trips."""
import os
import pathlib
import random
import re
import subprocess
import threading

from context import guest_of, wait_until
from delegations import Guest, let_age, stats_of, users_file, write_back
from policy_rules import ask


def make_tree(ctx, top, names, size_of):
    """Returns the last file."""
    for directory in sorted({top, *(os.path.dirname(f"{top}/{name}") for name in names)}):
        os.makedirs(path := os.path.join(ctx.stage.work, directory), exist_ok=True)
        ctx.stage.user.give(path)
    return [users_file(ctx, f"{top}/{name}", random.Random(name).randbytes(size_of(name))) for name in names][-1]


def case_a_second_job_fetches_nothing(ctx):
    names = [str(number) for number in range(50)]
    last = make_tree(ctx, "tree", names, lambda name: 100_000)
    write_back(os.path.join(ctx.stage.work, "tree", name) for name in names)
    let_age(last, 0.05)
    first, second = (stats_of(ctx, ["grep", "-rc", "x", "tree"]) for _ in range(2))
    fetched = [stats["calls"]["read"]["bytes_to_node"] for stats in (first, second)]
    is_lasting = subprocess.check_output(["stat", "-fc%T", ctx.stage.work]).strip() not in (b"tmpfs", b"overlayfs")
    ctx.expect(not is_lasting or fetched[1] * 10 < fetched[0], f"the jobs have fetched {fetched} bytes")


def case_a_cached_read_changes_the_access_time_of_that_file_only(ctx):
    names = [str(number) for number in range(30)]
    seen = []
    let_age([make_tree(ctx, top, names, lambda name: 10) for top in ("native", "away")][-1], 1)
    for top, mode in ("native", None), ("away", "remote"):
        words = ["sh", "-c", f"cd {top}; cat $(seq 0 2 29) >/dev/null; find . -type f -atime -1 | sort"]
        seen.append(ctx.run(ctx.stage.words(mode, words) if mode else words))
    ctx.expect(seen[0] == seen[1], f"natively {seen[0]}, away {seen[1]}")


def case_a_directory_is_rewound_at_home_after_the_node_has_listed_it(ctx):
    let_age(make_tree(ctx, "tree", ["a", "b"], lambda name: 1), 0.05)
    guest = Guest(ctx)
    guest.does("import ctypes; libc = ctypes.CDLL(None); room = ctypes.create_string_buffer(4096)\n"
               "def list_twice():\n"
               " f = os.open('tree', os.O_DIRECTORY); libc.getdents64(f, room, 4096)\n"
               " os.lseek(f, 0, os.SEEK_CUR); assert libc.getdents64(f, room, 4096) == 0\n"
               " os.lseek(f, 0, os.SEEK_SET); names = os.listdir(f); os.close(f); return len(names)")
    guest.gives("{list_twice() for _ in range(30)}", {2})
    guest.has_served("getdents64", 10)


def case_closing_a_cached_file_releases_its_locks(ctx):
    let_age(users_file(ctx, "file", b"text"), 0.05)
    guest = Guest(ctx)
    guest.does("import fcntl\ndef touch(): os.close(os.open('file', 0))\nfor _ in range(30): touch()")
    guest.does("f = os.open('file', 0); fcntl.lockf(f, fcntl.LOCK_SH)")
    has_lock = "'lock:' in open(f'/proc/self/fdinfo/{f}').read()"
    guest.gives(has_lock, True)
    guest.gives(f"touch(), {has_lock}", (None, False))
    guest.has_served("openat", 10)


def sleeps_of(guest, statements):
    """A call by notification puts its thread to sleep, and one that the island answers does not."""
    def count():
        status = pathlib.Path(f"/proc/{guest_of(guest.pid)}/status").read_text()
        return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", status, re.M)[1])
    before = count()
    guest.does(statements)
    return count() - before


def case_hot_calls_are_answered_inside_a_threaded_guest(ctx):
    users_file(ctx, "small", b"text")
    let_age(users_file(ctx, "large", bytes(4 << 20)), 0.05)
    guest = Guest(ctx)
    guest.does("import subprocess, threading; threading.Thread(target=threading.Event().wait, daemon=True).start()\n"
               "def cat(): f = os.open('small', 0); assert os.read(f, 9) == b'text'; os.lseek(f, 1, 0); os.close(f)\n"
               "counter = subprocess.Popen(['sh', '-c', 'exec wc -c >count'], stdin=subprocess.PIPE)\n"
               "large, log = os.open('large', 0), os.open('log', os.O_WRONLY | os.O_CREAT)")
    for call in ("os.stat('small')", "cat()", "os.read(large, 50)", "os.write(log, b'line')",
                 "os.write(counter.stdin.fileno(), b'line')"):
        sleeps = sleeps_of(guest, f"for _ in range(20000): {call}")
        ctx.expect(sleeps < 4000, f"20000 times {call} take {sleeps} context switches")
    guest.gives("counter.stdin.close(), counter.wait(), open('count').read(), os.path.getsize('log')",
                (None, 0, "80000\n", 80000))
    guest.has_served("openat", 19000)


def case_journals_end_when_a_child_gives_up_rights(ctx):
    let_age(users_file(ctx, "small", b"text"), 0.05)
    guest = Guest(ctx)
    guest.does("import ctypes, struct; libc = ctypes.CDLL(None)\n"
               "def confine():\n"
               " rules = libc.syscall(444, struct.pack('Q', 4), 8, 0); libc.prctl(38, 1, 0, 0, 0)\n"
               " return libc.syscall(446, rules, 0) != 0\n"
               "def confine_child(): return os.waitpid(os.fork() or os._exit(confine()), 0)[1]")
    looks = "for _ in range(5000): os.stat('small')"
    before = sleeps_of(guest, looks)
    if ask(ctx, guest.process, "confine_child()") != "0":
        ctx.skip("this kernel has no Landlock")
    after = sleeps_of(guest, looks)
    ctx.expect(before < 1000 < after, f"the lookups take {before} context switches, and then {after}")
    guest.has_served("newfstatat", 9000)


def case_a_change_at_home_reaches_a_guest_that_only_calls_its_island(ctx):
    let_age(path := users_file(ctx, "flag", b"old"), 0.05)
    guest = Guest(ctx)
    guest.does("def cat(): f = os.open('flag', 0); text = os.read(f, 9); os.close(f); return text\n"
               "def spin():\n for _ in range(2000): cat()\n os.write(log, b'spins')\n while cat() == b'old': pass\n"
               "log = os.open('log', os.O_WRONLY | os.O_CREAT); [os.write(log, b'.') for _ in range(100)]")

    def change():
        wait_until(ctx, lambda: pathlib.Path(ctx.stage.work, "log").read_text().endswith("spins"), "a write is held")
        users_file(ctx, "next", b"new").rename(path)
    changer = threading.Thread(target=change)
    changer.start()
    guest.gives("spin(), cat()", (None, b"new"))
    changer.join()
    guest.has_served("openat", 1000)


def case_a_turn_of_a_shell_loop_takes_few_round_trips(ctx):
    few, many = (stats_of(ctx, ["bash", "-c", f"for i in $(seq {turns}); do x=$(basename a/$i); done; echo $x"])
                 for turns in (20, 120))
    each = (many["round_trips"] - few["round_trips"]) / 100
    ctx.expect(each < 24, f"a turn takes {each} round trips")
    asked = many["calls"]["access"]["count"] - many["calls"]["access"]["served_on_node"]
    ctx.expect(asked < 60, f"user {ctx.user.uid} has asked home {asked} times whether it may run a program")


def case_a_signal_that_is_known_to_be_pending_comes_when_it_is_unblocked(ctx):
    guest = Guest(ctx)
    guest.does("import signal, time; got = []; signal.signal(10, lambda *_: got.append(1))\n"
               "def block(): signal.pthread_sigmask(signal.SIG_BLOCK, [10])\n"
               "def unblock(): signal.pthread_sigmask(signal.SIG_UNBLOCK, [10]); return len(got)")
    for count in range(1, 100, 2):
        guest.gives("block(), unblock(), block(), os.kill(os.getpid(), 10), len(got), unblock(), block()",
                    (None, count - 1, None, None, count - 1, count, None))
        os.kill(guest.pid, 10)
        guest.gives("len(got), unblock()", (count, count + 1))
    guest.has_served("read", 0)

"""Cases of files that a guest has mapped shared and that somebody outside of its job reads, writes, or maps, too."""
import json
import mmap
import os
import signal

from attaching import ask
from context import FAR_MODES, read_line, wait_until

OPENED_AGAIN = "a file that it maps shared has been opened again"


def fresh_file(ctx):
    path = os.path.join(ctx.stage.work, "shared")
    with open(path, "wb") as f:
        f.write(bytes(4096))
    os.chown(path, ctx.user.uid, -1)
    return path


def maps_shared(ctx, mode, path):
    """A guest that has the file mapped and copies its first byte to its second one, until that is 255."""
    words = ctx.stage.words(mode, [ctx.guest("outsider"), "share", path])
    words.insert(words.index("run") + 1, "--stats=stats")
    process = ctx.start(words)
    says(ctx, process, mode, b"mapped\n")
    return process


def says(ctx, process, mode, wanted):
    line = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(line == wanted, f"{mode}: the guest said {line!r}, not {wanted!r}")


def ended(ctx, process, mode):
    """What --stats says of the guest: where it was, and why."""
    status, out, err = ctx.end(process, b"")
    ctx.expect((status, out, err) == (0, b"", b""), f"{mode}: {status} {out!r} {err!r}")
    with open(os.path.join(ctx.stage.work, "stats")) as f:
        return [(p["where"], p["reason"]) for p in json.load(f)["processes"]]


def answers(ctx, process, mode, store, load):
    """What somebody stores in the first byte the guest copies to the second one, up to the end."""
    for turn in 1, 2, 3, 4, 5, 255:
        store(turn)
        if turn < 255:
            wait_until(ctx, lambda: load() == turn, f"{mode}: no answer in turn {turn}")
    says(ctx, process, mode, b"saw the end\n")


def case_shared_file_read_and_written_by_others(ctx):
    """While the guest makes no call at all. It comes home for that."""
    for mode in FAR_MODES:
        path = fresh_file(ctx)
        process = maps_shared(ctx, mode, path)
        with open(path, "r+b", buffering=0) as file:
            answers(ctx, process, mode, lambda turn: os.pwrite(file.fileno(), bytes([turn]), 0),
                    lambda: os.pread(file.fileno(), 1, 1)[0])
        where = ended(ctx, process, mode)
        ctx.expect(where == [("came home", OPENED_AGAIN)], f"{mode}: {where}")


def case_shared_file_mapped_by_others(ctx):
    """Before the guest maps it, and when it has: then they share it at home."""
    for mode in FAR_MODES:
        for before in True, False:
            path = fresh_file(ctx)
            process = None if before else maps_shared(ctx, mode, path)
            # Of the guest's own user, whose processes its supervisor sees. Stopped: all answers are the guest's.
            other = ctx.start([ctx.guest("outsider"), "share", path])
            says(ctx, other, mode, b"mapped\n")
            os.kill(other.pid, signal.SIGSTOP)
            process = process or maps_shared(ctx, mode, path)
            wait_until(ctx, lambda: "memfd:" not in open(f"/proc/{process.pid}/maps").read(),
                       f"{mode}, {before}: the guest doesn't come home")
            with open(path, "r+b") as file, mmap.mmap(file.fileno(), 4096) as memory:
                answers(ctx, process, mode, lambda turn: memory.__setitem__(0, turn), lambda: memory[1])
            os.kill(other.pid, signal.SIGCONT)
            says(ctx, other, mode, b"saw the end\n")
            ctx.end(other, b"")
            where = ended(ctx, process, mode)
            why = f"process {other.pid} also uses a file that it maps shared" if before else OPENED_AGAIN
            ctx.expect(any(place == "came home" and why in reason for place, reason in where), f"{mode}: {where}")


def case_file_of_root_that_is_changed_under_a_shared_mapping(ctx):
    """The guest has a copy, as of a library. It has mapped it there, or brought it along."""
    code = ("import mmap, os, sys\nmemory = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, prot=mmap.PROT_READ)\n"
            "print(flush=True)\nwhile not memory[0]: pass\nprint(memory[0], flush=True)")
    for moves in (False, True) if os.getuid() == 0 else ():
        path = fresh_file(ctx)
        os.chown(path, 0, -1)
        node = ctx.stage.node()
        process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, "--stats=stats", "--", "/usr/bin/python3", "-c", code, path])
        says(ctx, process, moves, b"\n")
        for place in ("home", node.address) if moves else ():
            ask(ctx, "migrate", process.pid, place)
        with open(path, "r+b") as file:
            file.write(b"\7")
        says(ctx, process, moves, b"7\n")
        where = ended(ctx, process, moves)
        ctx.expect(("came home", "a file that it has mapped has been changed") in where, f"{where}")


def case_shared_memory_is_ahead_of_messages_without_inotify(ctx):
    """Then nothing but the answers themselves brings what has changed, also to who was to move and stays."""
    crowded, guest = [ctx.guest("in_a_container"), "--crowded"], [ctx.guest("memory_before_messages")]
    native, _ = ctx.stage.run("native", guest)
    for mode in "no-room", "onward", "moved":
        for ctx.stage.seed in range(5):
            got, left = ctx.stage.run(mode, guest, under=crowded)
            ctx.expect(got == native and not left, f"{mode}: {got}, natively {native}; {left}")

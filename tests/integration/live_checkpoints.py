"""Checkpoints that cost what has changed, and the small mappings that they include (docs/reference/recovery.md)."""
import contextlib
import os
import pathlib
import signal
import time

from checkpoints import COMPUTES_WHILE_WAITING, MIB, STEPS, Steps, checkpoint_files, refusal
from context import supervisor_of, wait_until
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from harness.rate_limit import rate_limit
from recovering import finish, in_work, native_output


class Marked(Steps):
    """Each step ends by opening one more descriptor, which the test can see and a rollback can undo."""

    def __init__(self, ctx, site, *steps, **more):
        self.steps = steps
        super().__init__(ctx, site, *(f"{step}\nos.dup2(os.open('/dev/null', 0), {100 + number})"
                                      for number, step in enumerate(steps, 1)), **more)

    def run_step(self):
        self.next()
        wait_until(self.ctx, pathlib.Path(f"/proc/{self.pid}/fd/{100 + self.done}").exists, "its step does not end")

    def checkpoint(self):
        return self.site.cluster.json("checkpoint", self.pid)

    def recover(self):
        self.is_now("protected")
        self.site.nodes["lab7"].kill()
        self.site.await_row(self.pid, "the recovery", place="home", recoveries=1)

    def expect_native_end(self, recoveries=1):
        while self.done < len(self.steps):
            self.next()
        out = finish(self.ctx, self.job, recoveries)
        native = native_output(self.ctx, ["/usr/bin/python3", "-uSc", STEPS, *self.steps])
        self.ctx.expect(out == native and out, f"it has printed {out}, but natively {native}")
        for number in range(1, self.done + 1):
            in_work(self.ctx, str(number)).unlink()


TABLES = """import random
a, b, c = tables = [mmap.mmap(-1, 16 << 20, mmap.MAP_PRIVATE) for _ in range(3)]
def fill(seed):
    for number, table in enumerate(tables):
        table[:] = random.Random(seed + number).randbytes(len(table))
"""
SUMS = "print(*map(zlib.crc32, tables))"


def case_increments_hold_each_change_however_it_is_found(ctx):
    for without in "", "write-tracking", "snapshots":
        with mortal_cluster(ctx, lab7=[f"--without={without}"] * bool(without)) as site:
            guest = Marked(ctx, site, TABLES + "fill(1); b.madvise(mmap.MADV_DONTFORK); c.madvise(18)  # WIPEONFORK",
                           "a[5000] ^= 1; a.madvise(mmap.MADV_DONTNEED, 1 << 20, 1 << 20); a[1 << 20]",
                           "os.readv(os.open(sys.executable, 0), [memoryview(a)[9 << 20:][:9999]])",
                           "b.resize(64 << 20); b[-1] = 7", SUMS)
            sizes = [guest.run_step() or guest.checkpoint()["bytes"] for _ in range(4)]
            ctx.expect(sizes[0] > 48 * MIB and max(sizes[1:3]) < 2 * MIB, f"without {without}: {sizes}")
            guest.recover()
            guest.expect_native_end()


ACTION = """import ctypes, signal
def action():
    words = (ctypes.c_long * 4)()
    ctypes.CDLL(None).syscall(13, signal.SIGINT, None, words, 8)
    return list(words)
signal.signal(signal.SIGINT, print); signal.siginterrupt(signal.SIGINT, False); first = action()
"""


def case_a_rollback_restores_a_handler(ctx):
    """Python resets SIGINT at its exit. With so much changed memory, the next checkpoint takes long."""
    for has_later_checkpoint in False, True:
        with mortal_cluster(ctx, lab7=[] if has_later_checkpoint else ["--without=checkpoints"]) as site:
            guest = Marked(ctx, site, ACTION, "ballast = b'x' * (400 << 20)\n"
                           "seen = action(); signal.signal(signal.SIGINT, signal.SIG_DFL)",
                           "print(seen == first, action()[0])", node="lab7" if has_later_checkpoint else None)
            guest.run_step()
            guest.checkpoint() if has_later_checkpoint else site.send(guest.pid, "lab7")
            guest.run_step()
            ctx.expect(site.rows()[guest.pid]["protection"] == "protected", "the new action has exposed it")
            guest.recover()
            guest.expect_native_end()


def case_a_checkpoint_follows_a_new_handler(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Marked(ctx, site, f"{ACTION}\n{COMPUTES_WHILE_WAITING}",
                       "got = []; signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])\n"
                       "signal.signal(signal.SIGINT, lambda *_: got.append(1))",
                       "signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGINT]); print(got)", node=None)

        def taken_at():
            return time.monotonic() - site.rows()[guest.pid]["checkpoint_age_ms"] / 1000
        guest.run_step()
        site.send(guest.pid, "lab7")
        sent_at = time.monotonic()
        await_value(taken_at, lambda at: time.monotonic() - at > 1, "its first checkpoint to be a second old")
        guest.run_step()
        newer = await_value(taken_at, lambda at: at > sent_at, "a newer checkpoint")
        ctx.expect(newer - sent_at < 14, "only the periodic checkpoint has followed")
        os.kill(guest.pid, signal.SIGINT)
        guest.recover()
        guest.next()
        out = finish(ctx, guest.job, 1)
        ctx.expect(out == b"[1]\n", f"the former handler has got the signal: {out}")


@contextlib.contextmanager
def beside_a_snapshot(ctx, site):
    """The guest appends, reads, closes and changes its memory both before a slow checkpoint and during it."""
    work = "fill({}); os.write(log, os.read(source, 100)); os.close(spare.pop())"
    guest = Marked(ctx, site, TABLES + "log = os.open('log', os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)\n"
                   "source, *spare = [os.open(sys.executable, 0) for _ in range(3)]",
                   work.format(1), "kept.append(zlib.crc32(a));" + work.format(5),
                   "print(kept, open('log', 'rb').read(), os.read(source, 9));" + SUMS)
    guest.run_step()
    guest.checkpoint()
    guest.run_step()
    node = site.nodes["lab7"]
    with rate_limit("eth0", "10mbit", node.host):
        guest.command = site.cluster.start(ctx.stage.omxsup, "checkpoint", guest.pid)
        await_value(node.snapshots, bool, "a snapshot")
        guest.run_step()
        ctx.expect(node.snapshots() and guest.command.poll() is None, "the guest has waited for its checkpoint")
        ctx.expect(site.rows()[guest.pid]["protection"] == "protected", "the previous checkpoint does not hold")
        yield guest
    guest.command.communicate(timeout=ctx.stage.timeout_s)


def case_a_guest_runs_on_beside_its_snapshot(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        with beside_a_snapshot(ctx, site) as guest:
            pass
        ctx.expect(guest.command.returncode == 0, "the checkpoint has failed")
        wait_until(ctx, lambda: not site.nodes["lab7"].snapshots(), "the snapshot is left")
        guest.recover()
        guest.expect_native_end()


def case_the_previous_checkpoint_holds_until_a_snapshot_has_come(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        with beside_a_snapshot(ctx, site) as guest:
            guest.recover()
        guest.expect_native_end()


def case_a_killed_snapshot_is_no_checkpoint(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        with beside_a_snapshot(ctx, site) as guest:
            os.kill(*site.nodes["lab7"].snapshots(), signal.SIGKILL)
        ctx.expect(guest.command.returncode != 0, "the checkpoint has succeeded")
        guest.recover()
        guest.expect_native_end()


def case_a_guest_moves_on_while_its_snapshot_is_sent(ctx):
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        with beside_a_snapshot(ctx, site) as guest:
            move = site.cluster.start(ctx.stage.omxsup, "migrate", guest.pid, "lab8")
            wait_until(ctx, lambda: not site.nodes["lab7"].snapshots(), "the snapshot is left")
        move.communicate(timeout=ctx.stage.timeout_s)
        site.await_row(guest.pid, "its move", place="lab8")
        site.send(guest.pid, "lab7")
        guest.checkpoint()
        guest.recover()
        guest.expect_native_end()


SHARED = "import multiprocessing; count = multiprocessing.Semaphore(5); page = mmap.mmap(-1, 8192)"
CHANGES_SHARED = "count.acquire(); page[5000] += 1"


def case_shared_memory_that_no_other_process_has_is_recovered(ctx):
    for node in "lab7", None:
        with mortal_cluster(ctx, lab7=()) as site:
            guest = Marked(ctx, site, f"{SHARED}; {CHANGES_SHARED}", CHANGES_SHARED,
                           f"if not os.fork(): {CHANGES_SHARED}; os._exit(0)\n"
                           "os.wait(); print(count.get_value(), page[5000])", node=node)
            guest.run_step()
            guest.checkpoint() if node else site.send(guest.pid, "lab7")
            guest.run_step()
            guest.recover()
            guest.expect_native_end()


def case_memory_that_a_child_shares_forbids_a_checkpoint(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Marked(ctx, site, f"{SHARED}\nif not (child := os.fork()): signal.pause()",
                       "os.kill(child, 9); os.wait()", "")
        guest.run_step()
        ctx.expect("shares memory" in refusal(ctx, site, "checkpoint", guest.pid), "the obstacle is not named")
        guest.run_step()
        guest.checkpoint()
        guest.next()
        finish(ctx, guest.job, 0)


def case_locked_pages_are_recovered_and_stay_off_the_disk(ctx):
    def secret(factor):
        return bytes(n * factor % 251 for n in range(200))

    def is_on_disk(factor):
        return any(secret(factor) in link.read_bytes() for link in checkpoint_files(guest.pid, "/var/tmp"))
    writes = "for n in range(200): keys[{} + n] = n * {} % 251"
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        guest = Marked(ctx, site,
                       "import ctypes; keys = mmap.mmap(-1, 16384, mmap.MAP_PRIVATE)\n" + writes.format(0, 7),
                       "ctypes.CDLL(None).mlock(ctypes.byref(ctypes.c_char.from_buffer(keys)), 16384)\n" +
                       writes.format(8192, 11),
                       "print(zlib.crc32(keys), [line for line in open('/proc/self/status') if 'VmLck' in line])",
                       node="lab8")
        guest.run_step()
        guest.checkpoint()
        ctx.expect(is_on_disk(7), "the test does not find the checkpoint")
        guest.run_step()
        guest.checkpoint()
        site.send(guest.pid, "lab7")
        ctx.expect(not is_on_disk(7) and not is_on_disk(11), "locked pages are on the disk")
        status = pathlib.Path(f"/proc/{supervisor_of(guest.pid)}/status").read_text()
        ctx.expect(int(status.partition("VmLck:")[2].split()[0]) >= 8, "home has not locked its copy")
        guest.recover()
        guest.expect_native_end()


def case_a_tracked_mapping_with_a_replaced_part_can_grow(ctx):
    replaces = ("import ctypes; middle = ctypes.addressof(ctypes.c_char.from_buffer(a, 1 << 20))\n"
                "ctypes.CDLL(None).mmap(ctypes.c_long(middle), 1 << 20, 3, 0x32, -1, ctypes.c_long(0)); a[1 << 20] = 1")
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Marked(ctx, site, TABLES + "fill(1)", replaces,
                       "b.resize(32 << 20); c.madvise(mmap.MADV_RANDOM, 4096)\n"
                       "try: c.resize(32 << 20)\nexcept OSError: pass", "a.resize(32 << 20)", SUMS)
        guest.run_step()
        guest.checkpoint()
        guest.run_step()
        guest.run_step()
        ctx.expect(site.rows()[guest.pid]["place"] == "lab7", "an ordinary mremap has brought it home")
        guest.expect_native_end(recoveries=0)


def case_no_snapshot_is_taken_near_a_memory_limit(ctx):
    with mortal_cluster(ctx, lab7=["--job-memory=100M"]) as site:
        guest = Marked(ctx, site, TABLES + "for table in tables: table[::4096] = b'x' * 4096",
                       "while not os.path.exists('3'):\n"
                       "    for table in tables: table[::4096] = os.urandom(4096)", "print('done')")
        guest.run_step()
        guest.next()
        with rate_limit("eth0", "100mbit", site.nodes["lab7"].host):
            command = site.cluster.start(ctx.stage.omxsup, "checkpoint", guest.pid)
            wait_until(ctx, lambda: command.poll() is not None or site.nodes["lab7"].snapshots(), "no checkpoint")
            ctx.expect(command.returncode == 0, "it has got a snapshot")
        guest.recover()
        guest.expect_native_end()

"""Forks of one parent have their common pages once on each link, on each node, in the checkpoints and at home."""
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal

from context import guests_of, tracer_of, wait_until
from harness import processes
from interface import Script
from policy_rules import SOURCE, ask

TABLE_MIB = 64
# Each Python has some MiB of its own.
ONCE_MIB = 1.6 * TABLE_MIB


def anonymous_mib(pids):
    """A shared page counts once."""
    kib = 0
    for pid in pids:
        with contextlib.suppress(OSError):
            text = pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text()
            kib += sum(map(int, re.findall(r"Pss_Anon: +(\d+)", text)))
    return kib >> 10


class Family:
    def __init__(self, ctx, *node_options, born_at_home=True):
        self.ctx, self.script = ctx, Script(ctx)
        self.alpha, self.beta = (ctx.stage.node(node_options, name=name) for name in ("alpha", "beta"))
        self.job = self.script.start("run", "--on", self.alpha.address, "--recover=auto", "--stats=stats", "--",
                                     "/usr/bin/python3", "-S", ctx.stage.reachable(SOURCE / "tests/programs/family.py"),
                                     TABLE_MIB)
        self.script.says(self.job, "ready")
        if born_at_home:
            self.script.call("migrate", self.job.pid, "home")
        self.forks = [int(self.value(self.job.pid, "allocate() or fork()")) for _ in range(3)]
        self.digests, self.changes = {}, 0
        self.change()

    def value(self, pid, expression):
        return ask(self.ctx, self.job, f"{pid} {expression}")

    def change(self):
        for pid in self.forks:
            self.changes += 1
            self.ctx.expect(self.value(pid, f"change({100 * self.changes})") == "True", "a discarded page has contents")
            self.digests[pid] = self.value(pid, "digest()")

    def check(self, when):
        for pid, digest in self.digests.items():
            self.ctx.expect(self.value(pid, "digest()") == digest, f"{pid} has another table {when}")

    def move(self, place, pids=None):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda pid: self.script.call("migrate", pid, place), pids or self.forks))

    def checkpoint(self):
        for pid in self.forks:
            self.script.call("checkpoint", pid)

    def is_once(self, mib, where):
        self.ctx.expect(TABLE_MIB / 2 < mib < ONCE_MIB, f"{mib} MiB are {where}")

    def is_once_on(self, node):
        below = [pid for pid in processes.descendants(node.pid) if processes.name_of(pid) in ("python3", "stub")]
        self.is_once(anonymous_mib(below), "on the node")
        self.check("on the node")

    def is_once_at_home(self, when):
        self.check(when)
        self.is_once(anonymous_mib([self.job.pid, *self.forks]), f"at home {when}")

    def is_stored_once(self):
        files = {}
        for supervisor in {tracer_of(pid) for pid in self.forks}:
            for link in pathlib.Path(f"/proc/{supervisor}/fd").iterdir():
                with contextlib.suppress(OSError):
                    if re.fullmatch(r"(/var)?/tmp/[^/]+ \(deleted\)", os.readlink(link)):
                        files[link.stat().st_ino] = link.stat().st_size
        self.is_once(sum(files.values()) >> 20, "in checkpoints")

    def recover(self):
        processes.kill_all([guest for pid in self.forks for guest in guests_of(pid)])
        for pid in self.forks:
            self.script.is_at(pid, "home")

    def bases(self):
        return [pid for pid in processes.descendants(self.alpha.pid) if processes.name_of(pid) == "stub"]

    def end(self):
        """Returns the MiB that have crossed the links, by direction."""
        for pid in self.forks:
            self.ctx.expect(self.value(pid, "table.resize(2 * len(table))") == "None", "mremap fails")
        self.script.ends(self.job, 0)
        stats = self.script.report("stats")
        return [sum(map(int, re.findall(rf'"link": {{[^}}]*"bytes_{way}_node": (\d+)', stats))) >> 20
                for way in ("to", "from")]


def there_and_back(ctx, *node_options):
    family = Family(ctx, *node_options)
    family.move(family.alpha.address)
    family.is_once_on(family.alpha)
    family.change()
    family.value(family.forks[0], "call_home()")
    family.move("home")
    family.is_once_at_home("after their return")
    sent, received = family.end()
    family.is_once(sent, "sent")
    # The parent has come home, and may have had a checkpoint.
    ctx.expect(received < TABLE_MIB + ONCE_MIB, f"{received} MiB have come home")


def case_forks_stay_forks_on_a_node_and_back_at_home(ctx):
    there_and_back(ctx)


def case_forks_stay_forks_on_an_older_kernel(ctx):
    there_and_back(ctx, "--without", "write-tracking", "--without", "killable-recv")


def case_forks_on_two_nodes_share_a_checkpoint_and_a_recovery(ctx):
    family = Family(ctx)
    family.move(family.alpha.address, family.forks[:2])
    family.move(family.beta.address, family.forks[2:])
    family.move(family.beta.address, family.forks[:1])
    family.is_once_on(family.beta)
    family.change()
    family.checkpoint()
    family.is_stored_once()
    family.recover()
    family.is_once_at_home("after their recovery")
    family.end()


def case_forks_that_were_made_on_a_node_share_a_checkpoint_and_the_next_node(ctx):
    family = Family(ctx, born_at_home=False)
    family.move(family.beta.address)
    family.is_once_on(family.beta)
    family.checkpoint()
    family.is_stored_once()
    family.recover()
    family.check("after its recovery")
    family.end()


def case_a_killed_base_and_a_stopped_fork_do_no_harm(ctx):
    family = Family(ctx)
    first, second, third = family.forks
    family.move(family.alpha.address, [first])
    ctx.expect(len(family.bases()) == 1, f"the bases are {family.bases()}")
    processes.kill_all(family.bases())
    wait_until(ctx, lambda: not family.bases(), "the base is not reaped")
    os.kill(second, signal.SIGSTOP)
    wait_until(ctx, lambda: processes.is_stopped(second), "it does not stop")
    family.move(family.alpha.address, [second])
    os.kill(second, signal.SIGCONT)
    family.move(family.alpha.address, [third])
    family.is_once(anonymous_mib([*guests_of(second), *guests_of(third), *family.bases()]), "in the last two")
    family.check("on the node")
    family.end()


def case_a_deputy_gives_up_pages_that_it_has_alone(ctx):
    family = Family(ctx)
    guest, *others = family.forks
    family.move(family.alpha.address, [guest])
    for pid in (*others, family.job.pid):
        family.value(pid, "table.madvise(mmap.MADV_DONTNEED)")
        family.digests.pop(pid, None)
    wait_until(ctx, lambda: anonymous_mib([guest]) < TABLE_MIB / 4, "the deputy keeps the table")
    family.move("home", [guest])
    family.check("at home")
    family.end()


def case_a_deputys_pages_do_not_count_against_a_later_limit(ctx):
    family = Family(ctx)
    for fork, setter in zip(family.forks, (family.forks[0], family.job.pid)):
        family.move(family.alpha.address, [fork])
        size = int(family.value(fork, "size_without_table()")) + (TABLE_MIB << 20) // 2
        family.value(setter, f"limit({fork}, {size})")
        ctx.expect((got := family.value(fork, "spawn_and_write(16)")) == "(0, 16)", f"it gives {got}")
        family.script.is_at(fork, "alpha")
    family.end()


def case_a_fork_that_writes_lazily_freed_pages_again_keeps_them_at_home(ctx):
    page_out = 21
    family = Family(ctx)
    parent = family.job.pid
    family.value(parent, "rewrite() or table.madvise(mmap.MADV_FREE)")
    fork = int(family.value(parent, "fork()"))
    family.move(family.alpha.address, [fork])
    family.digests[fork] = family.value(fork, "rewrite() or digest()")
    family.move("home", [fork])
    family.value(parent, "table.madvise(mmap.MADV_DONTNEED)")
    family.value(fork, f"table.madvise({page_out})")
    family.check("after memory was reclaimed")
    family.end()


def case_a_mapping_that_is_split_while_a_fork_moves_can_be_remapped(ctx):
    family = Family(ctx)
    fork = family.forks[0]
    ctx.expect(family.value(fork, "protect_half(mmap.PROT_READ)") == "0", "mprotect fails")
    family.move(family.alpha.address, [fork])
    family.value(fork, "protect_half(mmap.PROT_READ | mmap.PROT_WRITE)")
    family.check("on the node")
    family.end()


def case_a_fork_returns_from_a_node_without_families(ctx):
    family = Family(ctx)
    older = ctx.stage.node(["--without", "families"], name="gamma")
    family.move(family.alpha.address, family.forks[:2])
    family.move(older.address)
    family.check("on the older node")
    family.change()
    family.value(family.forks[0], "call_home()")
    family.move("home")
    family.check("at home")
    family.end()

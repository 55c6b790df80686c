"""Home keeps a mapped file open no longer than a guest needs it."""
import contextlib
import os
import pathlib
import shutil
import signal

from context import supervisor_of, wait_until
from delegations import users_file
from file_systems import mounted
from harness.holds import Plan, Point
from interface import Script
from mapped_copies import MIB, Mapper
from node_limits import limited_node, stack_of
from policy_rules import Evaluator, ask

TEMPORARIES = """
def used_bytes():
    facts = os.statvfs('place')
    return (facts.f_blocks - facts.f_bfree) * facts.f_frsize
def temporary(name, size, flags=mmap.MAP_PRIVATE):
    with open(name, 'wb') as out: out.write(b'x' * size)
    file = os.open(name, os.O_RDONLY)
    address = mapped(file, size, flags)
    assert show(address.value + size - 1, 1) == b'x'
    return {'unmap': lambda: libc.munmap(address, size), 'close': lambda: os.close(file),
            'remove': lambda: os.unlink(name), 'read': lambda: show(address, 1),
            'replace': lambda: (open('place/empty', 'w').close(), os.rename('place/empty', name))}
def left_after(steps, *how):
    actions = temporary(*how)
    for step in steps.split(): actions[step]()
    return used_bytes()
"""


@contextlib.contextmanager
def user_of_temporaries(ctx):
    with mounted(ctx, "-t tmpfs -o size=16m,mode=1777 none") as place:
        guest = Mapper(ctx, "--lazy-above=1M")
        guest.does(TEMPORARIES)
        yield guest, place
        guest.ends()


def case_the_room_of_a_mapped_temporary_is_free_at_once(ctx):
    with user_of_temporaries(ctx) as (guest, _):
        for steps in "unmap close remove", "remove unmap close", "close remove unmap", "close unmap replace":
            for name, size in ("place/data", MIB // 2), ("place/data", 2 * MIB), ("place/code.so", 8192):
                guest.gives(f"left_after({steps!r}, {name!r}, {size})", 0)
        guest.gives("left_after('unmap close remove', 'place/data', 8192, mmap.MAP_SHARED)", 0)
        ctx.expect(guest.is_away(), "it has come home")


def case_an_idle_thread_does_not_keep_the_file_that_it_has_mapped(ctx):
    with user_of_temporaries(ctx) as (guest, place):
        guest.does("from concurrent.futures import ThreadPoolExecutor; pool = ThreadPoolExecutor(1)\n"
                   "with open('place/data', 'wb') as out: out.write(b'x' * 8192)\n"
                   "file = os.open('place/data', os.O_RDONLY)\n"
                   "address = pool.submit(mapped, file, 8192, mmap.MAP_PRIVATE).result()\n"
                   "libc.munmap(address, 8192); os.close(file); os.unlink('place/data')")
        wait_until(ctx, lambda: used_bytes_at(place, guest) == 0, "the file's room stays taken")


def used_bytes_at(place, guest):
    """The guest makes a call first, at which its node looks for the mapping."""
    guest.does("used_bytes()")
    return shutil.disk_usage(place).used


def case_a_removed_file_lives_as_long_as_a_guest_maps_it(ctx):
    with user_of_temporaries(ctx) as (guest, place):
        guest.does("file = temporary('place/data', 8192); file['close']()")
        (place / "data").unlink()
        guest.does("hold, release = os.pipe()\n"
                   "if os.fork() == 0: os.read(hold, 1); os._exit(0)")
        guest.gives("file['unmap'](), used_bytes()", (0, 8192))
        guest.gives("os.write(release, b'.'), os.wait()[1], used_bytes()", (1, 0, 0))
        guest.does("file = temporary('place/data', 8192); file['close'](); file['remove']()")
        guest.goes_home()
        guest.gives("file['read'](), 'place/data (deleted)' in open('/proc/self/maps').read()", (b"x", True))


def descriptors_of(pid, name):
    found = 0
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            found += os.path.basename(os.readlink(link)) == name
    return found


def expect_closed(ctx, pid, name):
    supervisor = supervisor_of(pid)
    wait_until(ctx, lambda: descriptors_of(supervisor, name) == 0, f"the supervisor keeps {name} open")


def case_a_program_that_stays_home_leaves_no_descriptor(ctx):
    script = Script(ctx)
    shutil.copy("/bin/true", os.path.join(ctx.stage.work, "tool"))
    job = Evaluator(script, "--on", limited_node(ctx, f"--stack={8 * MIB}").address, before=stack_of(8))
    job.gives(f"subprocess.call({[*stack_of(64), './tool']})", 0)
    expect_closed(ctx, job.pid, "tool")
    ctx.end(job.process, b"")


def case_an_image_that_its_node_refuses_leaves_no_descriptor(ctx):
    users_file(ctx, "table", b"x")
    guest = Mapper(ctx, "--job-processes=2")
    guest.goes_home()
    guest.does("import threading; table = closed_mapping('table', 1)\n"
               "for _ in range(3): threading.Thread(target=threading.Event().wait, daemon=True).start()")
    guest.script.fails("migrate", guest.pid, guest.node, naming="processes")
    expect_closed(ctx, guest.pid, "table")
    guest.ends()


class KillBeforeTheImageIsSent(Plan):
    has_killed = False

    def begin(self, tracer):
        if not tracer.is_worker:
            tracer.set(Point("outgoing:dumping"), self._kill)

    def _kill(self, _, pid):
        os.kill(pid, signal.SIGKILL)
        self.has_killed = True


def case_a_process_that_ends_while_it_leaves_leaves_no_descriptor(ctx):
    """That is the fate of a pool's workers if the pool ends while they wait for their turn."""
    users_file(ctx, "table", b"x")
    with ctx.stage.with_hold_points():
        plan = ctx.stage.holds.plan = KillBeforeTheImageIsSent()
        guest = Mapper(ctx)
        guest.does("(child := os.fork()) or (closed_mapping('table', 1), __import__('signal').pause())")
        child = ask(ctx, guest.process, "child")
        wait_until(ctx, lambda: descriptors_of(supervisor_of(guest.pid), "table"), "the child has mapped nothing")
        guest.script.call("migrate", child, "home")
        guest.script.fails("migrate", child, guest.node, naming="")
        guest.gives("os.wait()[1]", signal.SIGKILL.value)
        expect_closed(ctx, guest.pid, "table")
        guest.ends()
    ctx.expect(plan.has_killed, "the hold point was never reached")
    return plan.finish()

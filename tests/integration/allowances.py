"""Jobs leave the user's other programs their allowances, and give back what they have taken.

See docs/reference/allowances.md.
"""
import contextlib
import fcntl
import os
import pathlib
import resource
import signal
import socket

from context import supervisor_of, wait_until
from delegations import Guest, let_age, users_file, write_back
from harness import isolation, processes
from policy_rules import ask

MIB = 1 << 20
MOST_TICKETS = 512
RELAY = """
def start_relay():
    global child, there, back
    (source, there), (back, sink) = os.pipe(), os.pipe()
    if not (child := os.fork()):
        os.close(there); os.close(back)
        while data := os.read(source, 99): os.write(sink, data)
        os._exit(0)
    os.close(source); os.close(sink)
def talk(turns): return all(os.write(there, b'word') and os.read(back, 99) == b'word' for _ in range(turns))
def end_relay(): os.close(there); os.close(back); return os.waitpid(child, 0)[1]
start_relay()
"""
LOOKS_AROUND = "for _ in range(40): os.path.exists(f'missing{_}')"


def needs_own_tickets(ctx):
    if not isolation.is_private():
        ctx.skip("tests share their tickets unless root gives each a network namespace")


def tickets_in_use(ctx, pool):
    return pathlib.Path("/proc/net/unix").read_text().count(f"@omxsup-allowance/{ctx.user.uid}/{pool}/")


@contextlib.contextmanager
def tickets_taken(ctx, *pools, but=0):
    """As by other jobs. The first few of each pool stay free."""
    needs_own_tickets(ctx)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack:
        for pool in pools:
            for number in range(but, MOST_TICKETS):
                with socket.socket(socket.AF_UNIX) as ticket:
                    ticket.bind(f"\0omxsup-allowance/{ctx.user.uid}/{pool}/{number}")
                    # The harness waits with select, which needs low numbers.
                    stack.callback(os.close, fcntl.fcntl(ticket, fcntl.F_DUPFD_CLOEXEC, 1024))
        yield


def open_files(pid):
    names = []
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # It has just been closed.
            names.append(os.readlink(link))
    return names


def supervisor_has(guest, name):
    return name in open_files(supervisor_of(guest.pid))


def pipe_size(guest, name):
    number = int(ask(guest.ctx, guest.process, name))
    with open(f"/proc/{guest.pid}/fd/{number}", "wb" if name == "there" else "rb") as pipe:
        return fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)


def end(ctx, *guests):
    for guest in guests:
        guest.process.stdin.close()
    for guest in guests:
        ctx.expect(guest.process.wait(ctx.stage.timeout_s) == 0, "a guest has not ended well")


def case_jobs_share_their_inotify_instances_and_a_killed_one_leaks_none(ctx):
    with tickets_taken(ctx, "inotify", but=1):
        first, second = (Guest(ctx, options=["--grace=0"]) for _ in range(2))
        for guest in first, second:
            guest.does(LOOKS_AROUND)
        has = [supervisor_has(guest, "anon_inode:inotify") for guest in (first, second)]
        ctx.expect(has == [True, False], f"which jobs have an instance: {has}")
        os.kill(supervisor_of(first.pid), signal.SIGKILL)
        first.process.communicate(timeout=ctx.stage.timeout_s)
        wait_until(ctx, lambda: second.does(LOOKS_AROUND) or supervisor_has(second, "anon_inode:inotify"),
                   "the second job does not get the instance of the first")
        end(ctx, second)


def case_a_job_without_any_ticket_is_right(ctx):
    users_file(ctx, "large", b"0123456789abcdef" * (MIB // 4))
    with tickets_taken(ctx, "inotify", "inotify-guards", "pipes", "rings"):
        guest = Guest(ctx)
        guest.does(LOOKS_AROUND + RELAY)
        guest.gives("talk(200)", True)
        ctx.expect(pipe_size(guest, "there") == 64 << 10, "a pipe has been enlarged")
        guest.gives("end_relay(), open('large', 'rb').read() == b'0123456789abcdef' * (1 << 18)", (0, True))
        guest.does("import mmap; f = open('large', 'r+b'); memory = mmap.mmap(f.fileno(), 0); memory[:2] = b'!!'")
        guest.gives("os.pwrite(f.fileno(), b'?', 2), memory[:4], os.pread(f.fileno(), 4, 0)", (1, b"!!?3", b"!!?3"))
        guest.does("import tempfile; g = tempfile.TemporaryFile(dir='.'); g.truncate(9)")
        guest.gives("mmap.mmap(g.fileno(), 0).write(b'text'), os.pread(g.fileno(), 4, 0)", (4, b"text"))
        ctx.expect(not supervisor_has(guest, "anon_inode:inotify"), "it has an inotify instance")
        is_limited = ctx.user.uid and resource.getrlimit(resource.RLIMIT_MEMLOCK)[0] != resource.RLIM_INFINITY
        for pid in (supervisor_of(guest.pid), *workers()) if is_limited else ():
            ctx.expect("anon_inode:[io_uring]" not in open_files(pid), f"{pid} has a ring")
        end(ctx, guest)


def workers():
    def is_worker(pid):
        with contextlib.suppress(OSError):
            return pathlib.Path(f"/proc/{pid}/comm").read_text() == "omxsup-worker\n"
    return filter(is_worker, processes.descendants())


def case_an_idle_job_gives_its_large_pipes_back(ctx):
    needs_own_tickets(ctx)
    guest = Guest(ctx)
    guest.does(RELAY)

    def sizes():
        return [pipe_size(guest, name) for name in ("there", "back")]
    wait_until(ctx, lambda: guest.gives("talk(200)", True) or MIB in sizes(), "no pipe stays on the node")
    wait_until(ctx, lambda: tickets_in_use(ctx, "pipes") == 0, "the idle job keeps tickets for pipes")
    ctx.expect(sizes() == [64 << 10] * 2, f"its pipes hold {sizes()} bytes")
    guest.gives("talk(200), end_relay()", (True, 0))
    end(ctx, guest)


def case_a_file_that_the_job_has_not_used_is_not_held(ctx):
    paths = [users_file(ctx, name, b"text") for name in ("unused", *"abcdef")]
    write_back(paths)
    let_age(paths[-1], 1.05)
    guest = Guest(ctx)
    guest.does(LOOKS_AROUND + "\nfor name in 'abcdef' * 2: open(name).read()")
    ctx.expect(not supervisor_has(guest, str(paths[0])), "the supervisor holds it")
    end(ctx, guest)

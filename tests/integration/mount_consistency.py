"""Offsets, locks, mappings and outages in `omxsup mount`: each gives the native result or an error.

See docs/reference/mfs.md.
"""
import fcntl
import signal
import subprocess

from context import read_line, wait_until
from exports import Python, three_hosts
from harness.cluster import await_value
from policy_rules import SOURCE, ask

SCRATCH = "os.chdir('mfs/alpha/scratch')"
# It says when it has written for the first time.
WRITES_ON = "[(os.write(f, b'x'), n or print('writing', flush=True), time.sleep(.01)) for n in range(10**5)]"


def is_locked(path, lock):
    """For a program on the exporting node."""
    with open(path, "r+b") as file:
        try:
            lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def fails_soon(ctx, python, expression, error):
    await_value(lambda: ask(ctx, python.process, expression), error.__eq__, f"{expression} to give {error}")


def case_a_guest_and_its_waiting_parent_share_a_log_in_the_mount(ctx):
    shell = 'exec 9>mfs/alpha/scratch/log; trap "echo parent >&9; echo logged" USR1; "$@" <&0 & until wait; do :; done'
    program = ctx.stage.reachable(SOURCE / "tests/programs/evaluates.py")
    with three_hosts(ctx) as hosts:
        parent = hosts.cluster.start("bash", "-c", shell, "bash", ctx.stage.omxsup, "run", "--on", hosts.alpha.address,
                                     "python3", program)
        wanted = b""
        for length in 10, 10, 5000, 5000:
            ask(ctx, parent, f"sum(os.write(9, b'c' * {length}) for _ in range(20))")
            parent.send_signal(signal.SIGUSR1)
            read_line(parent.stdout.fileno(), ctx.stage.timeout_s)
            wanted += b"c" * 20 * length + b"parent\n"
        parent.communicate(timeout=ctx.stage.timeout_s)
        log = (hosts.alpha.disk / "scratch/log").read_bytes()
        ctx.expect(log == wanted, f"the log has {len(log)} bytes, and {log.count(b'parent')} lines of the parent")


def case_files_in_the_mount_are_copied_locked_and_replaced(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts, "--on", hosts.alpha.address) as guest:
        scratch = hosts.alpha.disk / "scratch"
        guest.does(SCRATCH + "; out = os.open('out', os.O_WRONLY | os.O_CREAT); _, pipe = os.pipe()")
        for number, copy in enumerate(["copy_file_range(r, out, 9999)", "sendfile(out, r, None, 9999)",
                                       "splice(r, pipe, 9999)"]):
            guest.does(f"f = open('{number}', 'wb', 0); r = os.open('{number}', 0); f.write(b'x' * 5000)")
            guest.gives("os." + copy, 5000)

        guest.does("f = open('0', 'rb'); m = mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_COPY)\n"
                   "fcntl.lockf(f, fcntl.LOCK_SH)")
        for place in "home", hosts.beta.address, "home":
            guest.move(place)
            ctx.expect(is_locked(scratch / "0", fcntl.lockf), f"the lock has ended on the way to {place}")

        replaces = ("import os\nwhile True:\n open('new', 'w').write('1'); os.replace('new', 'state')\n"
                    " os.symlink('state', 'new'); os.replace('new', 'link')")
        writer = subprocess.Popen(["python3", "-Sc", replaces], cwd=scratch)
        wait_until(ctx, (scratch / "link").exists, "nothing is replaced")
        for use in "len(open('state').read())", "os.stat('state').st_size", "len(open('link').read())":
            guest.gives(f"sum({use} for _ in range(100))", 100)
        writer.kill()
        writer.wait()


def case_only_one_machine_at_a_time_changes_a_mapped_file_of_an_export(ctx):
    opens = "import sqlite3; db = sqlite3.connect('db', timeout=0, isolation_level=None)\n"
    insert = ("def insert():\n try: return db.execute('insert into t values (1)').rowcount\n"
              " except sqlite3.OperationalError: return 'refused'")
    with three_hosts(ctx) as hosts, hosts.mounted("second"), Python(ctx, hosts) as one, \
            Python(ctx, hosts, "--on", hosts.alpha.address) as guest, Python(ctx, hosts) as other:
        scratch = hosts.alpha.disk / "scratch"
        one.does(SCRATCH), guest.does(SCRATCH), other.does(SCRATCH.replace("mfs", "second"))
        one.does("f = open('f', 'w+b', 0); f.write(b'abc'); fcntl.lockf(f, fcntl.LOCK_EX, 1)\n"
                 "fcntl.lockf(f, fcntl.LOCK_SH, 1, 1)")
        guest.does("f = open('f', 'r+b', 0); f.write(b'a')")
        touches = "subprocess.call(['python3', '-Sc', 'import mmap; mmap.mmap(0, 0)[0]'], stdin=f)"
        with open(scratch / "f", "rb") as local:
            fcntl.lockf(local, fcntl.LOCK_SH, 1, 2)
            one.gives(touches, -signal.SIGBUS.value)
        guest.gives("fcntl.lockf(f, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 1)", "EAGAIN")
        one.does("m = mmap.mmap(f.fileno(), 0); m[0] = ord('A')")
        guest.gives("os.pread(f.fileno(), 3, 0), f.write(b'B')", (b"Abc", 1))
        one.gives("m[:]", b"ABc")
        for kind, start, wanted in ("SH", 0, "EAGAIN"), ("EX", 1, "EAGAIN"), ("SH", 1, None), ("EX", 2, None):
            guest.gives(f"fcntl.lockf(f, fcntl.LOCK_{kind} | fcntl.LOCK_NB, 1, {start})", wanted)
        other.gives("open('f', 'w')", "EBUSY")
        other.gives("open('f').read()", "ABc")
        one.does("m.close(); f.close()"), guest.does("f.close()")
        fails_soon(ctx, other, "open('f', 'r+').close()", "None")

        one.does(opens + "db.executescript('pragma journal_mode=wal; create table t(n)')\n" + insert)
        guest.does(opens + insert)
        for python in one, guest, one, guest:
            python.gives("insert()", 1)
        ctx.expect(is_locked(scratch / "db-shm", lambda file, how: fcntl.lockf(file, how, 1)),
                   "a program on the node could use the database")
        other.gives("os.open('db-shm', os.O_RDWR)", "EBUSY")
        one.does("db.close()"), guest.does("db.close()")
        other.does(opens + insert)
        await_value(lambda: ask(ctx, other.process, "insert()"), "1".__eq__, "the database to be free")
        other.gives("db.execute('select count(*) from t').fetchone()", (5,))


def case_open_files_and_locks_outlast_an_outage_of_the_mount(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts, "--on", hosts.alpha.address) as guest, \
            Python(ctx, hosts) as python:
        scratch = hosts.alpha.disk / "scratch"
        guest.does(SCRATCH + "; f = open('log', 'wb', 0); fcntl.flock(f, fcntl.LOCK_EX); f.write(b'before ')")
        python.does(SCRATCH + "; f = open('f', 'wb', 0); f.write(b'before ')\n"
                    "closed = open('closed', 'w'); fcntl.flock(closed, fcntl.LOCK_EX)")
        hosts.alpha.host.cut(True)
        python.gives("closed.close() or os.listdir()", "EHOSTDOWN")
        hosts.alpha.host.cut(False)
        wait_until(ctx, lambda: not is_locked(scratch / "closed", fcntl.flock), "a closed file stays locked")
        for each, name in (guest, "log"), (python, "f"):
            each.gives("f.write(b'after')", 5)
            ctx.expect((scratch / name).read_bytes() == b"before after", f"{name} has other content")
        ctx.expect(is_locked(scratch / "log", fcntl.flock), "the guest has lost its lock")


def case_a_guest_stops_writing_to_an_export_before_it_is_reported_lost(ctx):
    program = (f"import fcntl, os, sys, time; {SCRATCH}; f = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)\n"
               f"fcntl.flock(f, fcntl.LOCK_EX); {WRITES_ON}")
    with three_hosts(ctx, "--patience=3") as hosts:
        def start(name, *options):
            job = hosts.cluster.start(ctx.stage.omxsup, "run", "--on", hosts.alpha.address, *options, "python3", "-Sc",
                                      program, name)
            read_line(job.stdout.fileno(), ctx.stage.timeout_s)
            return job, hosts.alpha.disk / "scratch" / name

        (lost, its_log), (patient, log) = start("lost", "--grace=0", "--patience=2"), start("patient")
        hosts.alpha.host.cut(True)
        ctx.expect(lost.wait(ctx.stage.timeout_s) == 125, "the guest is not reported lost")
        at_report = its_log.read_bytes()
        wait_until(ctx, lambda: not is_locked(log, fcntl.flock), "the lease does not end")
        at_unlock = log.read_bytes()
        hosts.alpha.host.cut(False)
        said = patient.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(b"Input/output error" in said, f"the guest that has lost its lock says {said}")
        ctx.expect(its_log.read_bytes() == at_report, "a guest has written after it was reported lost")
        ctx.expect(log.read_bytes() == at_unlock, "a guest has written without its lock")

"""A rollback must harm no other process, and forget nothing that one has done (docs/reference/recovery.md)."""
import contextlib
import fcntl
import os
import pathlib
import signal

from checkpoints import COMPUTES_WHILE_WAITING, STEPS, Steps
from context import read_line, wait_until
from file_systems import overlay
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from recovering import finish, in_work

# Its guests keep the checkpoint with which they have left, so all that they do there is in the undo log.
ONLY_FIRST = ["--without=checkpoints"]
# The child goes on with the steps. The parent sleeps until SIGUSR1, acts, and ends as the child does.
FORKS = """
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
if child := os.fork():
    print(child)
    signal.sigwait([signal.SIGUSR1])
    {}
    print('done')
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))"""
MAPS_AND_CLOSES = """
import ctypes, mmap, os
fd = os.open('place/result', os.O_RDWR)
ctypes.CDLL(None).mmap(None, 4096, mmap.PROT_WRITE, mmap.MAP_SHARED, fd, ctypes.c_long())
os.close(fd); print(flush=True); input()"""


def own_file(ctx, name, content=b""):
    path = in_work(ctx, name)
    path.write_bytes(content)
    ctx.user.give(path)
    return path


def next_line(ctx, job):
    return read_line(job.stdout.fileno(), ctx.stage.timeout_s)


def count_descriptors(pid, path):
    count = 0
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # It has just been closed.
            count += link.samefile(path)
    return count


def offset_of(pid, number):
    return int(pathlib.Path(f"/proc/{pid}/fdinfo/{number}").read_text().split()[1])


def await_size(ctx, path, size):
    wait_until(ctx, lambda: path.stat().st_size == size, f"{path.name} does not reach {size} bytes")


def await_sleep(ctx, pid):
    wait_until(ctx, lambda: "\nState:\tS" in pathlib.Path(f"/proc/{pid}/status").read_text(), f"{pid} does not sleep")


def start_family(ctx, site, preparation, parents_act, *steps, options=()):
    """Returns the steps and the child, which is on the node while its parent sleeps at home."""
    family = Steps(ctx, site, preparation + FORKS.format(parents_act), *steps, node=None,
                   options=["--grace=0", *options])
    family.next()
    child = int(next_line(ctx, family.job))
    site.send(child, "lab7")
    await_sleep(ctx, family.pid)
    return family, child


def let_parent_act(ctx, family):
    family.job.send_signal(signal.SIGUSR1)
    ctx.expect(next_line(ctx, family.job) == b"done\n", "the parent has not acted")


def expect_loss(ctx, job, why):
    err = job.communicate(timeout=ctx.stage.timeout_s)[1].decode()
    ctx.expect(job.returncode == 125 and f"no rollback is possible, because {why}" in err, (job.returncode, err))


def case_a_rollback_keeps_the_block_of_a_writer_that_has_come_and_gone(ctx):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        result = own_file(ctx, "result")
        guest = Steps(ctx, site, "fd = os.open('result', os.O_WRONLY); os.pwrite(fd, b'BB', 2); os.close(fd)", "",
                      options=["--grace=0"])
        guest.next()
        await_size(ctx, result, 4)
        wait_until(ctx, lambda: count_descriptors(guest.pid, result) == 0, "it does not close the file")
        guest.is_now("protected")
        with open(os.open(result, os.O_WRONLY), "wb") as other:
            other.write(b"AA")
        guest.is_now("exposed")
        site.nodes["lab7"].kill()
        expect_loss(ctx, guest.job, "another process")
        ctx.expect(result.read_bytes() == b"AABB", result.read_bytes())


def parent_fills_the_gap(ctx, act):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        result = own_file(ctx, "result")
        family, child = start_family(ctx, site, "fd = os.open('result', os.O_RDWR)", act, "os.pwrite(fd, b'BB', 2)", "")
        family.next()
        await_size(ctx, result, 4)
        site.await_row(child, "its protection", protection="protected")
        let_parent_act(ctx, family)
        site.crash("lab7")
        family.next()
        expect_loss(ctx, family.job, "another process")
        ctx.expect(result.read_bytes() == b"AABB", result.read_bytes())


def case_a_rollback_keeps_what_a_parent_has_written(ctx):
    parent_fills_the_gap(ctx, "os.pwrite(fd, b'AA', 0)")


def case_a_rollback_keeps_what_a_parent_has_stored_in_a_mapping(ctx):
    parent_fills_the_gap(ctx, "mmap.mmap(fd, 4)[:2] = b'AA'")


def case_an_append_to_a_file_that_is_mapped_on_overlayfs_is_not_undone(ctx):
    with overlay(ctx), mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        result = own_file(ctx, "place/result", b"AA")
        mapper = ctx.start(["python3", "-Sc", MAPS_AND_CLOSES])
        next_line(ctx, mapper)
        guest = Steps(ctx, site, "os.write(os.open('place/result', os.O_WRONLY | os.O_APPEND), b'BB')", "")
        guest.next()
        await_size(ctx, result, 4)
        guest.is_now("exposed")
        for process in guest.job, mapper:
            process.kill()
            process.communicate(timeout=ctx.stage.timeout_s)


def case_a_parent_that_only_wakes_leaves_a_shared_log_protected(ctx):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        log = own_file(ctx, "log")
        family, child = start_family(ctx, site, "fd = os.dup2(os.open('log', os.O_WRONLY), 9)", "pass",
                                     "os.write(fd, b'line')", "print('end')")
        family.next()
        await_size(ctx, log, 4)
        site.await_row(child, "its protection", protection="protected")
        let_parent_act(ctx, family)
        await_sleep(ctx, family.pid)
        site.crash("lab7")
        family.next()
        out = family.job.communicate(timeout=ctx.stage.timeout_s)[0]
        ctx.expect((family.job.returncode, out, log.read_bytes()) == (0, b"end\n", b"line"), (out, log.read_bytes()))


def case_a_rollback_keeps_an_offset_that_a_parent_has_set(ctx):
    """It sets the one that the child has reached, so the offset shows nothing."""
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        own_file(ctx, "input", b"123456")
        family, child = start_family(ctx, site, "fd = os.dup2(os.open('input', os.O_RDONLY), 9)",
                                     "os.lseek(fd, 2, os.SEEK_SET)", "os.read(fd, 2)", "")
        family.next()
        wait_until(ctx, lambda: offset_of(child, 9) == 2, "it does not read")
        let_parent_act(ctx, family)
        site.await_row(child, "its exposure", protection="exposed")
        site.nodes["lab7"].kill()
        expect_loss(ctx, family.job, "another process")


def case_a_reader_that_shares_its_input_always_survives(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        own_file(ctx, "input", b"123456")
        family, child = start_family(ctx, site, "fd = os.dup2(os.open('input', os.O_RDONLY), 9)",
                                     "assert os.read(fd, 2) == b'34'", "kept.append(os.read(fd, 2))", "print(*kept)",
                                     options=["--recover=always"])
        family.next()
        wait_until(ctx, lambda: offset_of(child, 9) == 2, "it does not read")
        let_parent_act(ctx, family)
        site.crash("lab7")
        family.next()
        ctx.expect((got := finish(ctx, family.job)) == b"b'12'\n", f"it has read {got!r}")


def case_a_process_that_reopens_its_log_stays_protected(ctx):
    appends = "for line in 'ab':\n    with open('log', 'a') as log: log.write(line)"
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        log = own_file(ctx, "log", b"old ")
        guest = Steps(ctx, site, appends, appends, "")
        for size in 6, 8:
            guest.next()
            await_size(ctx, log, size)
        site.crash("lab7")
        guest.next()
        finish(ctx, guest.job)
        ctx.expect(log.read_bytes() == b"old abab", log.read_bytes())


def case_a_command_of_a_waiting_shell_stays_protected(ctx):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        own_file(ctx, "input", b"123456")
        log = own_file(ctx, "log")
        job = site.run("sh", "-c", 'exec 8<input 9>log; "$@"; echo end >&9', "sh", "/usr/bin/python3", "-uSc",
                       "import os; print(os.getpid())" + STEPS, "os.write(9, os.read(8, 2))",
                       "os.write(9, os.read(8, 2))")
        site.send(int(next_line(ctx, job)), "lab7")
        await_sleep(ctx, job.pid)
        in_work(ctx, "1").touch()
        await_size(ctx, log, 2)
        site.crash("lab7")
        in_work(ctx, "2").touch()
        finish(ctx, job)
        ctx.expect(log.read_bytes() == b"1234end\n", log.read_bytes())


def is_locked(path):
    with open(path, "r+b") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def case_a_rollback_releases_no_lock(ctx):
    locks = "import fcntl; fcntl.lockf(fd := os.open('data', os.O_RDWR), fcntl.LOCK_EX); print()"
    data = own_file(ctx, "data")
    with mortal_cluster(ctx, lab7=()) as site:
        for mode, again in ("auto", "os.open('data', os.O_RDWR)"), ("auto", "os.dup(fd)"), ("always", "os.dup(fd)"):
            guest = Steps(ctx, site, locks, again, "", node=None, options=["--grace=0", f"--recover={mode}"])
            guest.next()
            next_line(ctx, guest.job)
            site.send(guest.pid, "lab7")
            guest.next()
            await_value(lambda pid=guest.pid: count_descriptors(pid, data), (2).__eq__, "its second descriptor")
            site.nodes["lab7"].kill()
            line = read_line(guest.job.stderr.fileno(), ctx.stage.timeout_s)
            if mode == "always" or b"no rollback is possible" not in line:
                ctx.expect(b"continues at home" in line and is_locked(data), f"{mode}, {again}: no lock after {line}")
            guest.next()
            guest.job.communicate(timeout=ctx.stage.timeout_s)
            for number in "123":
                in_work(ctx, number).unlink()
            site.nodes["lab7"].start()
            site.await_nodes()


BOX = """
import ctypes
box, libc = ctypes.c_long(), ctypes.CDLL(None)
def copy(call, value):
    vectors = [(ctypes.c_long * 2)(ctypes.addressof(each), 8) for each in (value, box)]
    assert call(child, vectors[0], ctypes.c_long(1), vectors[1], ctypes.c_long(1), ctypes.c_long(0)) == 8"""


def child_is_exposed_by(ctx, act):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        family, child = start_family(ctx, site, BOX, act, "print(box.value)")
        site.send(family.pid, "lab7")
        site.await_row(child, "its protection", protection="protected")
        let_parent_act(ctx, family)
        ctx.expect("accessed its memory" in (site.rows()[child]["exposed_by"] or ""), "the child is not exposed")
        site.crash("lab7")
        family.next()
        out = family.job.communicate(timeout=ctx.stage.timeout_s)[0]
        ctx.expect(out == b"", f"the child has gone on with {out!r}")


def case_a_guest_is_exposed_by_a_write_to_its_memory(ctx):
    child_is_exposed_by(ctx, "copy(libc.process_vm_writev, ctypes.c_long(42))")


def case_a_guest_is_exposed_by_a_read_of_its_memory(ctx):
    child_is_exposed_by(ctx, "copy(libc.process_vm_readv, ctypes.c_long())")


def case_a_guest_is_exposed_by_a_write_through_proc(ctx):
    child_is_exposed_by(ctx, "os.pwrite(os.open(f'/proc/{child}/mem', os.O_RDWR), b'*', ctypes.addressof(box))")


def case_a_guest_that_patches_its_own_code_is_recovered(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        for mode in "auto", "always":
            job = site.run(f"--recover={mode}", "--grace=0", ctx.guest("patches_own_code"), mode)
            next_line(ctx, job)
            site.send(job.pid, "lab7")
            for _ in range(10):
                site.cluster.omxsup("checkpoint", job.pid)
            site.crash("lab7")
            in_work(ctx, mode).touch()
            ctx.expect((got := finish(ctx, job, 1)) == b"whole\n", got)
            site.nodes["lab7"].start()
            site.await_nodes()


def case_a_guest_is_exposed_by_its_write_to_anothers_memory(ctx):
    with mortal_cluster(ctx, lab7=ONLY_FIRST) as site:
        family, child = start_family(ctx, site, BOX, "copy(libc.process_vm_writev, ctypes.c_long(42))", "")
        site.send(family.pid, "lab7")
        let_parent_act(ctx, family)
        exposed_by = site.rows()[family.pid]["exposed_by"] or ""
        ctx.expect("process_vm_writev" in exposed_by, f"the writer is exposed by {exposed_by!r}")
        family.next()
        family.job.communicate(timeout=ctx.stage.timeout_s)


def case_the_next_checkpoint_has_what_another_guest_has_written(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        family, child = start_family(ctx, site, f"{BOX}\n{COMPUTES_WHILE_WAITING}",
                                     "copy(libc.process_vm_writev, ctypes.c_long(42))", "print(box.value)",
                                     options=["--lost=exit"])
        site.send(family.pid, "lab7")
        let_parent_act(ctx, family)
        site.await_row(child, "its protection", protection="protected")
        site.crash("lab7")
        family.next()
        out = family.job.communicate(timeout=ctx.stage.timeout_s)[0]
        ctx.expect(out == b"42\n", f"the child has gone on with {out!r}")


def case_a_write_to_a_guest_waits_for_its_checkpoint(ctx):
    pokes = "while not os.path.exists('stop'): copy(libc.process_vm_writev, ctypes.c_long(42)); time.sleep(0.001)"
    with mortal_cluster(ctx, lab7=()) as site:
        family, child = start_family(ctx, site, BOX + "\nkept.append(b'x' * (30 << 20))", pokes, "print(box.value)")
        site.send(family.pid, "lab7")
        family.job.send_signal(signal.SIGUSR1)
        site.await_row(child, "its exposure", protection="exposed")
        for _ in range(3):
            site.cluster.start(ctx.stage.omxsup, "checkpoint", child).communicate(timeout=ctx.stage.timeout_s)
        in_work(ctx, "stop").touch()
        ctx.expect(next_line(ctx, family.job) == b"done\n", "a write has failed")
        family.next()
        ctx.expect((got := finish(ctx, family.job, 0)) == b"42\n", f"the child has {got!r}")


def case_a_rollback_skips_no_record_of_a_shared_input(ctx):
    own_file(ctx, "records", b"1234")
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.run("--on=lab7", "--recover=auto", "--grace=0", ctx.guest("shares_an_input"), "stop")
        readers = await_value(site.rows, lambda rows: len(rows) == 2, "both readers")
        wait_until(ctx, lambda: offset_of(job.pid, 0) == 2, "they do not read")
        for pid in readers:
            site.await_row(pid, "its protection", protection="protected")
        site.crash("lab7")
        in_work(ctx, "stop").touch()
        ctx.expect((got := finish(ctx, job, 2)) == b"records 1 and 2\n", got)


def case_an_open_that_crosses_a_held_write_reads_it(ctx):
    """A long chain of links makes the open slow. A mount elsewhere makes Linux count each link twice, up to 40."""
    in_work(ctx, "d").mkdir()
    for number in range(19):
        in_work(ctx, f"link{number}").symlink_to("d/../" * 800 + (f"link{number - 1}" if number else "log"))
    program = """
import os, threading, time
log, both, opened = os.open('log', os.O_WRONLY | os.O_CREAT), threading.Barrier(2), []
def opener():
    while both.wait() is not None:
        opened.append(os.open('link18', os.O_RDONLY))
        both.wait()
threading.excepthook = lambda failure: (os.write(2, str(failure).encode()), os._exit(1))
threading.Thread(target=opener, daemon=True).start()
for size in range(1, 41):
    both.wait()
    time.sleep(size / 32_000)
    os.write(log, b'x')
    both.wait()
    assert len(os.pread(opened[0], 99, 0)) == size
    os.close(opened.pop())"""
    with mortal_cluster(ctx, lab7=()) as site:
        finish(ctx, site.run("--on=lab7", "--recover=always", "/usr/bin/python3", "-Sc", program), 0)


def case_a_file_that_the_node_opens_has_a_held_write(ctx):
    """The node opens a file by itself only if that has not changed for a second."""
    program = """
import os, time
log = os.open('log', os.O_WRONLY | os.O_CREAT)
looks = [lambda file: len(os.pread(file, 99, 0)), lambda file: len(os.read(file, 99)),
         lambda file: os.lseek(file, 0, os.SEEK_END), lambda file: os.fstat(file).st_size]
os.write(log, b'x')
for size, look in enumerate(looks, 2):
    os.fsync(log)
    time.sleep(1.1)
    for _ in range(5):
        open('log', 'rb', 0).read()
    file = os.open('log', os.O_RDONLY)
    os.write(log, b'x')
    assert look(file) == size, size
    os.close(file)"""
    with mortal_cluster(ctx, lab7=()) as site:
        finish(ctx, site.run("--on=lab7", "--recover=always", "/usr/bin/python3", "-Sc", program), 0)

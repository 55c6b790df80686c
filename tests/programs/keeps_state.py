"""Sets up one kind of state, prints "ready", reads a line, and examines the state. It prints "kept" if all is well.

The argument names the kind. Each part of a kind is a generator that sets up before its `yield` and examines after it.
"""
import collections
import ctypes
import errno
import fcntl
import mmap
import os
import resource
import select
import signal
import socket
import struct
import sys
import threading
import time
import traceback

libc, libm = ctypes.CDLL(None, use_errno=True), ctypes.CDLL("libm.so.6")
PARTS = collections.defaultdict(list)
PAGE, LONG_S = 4096, 1000


def part_of(kind):
    return PARTS[kind].append


def same(got, wanted):
    assert got == wanted, f"{got!r:.200} instead of {wanted!r:.200}"


def longs(*values):
    return (ctypes.c_long * len(values))(*values)


def text_of(path):
    with open(path) as file:
        return file.read()


def await_true(condition):
    while not condition():
        time.sleep(0.002)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno


def fork(function):
    if pid := os.fork():
        return pid
    try:
        os._exit(function() or 0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


def status_of(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


class Beside:
    """Runs a part in another thread or process."""

    def __init__(self, part, is_thread=False):
        self.ours, theirs = socket.socketpair()

        def run():
            with theirs:
                for _ in part:
                    theirs.send(b"r")
                    theirs.recv(1)
                theirs.send(b"k")
        if is_thread:
            threading.Thread(target=run).start()
        else:
            self.pid = fork(run)
            theirs.close()
        same(self.ours.recv(1), b"r")

    def examine(self):
        self.ours.send(b"g")
        same(self.ours.recv(1), b"k")


def unchanged(look, setup=lambda: None):
    setup()
    before = look()
    yield
    same(look(), before)


def ids():
    return os.getpid(), os.getppid(), os.getpgrp(), os.getsid(0), os.getuid(), os.getgid()


@part_of("processes")
def groups_and_sessions():
    def leads_a_session():
        early = Beside(unchanged(ids))
        os.setsid()
        late = Beside(unchanged(ids, os.setpgrp))
        yield from unchanged(ids)
        early.examine(), late.examine()
        same([status_of(early.pid), status_of(late.pid)], [0, 0])
    leader = Beside(unchanged(ids, os.setpgrp))
    children = [leader, Beside(unchanged(ids, lambda: os.setpgid(0, leader.pid))), Beside(leads_a_session())]
    yield from unchanged(ids)
    for child in children:
        child.examine()
        same(status_of(child.pid), 0)


@part_of("processes")
def group_without_its_leader():
    leader = Beside(unchanged(ids, os.setpgrp))
    member = Beside(unchanged(ids, lambda: os.setpgid(0, leader.pid)))
    leader.examine(), status_of(leader.pid)
    yield
    os.killpg(leader.pid, signal.SIGTERM)
    same(status_of(member.pid), -signal.SIGTERM)


@part_of("processes")
def zombies():
    pids = [fork(lambda: 3), fork(lambda: os.kill(os.getpid(), signal.SIGUSR1))]
    for pid in pids:
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    yield
    same([status_of(pid) for pid in pids], [3, -signal.SIGUSR1])


@part_of("processes")
def stopped_child():
    pid = fork(lambda: os.kill(os.getpid(), signal.SIGSTOP) or 4)
    os.waitpid(pid, os.WUNTRACED)
    yield
    await_true(lambda: text_of(f"/proc/{pid}/stat").split()[2] in "TtZ")
    same(os.waitpid(pid, os.WNOHANG), (0, 0))
    os.kill(pid, signal.SIGCONT)
    same(status_of(pid), 4)


@part_of("processes")
def command_line():
    yield from unchanged(lambda: [text_of(f"/proc/self/{name}") for name in ("cmdline", "environ", "comm")]
                         + [os.readlink("/proc/self/exe")])


@part_of("threads")
def own_state_of_each_thread():
    def look():
        stack, name = longs(0, 0, 0), ctypes.create_string_buffer(16)
        libc.sigaltstack(None, stack), libc.prctl(16, name)
        return (threading.get_native_id(), libc.gettid(), name.value, list(stack), libm.fegetround(), 1 / float(3),
                signal.pthread_sigmask(signal.SIG_BLOCK, []))

    def thread(number):
        stack = ctypes.create_string_buffer(1 << 16)
        same(libc.sigaltstack(longs(ctypes.addressof(stack), 0, len(stack)), None), 0)
        same(libc.prctl(15, b"thread %d" % number), 0)
        same(libm.fesetround(number << 10), 0)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN + number])
        yield from unchanged(look)
    threads = [Beside(thread(number), is_thread=True) for number in (1, 2, 3)]
    yield from unchanged(look)
    for each in threads:
        each.examine()


@part_of("threads")
def rest_of_a_sleep():
    signal.signal(signal.SIGUSR2, lambda *_: None)
    rest, results = longs(0, 0), []
    thread = threading.Thread(target=lambda: results.append(libc.nanosleep(longs(LONG_S, 0), rest)))
    thread.start()
    time.sleep(0.5)  # The sleep is to be partly over.
    yield
    same(results, [])
    signal.pthread_kill(thread.ident, signal.SIGUSR2)
    thread.join()
    assert results == [-1] and LONG_S - 200 < rest[0] + rest[1] / 1e9 < LONG_S - 0.25, (results, list(rest))


@part_of("threads")
def half_done_write():
    reader, writer = os.pipe()
    data, results = os.urandom(3 << 20), []
    thread = threading.Thread(target=lambda: (results.append(os.write(writer, data)), os.close(writer)))
    thread.start()
    select.select([reader], [], [])
    yield
    with open(reader, "rb") as file:
        assert file.read() == data
    same(results, [len(data)])


@part_of("threads")
def join_and_lock():
    mutex, thread = ctypes.create_string_buffer(64), ctypes.c_ulong()
    libc.pthread_mutex_lock(mutex)
    same(libc.pthread_create(ctypes.byref(thread), None, libc.pthread_mutex_lock, mutex), 0)
    await_true(lambda: mutex.raw[0] == 2)
    yield
    same(libc.pthread_tryjoin_np(thread, None), errno.EBUSY)
    libc.pthread_mutex_unlock(mutex)
    same(libc.pthread_join(thread, None), 0)


@part_of("memory")
def private_memory():
    data = os.urandom(2 << 20)
    memory = mmap.mmap(-1, 1 << 30, mmap.MAP_PRIVATE)
    memory[5 * PAGE:5 * PAGE + len(data)] = data
    address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(memory, 5 * PAGE)))

    def child():
        memory[6 * PAGE] ^= 1
        yield
        same(memory[6 * PAGE] ^ 1, data[PAGE])
    other = Beside(child())
    same(libc.mprotect(address, PAGE, 0), 0)
    yield
    same(libc.write(os.pipe()[1], address, 1), -1)
    libc.mprotect(address, PAGE, mmap.PROT_READ)
    assert memory[:5 * PAGE + len(data) + PAGE] == bytes(5 * PAGE) + data + bytes(PAGE)
    other.examine(), status_of(other.pid)


@part_of("memory")
def shared_and_mapped_memory():
    with open("mapped", "w+b") as file:
        file.write(b"f" * 3 * PAGE), file.flush()
        shared, private = (mmap.mmap(file.fileno(), 0, flags) for flags in (mmap.MAP_SHARED, mmap.MAP_PRIVATE))
    nameless = mmap.mmap(-1, 3 * PAGE)
    nameless[PAGE:PAGE + 3] = shared[:3] = b"old"
    private[PAGE:2 * PAGE] = bytes(PAGE)

    def child():
        yield
        nameless[:3] = shared[3:6] = b"new"
    other = Beside(child())
    yield
    other.examine(), status_of(other.pid)
    same((nameless[:3], nameless[PAGE:PAGE + 3], shared[:7]), (b"new", b"old", b"oldnewf"))
    same((text_of("mapped")[:7], private[PAGE], private[2 * PAGE:2 * PAGE + 1]), ("oldnewf", 0, b"f"))


@part_of("memory")
def heap_and_stack_grow():
    libc.sbrk.restype = ctypes.c_long
    yield
    end = libc.sbrk(0)
    same(libc.sbrk(1 << 20), end)
    ctypes.memset(end, 1, 1 << 20)
    sys.setrecursionlimit(100_000)
    nested = []
    for _ in range(10_000):
        nested = [nested]
    same(len(repr(nested)), 20_002)


@part_of("signals")
def actions():
    caught = []
    signal.signal(signal.SIGUSR1, lambda *_: caught.append(1))
    signal.signal(signal.SIGUSR2, signal.SIG_IGN)
    signal.siginterrupt(signal.SIGUSR1, False)

    def action_of(number):
        action = longs(0, 0, 0, 0)
        libc.syscall(13, number, None, action, 8)
        return list(action)
    yield from unchanged(lambda: list(map(action_of, range(1, 65))))
    signal.raise_signal(signal.SIGUSR1), signal.raise_signal(signal.SIGUSR2)
    same(caught, [1])


@part_of("signals")
def pending_signals():
    numbers = {signal.SIGHUP, signal.SIGTERM, signal.SIGRTMIN}
    signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    signal.raise_signal(signal.SIGHUP), os.kill(os.getpid(), signal.SIGTERM)
    for value in 11, 12, 13:
        libc.sigqueue(os.getpid(), signal.SIGRTMIN, ctypes.c_long(value))
    yield
    same(signal.sigpending() & numbers, numbers)
    taken = list(iter(lambda: signal.sigtimedwait(numbers, 0), None))
    same([(each.si_signo, each.si_pid, each.si_status) for each in taken],
         [(signal.SIGHUP, os.getpid(), 0), (signal.SIGTERM, os.getpid(), 0)]
         + [(signal.SIGRTMIN, os.getpid(), value) for value in (11, 12, 13)])


@part_of("signals")
def interval_timers():
    kinds = signal.ITIMER_VIRTUAL, signal.ITIMER_PROF
    signal.alarm(LONG_S)
    for kind in kinds:
        signal.setitimer(kind, LONG_S, 5)
    yield
    assert LONG_S - 200 < signal.alarm(0) <= LONG_S
    for left, interval in map(signal.getitimer, kinds):
        assert LONG_S - 200 < left < LONG_S + 1 and interval == 5, (left, interval)


@part_of("signals")
def posix_timers():
    number = signal.SIGRTMIN + 1
    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
    deleted, slow, fast = timers = [ctypes.c_void_p() for _ in range(3)]
    for value, timer in enumerate(timers):
        same(libc.timer_create(time.CLOCK_MONOTONIC, longs(value, number, *[0] * 6), ctypes.byref(timer)), 0)
    libc.timer_delete(deleted)
    libc.timer_settime(slow, 0, longs(5, 0, LONG_S, 0), None)
    libc.timer_settime(fast, 0, longs(0, 20_000_000, 0, 1), None)
    yield
    setting = longs(0, 0, 0, 0)
    same((libc.timer_gettime(deleted, setting), libc.timer_gettime(slow, setting)), (-1, 0))
    assert setting[0] == 5 and LONG_S - 200 < setting[2] < LONG_S, list(setting)
    same([signal.sigtimedwait([number], 20).si_status for _ in range(4)], [2] * 4)


@part_of("settings")
def settings():
    def prctl_value(option):
        value = ctypes.c_int()
        libc.prctl(option, ctypes.byref(value))
        return value.value

    def look():
        return ([resource.getrlimit(limit) for limit in range(16)], os.umask(0o27), os.getcwd(), os.nice(0),
                os.sched_getscheduler(0), os.sched_getaffinity(0), [prctl_value(option) for option in (2, 37)],
                [libc.prctl(option, 0, 0, 0, 0) for option in (3, 30, 39, 42)], libc.personality(-1))

    def setup():
        resource.setrlimit(resource.RLIMIT_NOFILE, (100, 200))
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 30, 1 << 31))
        os.umask(0o27), os.makedirs("a b\n", exist_ok=True), os.chdir("a b\n"), os.nice(3)
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
        # The death signal, the timer slack, subreaper, no new privileges, and no huge pages.
        for option, value in (1, signal.SIGUSR1), (29, 123_456), (36, 1), (38, 1), (41, 1):
            same(libc.prctl(option, ctypes.c_long(value), *[ctypes.c_long(0)] * 3), 0)
    child = Beside(unchanged(look, setup))
    yield from unchanged(lambda: (os.nice(0), os.getcwd(), resource.getrlimit(resource.RLIMIT_NOFILE)))
    child.examine(), status_of(child.pid)


def new_file(name, flags=os.O_RDWR, content=b"0123456789"):
    with open(name, "wb") as file:
        file.write(content)
    return os.open(name, flags)


@part_of("files")
def offsets_and_flags():
    first, log = new_file("data", os.O_RDONLY | os.O_NONBLOCK), new_file("log", os.O_WRONLY | os.O_APPEND)
    copy, separate = os.dup2(first, 700), os.open("data", os.O_RDONLY)
    os.read(first, 2), os.read(separate, 7)

    def child():
        yield
        same(os.read(first, 1), b"2")
    other = Beside(child())
    yield from unchanged(lambda: [(fcntl.fcntl(fd, fcntl.F_GETFL), fcntl.fcntl(fd, fcntl.F_GETFD))
                                  for fd in (first, log, copy, separate)])
    other.examine(), status_of(other.pid)
    same([os.read(fd, 1) for fd in (copy, first, separate)], [b"3", b"4", b"7"])
    os.write(log, b"!")
    same(text_of("log"), "0123456789!")


@part_of("files")
def output_whose_mode_forbids_writing():
    fd = os.open("object", os.O_CREAT | os.O_WRONLY, 0o444)
    os.write(fd, b"old")
    yield
    os.write(fd, b"new")
    same((text_of("object"), os.stat("object").st_mode & 0o777), ("oldnew", 0o444))


@part_of("files")
def locks():
    def region(start, length):
        return struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, start, length, 0)

    def child():
        same(error_of(fcntl.flock, os.open("flock", os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB), errno.EAGAIN)
        same(error_of(fcntl.flock, os.open("flock", os.O_RDWR), fcntl.LOCK_SH | fcntl.LOCK_NB), None)
        for name, owner in ("posix", os.getppid()), ("ofd", -1):
            found = fcntl.fcntl(os.open(name, os.O_RDWR), fcntl.F_GETLK, region(0, 0))
            same(struct.unpack("hhqqi4x", found), (fcntl.F_WRLCK, 0, 2, 3, owner))
    fcntl.flock(new_file("flock"), fcntl.LOCK_SH)
    fcntl.fcntl(new_file("posix"), fcntl.F_SETLK, region(2, 3))
    fcntl.fcntl(new_file("ofd"), fcntl.F_OFD_SETLK, region(2, 3))
    yield
    same(status_of(fork(child)), 0)


@part_of("files")
def files_without_a_name():
    deleted, sealed, mapped = new_file("deleted"), os.memfd_create("sealed", os.MFD_ALLOW_SEALING), os.memfd_create("m")
    again = os.open("deleted", os.O_RDONLY)
    os.unlink("deleted"), os.read(deleted, 4), os.pwrite(deleted, b"far", 1 << 26)
    os.write(sealed, b"sealed"), fcntl.fcntl(sealed, fcntl.F_ADD_SEALS, fcntl.F_SEAL_WRITE | fcntl.F_SEAL_GROW)
    os.ftruncate(mapped, PAGE)
    memory = mmap.mmap(mapped, PAGE)
    memory[:3] = b"old"
    yield
    os.write(deleted, b"x")
    memory[3:6] = b"new"
    same([os.read(again, 6), os.pread(again, 9, 1 << 26), os.pread(sealed, 9, 0), os.read(mapped, 6)],
         [b"0123x5", b"far", b"sealed", b"oldnew"])
    same((error_of(os.write, sealed, b"x"), os.path.exists("deleted")), (errno.EPERM, False))


@part_of("channels")
def pipes():
    (reader, writer), (ended, closed), (gone, broken) = os.pipe(), os.pipe(), os.pipe()
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 1 << 18)
    data = os.urandom(200_000)
    os.write(writer, data), os.write(closed, b"last"), os.close(closed), os.close(gone)
    os.mkfifo("fifo")
    fifo = os.open("fifo", os.O_RDWR)
    os.write(fifo, b"old")
    yield
    os.write(writer, b"!"), os.write(os.open("fifo", os.O_WRONLY), b"new")
    assert os.read(reader, 1 << 18) == data + b"!"
    same([os.read(ended, 9), os.read(ended, 9), os.read(fifo, 9)], [b"last", b"", b"oldnew"])
    same((error_of(os.write, broken, b"x"), fcntl.fcntl(reader, fcntl.F_GETPIPE_SZ)), (errno.EPIPE, 1 << 18))


@part_of("channels")
def socket_pairs():
    kinds = socket.SOCK_STREAM, socket.SOCK_DGRAM, socket.SOCK_SEQPACKET
    pairs = [socket.socketpair(type=kind) for kind in kinds]
    for one, other in pairs:
        one.send(b"a"), one.send(b""), one.send(b"bc"), other.send(b"back")
    (shut, reader), (closed, orphan) = socket.socketpair(), socket.socketpair()
    shut.send(b"last"), shut.shutdown(socket.SHUT_WR), closed.send(b"last"), closed.close()
    yield
    for (one, other), messages in zip(pairs, ([b"abcd"], *[[b"a", b"", b"bc", b"d"]] * 2)):
        one.send(b"d")
        same(([other.recv(9) for _ in messages], one.recv(9)), (messages, b"back"))
    reader.send(b"open")
    same([end.recv(9) for end in (reader, reader, orphan, orphan, shut)], [b"last", b"", b"last", b"", b"open"])


@part_of("channels")
def listening_sockets():
    names = os.path.abspath("socket"), "\0" + os.getcwd()
    listeners = [socket.create_server(name, family=socket.AF_UNIX) for name in names]

    def connect(name, listener):
        client = socket.socket(socket.AF_UNIX)
        client.connect(name), client.send(b"hello")
        return client, listener.accept()[0]
    old = list(map(connect, names, listeners))
    yield
    same([served.recv(9) for _, served in old + list(map(connect, names, listeners))], [b"hello"] * 4)


@part_of("channels")
def pidfds():
    pid = fork(signal.pause)
    pidfd = os.pidfd_open(pid)
    yield
    signal.pidfd_send_signal(pidfd, signal.SIGKILL)
    same(os.waitid(os.P_PIDFD, pidfd, os.WEXITED).si_pid, pid)


@part_of("descriptors")
def event_descriptors():
    counter, semaphore = os.eventfd(0), os.eventfd(2, os.EFD_SEMAPHORE | os.EFD_NONBLOCK)
    os.eventfd_write(counter, 1 << 40)
    slow, expired = (libc.timerfd_create(time.CLOCK_MONOTONIC, 0) for _ in range(2))
    libc.timerfd_settime(slow, 1, longs(5, 0, int(time.monotonic()) + LONG_S, 0), None)
    libc.timerfd_settime(expired, 0, longs(0, 0, 0, 1), None)
    select.select([expired], [], [])
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    signals = libc.signalfd(-1, longs(1 << signal.SIGUSR1 - 1, *[0] * 15), 0)
    poller = select.epoll()
    for fd in counter, slow, expired, signals:
        poller.register(fd, select.EPOLLIN)
    poller.register(semaphore, select.EPOLLIN | select.EPOLLONESHOT)
    assert (semaphore, select.EPOLLIN) in poller.poll(0)
    yield
    os.kill(os.getpid(), signal.SIGUSR1)
    same(sorted(fd for fd, _ in poller.poll(0)), [counter, expired, signals])
    same([os.eventfd_read(fd) for fd in (counter, semaphore, semaphore, expired)], [1 << 40, 1, 1, 1])
    same((error_of(os.eventfd_read, semaphore), os.read(signals, 128)[0]), (errno.EAGAIN, signal.SIGUSR1))
    setting = longs(0, 0, 0, 0)
    libc.timerfd_gettime(slow, setting)
    assert setting[0] == 5 and LONG_S - 200 < setting[2] < LONG_S, list(setting)


@part_of("descriptors")
def modes_of_event_counters():
    counters = {(count, mode): os.eventfd(count, mode) for count in range(4) for mode in (0, os.EFD_SEMAPHORE)}
    yield
    for (count, mode), fd in counters.items():
        os.eventfd_write(fd, 2)
        taken = []
        while select.select([fd], [], [], 0)[0]:
            taken.append(os.eventfd_read(fd))
        same(taken, [1] * (count + 2) if mode else [count + 2])


@part_of("descriptors")
def half_read_directory():
    os.mkdir("many")
    names = [f"{number:0200}" for number in range(400)]
    for name in names:
        os.close(os.open(f"many/{name}", os.O_CREAT))
    entries, place = os.scandir("many"), os.open("many", os.O_PATH)
    first = next(entries)
    yield
    same(sorted(entry.name for entry in (first, *entries)), names)
    same(os.stat(names[0], dir_fd=place).st_size, 0)


@part_of("descriptors")
def files_of_the_kernel():
    null, zero, full = (os.open("/dev/" + name, os.O_RDWR) for name in ("null", "zero", "full"))
    paths = "/proc/self/comm", "/proc/sys/kernel/ostype", "/sys/devices/system/cpu/possible"
    texts = [os.open(path, os.O_RDONLY) for path in paths]
    os.read(texts[1], 2)
    yield
    same((os.read(null, 1), os.read(zero, 1), error_of(os.write, full, b"x")), (b"", b"\0", errno.ENOSPC))
    same([os.read(fd, 99).decode() for fd in texts], [text_of(paths[0]), "nux\n", text_of(paths[2])])


def main():
    parts = [part() for part in PARTS[sys.argv[1]]]
    assert parts
    for part in parts:
        next(part)
    print("ready", flush=True)
    os.read(0, 1)
    for part in parts:
        try:
            next(part, None)
        except (AssertionError, OSError):
            traceback.print_exc()
    print("kept", flush=True)
    os._exit(7)


main()

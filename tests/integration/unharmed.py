"""Whatever the user asks for, and whether or not it can be done, the process comes to no harm."""
import contextlib
import itertools
import json
import os
import signal
import struct

from attaching import ask, attach, end_of_attach, place_of, refused
from context import FAR_MODES, guest_of, read_line, supervisor_of, tracer_of, wait_until
from fake_node import FakeNode
from harness.frames import ARRIVAL, EXPECT, EXPECTED, KILL, USED
from harness.member import Member
from programs import compiled

HEADERS = "#define _GNU_SOURCE\n" + "".join(f"#include <{name}.h>\n" for name in (
    "fcntl", "poll", "pthread", "signal", "stdio", "string", "sys/auxv", "sys/epoll", "sys/ioctl", "sys/mman",
    "sys/sendfile", "sys/socket", "sys/syscall", "sys/uio", "sys/un", "unistd"))

WITHOUT_VDSO = HEADERS + r"""
static volatile int traps;
static void count(int number) { traps += number == SIGTRAP; }
int main(int argc, char **argv) {
    void *vdso = (void *)getauxval(AT_SYSINFO_EHDR);
    if (strstr(argv[1], "handler")) signal(SIGTRAP, count);
    if (strstr(argv[1], "unmapped")) munmap(vdso, 8192);
    if (strstr(argv[1], "protected")) mprotect(vdso, 8192, PROT_READ);
    char line[16];
    write(1, "ready\n", 6);
    long got = read(0, line, sizeof line);
    if (strstr(argv[1], "handler")) raise(SIGTRAP);
    printf("%ld %d\n", got, traps);
}"""

WAITS_IN_A_THREAD = HEADERS + r"""
static int ends[2], others[2], listener;
static struct sockaddr_un address = {AF_UNIX, "socket"};
static volatile int waiter;
static void *waits(void *how) {
    char byte;
    struct epoll_event event = {EPOLLIN};
    int epoll = epoll_create1(0);
    epoll_ctl(epoll, EPOLL_CTL_ADD, ends[0], &event);
    waiter = gettid();
    if (!strcmp(how, "accept")) return (void *)(long)(accept(listener, 0, 0) >= 0);
    if (!strcmp(how, "splice")) return (void *)splice(ends[0], 0, others[1], 0, 1, 0);
    if (!strcmp(how, "tee")) return (void *)tee(ends[0], others[1], 1, 0);
    if (!strcmp(how, "poll")) return (void *)(long)poll(&(struct pollfd){ends[0], POLLIN}, 1, -1);
    if (!strcmp(how, "epoll")) return (void *)(long)epoll_wait(epoll, &event, 1, -1);
    return (void *)read(ends[0], &byte, 1);
}
int main(int argc, char **argv) {
    char byte;
    void *result;
    pthread_t thread;
    pipe(ends), pipe(others), unlink("socket");
    listener = socket(AF_UNIX, SOCK_STREAM, 0);
    bind(listener, (void *)&address, sizeof address), listen(listener, 1);
    pthread_create(&thread, 0, waits, argv[1]);
    while (!waiter) usleep(1000);
    dprintf(1, "%d\n", waiter);
    read(0, &byte, 1);
    syscall(SYS_vmsplice, -1, 0, 0, 0);       /* only home can make this call */
    dprintf(1, "home\n");
    read(0, &byte, 1);
    write(ends[1], "x", 1);
    connect(socket(AF_UNIX, SOCK_STREAM, 0), (void *)&address, sizeof address);
    pthread_join(thread, &result);
    printf("%ld\n", (long)result);
}"""
CALL_NUMBERS = {"accept": "43", "poll": "7", "epoll": "232", "read": "0", "splice": "275", "tee": "276"}

# A thread makes one call, which can't end before the main thread serves the other end. Each byte on standard input is a
# step: it comes home; "p" serves a part, "s" signals the thread, "c" closes the other end, and "x" serves all.
TRANSFERS_IN_A_THREAD = HEADERS + r"""
enum { BYTES = 2000000, PART = 300000 };
static char data[BYTES], got[BYTES + 1], *how;
static int ends[2], file, receives;
static int mover;
static pthread_barrier_t begun;
static int is(const char *name) { return !strcmp(how, name); }
static void nothing(int number) {}
static long call(char *at, struct iovec *pieces) {
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = 5};
    off_t offset = 0;
    if (is("writev")) return writev(ends[1], pieces, 5);
    if (is("send")) return send(ends[1], at, BYTES, 0);
    if (is("sendmsg")) return sendmsg(ends[1], &message, 0);
    if (is("recv")) return recv(ends[1], at, BYTES, MSG_WAITALL);
    if (is("recvmsg")) return recvmsg(ends[1], &message, MSG_WAITALL);
    if (is("sendfile")) return sendfile(ends[1], file, &offset, BYTES) == offset ? offset : -2;
    register long number asm("rax") = SYS_write, to asm("rdi") = ends[1];
    register long from asm("rsi") = (long)at, bytes asm("rdx") = BYTES;
    asm volatile("syscall" : "+r"(number), "+r"(to), "+r"(from), "+r"(bytes) : : "rcx", "r11", "memory");
    long result = number;
    return from == (long)at && bytes == BYTES ? result : -2;
}
static void *moves(void *unused) {
    char *at = receives ? got : data;
    struct iovec pieces[] = {{at, 100}, {at + 100, 900000}, {at, 0}, {at + 900100, 7}, {at + 900107, BYTES - 900107}};
    struct iovec before[5];
    memcpy(before, pieces, sizeof before);
    mover = gettid();
    pthread_barrier_wait(&begun);
    long result = call(at, pieces);
    close(ends[1]);
    return (void *)(memcmp(before, pieces, sizeof before) ? -3 : result);
}
static long serve(long done, long until) {
    for (long n = 1; done < until && n > 0; done += n)
        n = receives ? write(ends[0], data + done, until - done) : read(ends[0], got + done, until - done);
    return done;
}
int main(int argc, char **argv) {
    char step;
    void *result;
    pthread_t thread;
    how = argv[1], receives = !strncmp(how, "recv", 4);
    for (int i = 0; i < BYTES; i++) data[i] = i * 7 + i / 251;
    write(file = open("data", O_RDWR | O_CREAT, 0600), data, BYTES);
    signal(SIGPIPE, SIG_IGN), signal(SIGUSR1, nothing);
    if (!strncmp(how, "write", 5)) pipe(ends);
    else socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    pthread_barrier_init(&begun, 0, 2), pthread_create(&thread, 0, moves, 0), pthread_barrier_wait(&begun);
    long done = serve(0, 1000);
    dprintf(1, "%d\n", mover);
    read(0, &step, 1);
    syscall(SYS_vmsplice, -1, 0, 0, 0);       /* only home can make this call */
    dprintf(1, "home\n");
    while (read(0, &step, 1) == 1 && step == 'p') done = serve(done, done + PART), dprintf(1, "served\n");
    if (step == 's') pthread_kill(thread, SIGUSR1), pthread_join(thread, &result);
    if (step == 'c') ioctl(ends[0], FIONREAD, &file), close(ends[0]);
    else done = serve(done, BYTES + !receives);
    if (step != 's') pthread_join(thread, &result);
    int agrees = step == 'c' ? (long)result == done + file : (long)result == done;
    printf("%s, %s\n", !agrees ? "miscounted" : done == BYTES ? "whole" : "short",
           memcmp(data, got, done) ? "damaged" : "intact");
}"""
TRANSFERS = {"write": "1", "writev": "20", "send": "44", "sendmsg": "46", "recv": "45", "recvmsg": "47",
             "sendfile": "40"}
PPOLL = "271"  # A detached thread waits in it before the rest of its transfer.

HOLDS_A_LOCK = HEADERS + r"""
int main(void) {
    int file = open("lock", O_RDWR | O_CREAT, 0600);
    ftruncate(file, 4096);
    pthread_mutex_t *mutex = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    pthread_mutexattr_t kind;
    pthread_mutexattr_init(&kind), pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(mutex, &kind), pthread_mutex_lock(mutex);
    write(1, "ready\n", 6);
    return read(0, &file, 1);
}"""


def started(ctx, words):
    """The process and its first line."""
    process = ctx.start(words)
    return process, read_line(process.stdout.fileno(), ctx.stage.timeout_s)


def built(ctx, source, *options):
    program = compiled(ctx, source, "-w", *options)
    if not program and not compiled(ctx, "int main(void) { return 0; }", *options):
        ctx.skip(f"gcc can't build a program with {options}")
    assert program, "the test's own program does not compile"
    return program


def case_attach_refuses_a_process_without_a_vdso(ctx):
    program = built(ctx, WITHOUT_VDSO)
    for how, handler in itertools.product(("unmapped", "protected"), ("", ",handler")):
        process, _ = started(ctx, [program, how + handler])
        said = refused(ctx, "attach", process.pid, "--to", ctx.stage.node().address)
        ctx.expect(b"vDSO" in said, f"{how}{handler}: {said!r}")
        ctx.expect(tracer_of(process.pid) == 0, f"{how}{handler}: it is still traced")
        result = ctx.end(process, b"on\n")
        ctx.expect(result == (0, b"3 1\n" if handler else b"3 0\n", b""), f"{how}{handler}: {result}")


@contextlib.contextmanager
def worker_stopped(pid):
    """Nothing of this guest can come home meanwhile."""
    worker = tracer_of(guest_of(pid))
    os.kill(worker, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(worker, signal.SIGCONT)


def case_no_number_of_interrupts_ends_an_attached_process(ctx):
    for number in signal.SIGINT, signal.SIGTERM:
        process, _ = started(ctx, [ctx.guest("outsider")])
        attached = attach(ctx, process.pid)
        read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
        with worker_stopped(process.pid):
            for wanted in b"asked to end", b"still waiting", b"still waiting", b"still waiting":
                attached.send_signal(number)
                said = read_line(attached.stderr.fileno(), ctx.stage.timeout_s)
                ctx.expect(wanted in said and b"1 process comes home" in said, f"{number!r}: attach said {said!r}")
        end_of_attach(ctx, attached)
        ctx.expect(tracer_of(process.pid) == 0, f"{number!r}: it is still traced")
        result = ctx.end(process, b"x")
        ctx.expect(result == (5, b"read 1\n", b""), f"{number!r}: {result}")


def case_interrupted_attach_calls_the_move_off(ctx):
    """The node never gets further than the image, so the process can only go on if home gives the move up."""
    node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    process, _ = started(ctx, [ctx.guest("outsider")])
    attached = ctx.start([ctx.stage.omxsup, "attach", str(process.pid), "--to=" + node.address])
    node.take_link()
    node.expect(EXPECT)
    node.link.send(EXPECTED, struct.pack("<i", process.pid) + b"\0\0")
    node.expect(USED), node.expect(ARRIVAL)
    attached.send_signal(signal.SIGINT)
    node.expect(KILL)
    end_of_attach(ctx, attached)
    node.close()
    result = ctx.end(process, b"x")
    ctx.expect(result == (5, b"read 1\n", b""), f"it ended with {result}")


SEALS_AFTER_A_BYTE = HEADERS + r"""
int main(void) {
    int fd = memfd_create("sealed", MFD_ALLOW_SEALING);
    ftruncate(fd, 4096);
    char *memory = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    write(1, "ready\n", 6);
    read(0, memory, 1);
    munmap(memory, 4096);
    dprintf(1, "%d\n", fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE));
}"""


def case_an_aborted_move_leaves_no_mapping_of_a_shared_file(ctx):
    """The node never says that it has dropped its copy."""
    node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
    process, _ = started(ctx, [built(ctx, SEALS_AFTER_A_BYTE)])
    attached = ctx.start([ctx.stage.omxsup, "attach", str(process.pid), "--to=" + node.address])
    node.take_link()
    node.expect(EXPECT)
    node.link.send(EXPECTED, struct.pack("<i", process.pid) + b"\0\0")
    node.expect(USED), node.expect(ARRIVAL)
    os.write(process.stdin.fileno(), b"x")
    attached.send_signal(signal.SIGINT)
    node.expect(KILL)
    result = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(result == b"0\n", f"F_SEAL_WRITE gives {result!r}")
    end_of_attach(ctx, attached)
    node.close()
    ctx.end(process)


def call_of(pid, tid):
    with open(f"/proc/{pid}/task/{tid}/syscall") as file:
        return file.read().split()[0]


def come_home_with_a_waiting_thread(ctx, program, call):
    number = (CALL_NUMBERS | TRANSFERS)[call]
    process, tid = started(ctx, ctx.stage.words("remote", [program, call], ["--grace=2"]))
    wait_until(ctx, lambda: call_of(process.pid, int(tid)) == number, f"its thread is not in {call}")
    os.write(process.stdin.fileno(), b"x")
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"home\n", f"{call}: it is not home")
    return process


def case_detach_after_coming_home_with_a_waiting_thread(ctx):
    program = built(ctx, WAITS_IN_A_THREAD, "-pthread")
    for call in CALL_NUMBERS:
        process = come_home_with_a_waiting_thread(ctx, program, call)
        ask(ctx, "detach", process.pid)
        tracers = [tracer_of(int(tid)) for tid in os.listdir(f"/proc/{process.pid}/task")]
        ctx.expect(tracers == [0, 0], f"{call}: its threads are traced by {tracers}")
        result = ctx.end(process, b"x")
        ctx.expect(result == (0, b"1\n", b""), f"{call}: {result}")


def has_a_deputy(pid):
    with open(f"/proc/{pid}/maps") as file:
        return "memfd:omxsup " in file.read()


def case_process_with_a_waiting_thread_outlives_its_supervisor(ctx):
    program = built(ctx, WAITS_IN_A_THREAD, "-pthread")
    for call, number in zip(CALL_NUMBERS, itertools.cycle((signal.SIGKILL, signal.SIGABRT)), strict=False):
        process = come_home_with_a_waiting_thread(ctx, program, call)
        pid = process.pid
        wait_until(ctx, lambda pid=pid: not has_a_deputy(pid), f"{call}: a thread is still in the deputy")
        place_of(ctx, pid)                                 # the supervisor answers when the move is complete
        os.kill(supervisor_of(pid), number)
        wait_until(ctx, lambda pid=pid: tracer_of(pid) == 0, f"{call}: it is still traced")
        status, out, _ = ctx.end(process, b"x")
        ctx.expect((status, out) == (0, b"1\n"), f"{call}: {number!r}: {status} {out!r}")


def come_home_in_a_transfer(ctx, program, call):
    process = come_home_with_a_waiting_thread(ctx, program, call)
    wait_until(ctx, lambda: not has_a_deputy(process.pid), f"{call}: a thread is still in the deputy")
    place_of(ctx, process.pid)                             # the supervisor answers when the move is complete
    return process


def wait_for_the_transfer_to_block(ctx, pid, call):
    tid = next(tid for tid in os.listdir(f"/proc/{pid}/task") if int(tid) != pid)

    def blocks():
        with open(f"/proc/{pid}/task/{tid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] == "S" and call_of(pid, tid) in (TRANSFERS[call], PPOLL)
    wait_until(ctx, blocks, f"its thread does not go on with {call}")
    return int(tid)


def serve_a_part(ctx, process, call):
    os.write(process.stdin.fileno(), b"p")
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"served\n", f"{call}: no part was served")


def kill_supervisor_in_a_transfer(ctx, pid, call):
    tid = wait_for_the_transfer_to_block(ctx, pid, call)
    os.kill(tracer_of(tid), signal.SIGKILL)
    wait_until(ctx, lambda: tracer_of(tid) == 0, f"{call}: it is still traced")


def expect_outcome(ctx, process, step, wanted, call):
    status, out, _ = ctx.end(process, step)
    ctx.expect((status, out) == (0, wanted), f"{call}: {status} {out!r}")


def case_half_done_transfer_outlives_its_supervisor(ctx):
    program = built(ctx, TRANSFERS_IN_A_THREAD, "-pthread")
    in_the_last_iovec = [("writev", 4), ("sendmsg", 4)]
    for call, parts in [(call, 0) for call in TRANSFERS] + in_the_last_iovec:
        process = come_home_in_a_transfer(ctx, program, call)
        for _ in range(parts):
            serve_a_part(ctx, process, call)
        kill_supervisor_in_a_transfer(ctx, process.pid, call)
        expect_outcome(ctx, process, b"x", b"whole, intact\n", call)


def case_half_done_transfer_goes_on_at_home_among_ignored_signals(ctx):
    program = built(ctx, TRANSFERS_IN_A_THREAD, "-pthread")
    for call in TRANSFERS:
        process = come_home_in_a_transfer(ctx, program, call)
        for _ in range(4):
            serve_a_part(ctx, process, call)
            os.kill(wait_for_the_transfer_to_block(ctx, process.pid, call), signal.SIGWINCH)
        expect_outcome(ctx, process, b"x", b"whole, intact\n", call)


def case_half_done_write_that_is_cut_short_at_home_counts_all_parts(ctx):
    program = built(ctx, TRANSFERS_IN_A_THREAD, "-pthread")
    for call, step, killed in itertools.product(("write", "writev"), (b"s", b"c"), (False, True)):
        process = come_home_in_a_transfer(ctx, program, call)
        serve_a_part(ctx, process, call)
        wait_for_the_transfer_to_block(ctx, process.pid, call)
        if killed:
            kill_supervisor_in_a_transfer(ctx, process.pid, call)
        expect_outcome(ctx, process, step, b"short, intact\n", f"{call}, {step}, {killed=}")


def case_detach_and_migrate_home_in_a_half_done_transfer(ctx):
    program = built(ctx, TRANSFERS_IN_A_THREAD, "-pthread")
    for call, command in itertools.product(("writev", "sendmsg", "recvmsg"), ("detach", "migrate")):
        process, tid = started(ctx, ctx.stage.words("remote", [program, call]))
        pid = process.pid
        wait_for_the_transfer_to_block(ctx, pid, call)
        ask(ctx, command, pid, *(["home"] if command == "migrate" else []))
        ctx.expect(not has_a_deputy(pid), f"{call}: after {command} a thread is still in the deputy")
        if command == "detach":
            ctx.expect((tracer_of(pid), tracer_of(int(tid))) == (0, 0), f"{call}: it is still traced")
        expect_outcome(ctx, process, b"xx", b"home\nwhole, intact\n", f"{call}, {command}")


WRITES_UNDER_A_TIMER = HEADERS + r"""
#include <sys/time.h>
static char block[1500000];
static void tick(int number) {}
int main(void) {
    int ends[2];
    pipe(ends);
    if (!fork()) {
        close(ends[1]);
        while (read(ends[0], block, 30000) > 0) usleep(1000);
        return 0;
    }
    signal(SIGALRM, tick);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 1000}, {0, 1000}}, 0);
    write(1, "ready\n", 6);
    while (poll(&(struct pollfd){0, POLLIN}, 1, 0) <= 0) write(ends[1], block, sizeof block);
    puts("done");
}"""


def case_detach_ends_when_a_signal_ends_the_write_that_it_waits_for(ctx):
    program = built(ctx, WRITES_UNDER_A_TIMER)
    head = Member(ctx.stage, "head").found()
    # The signal has to come between two stops, which it does in about one round of eight.
    for _ in range(30):
        process, _ = started(ctx, head.words("run", "--", program))
        head.omxsup("detach", process.pid)
        ctx.expect(tracer_of(process.pid) == 0, "it is still traced")
        ctx.expect(ctx.end(process, b"x") == (0, b"done\n", b""), "it has not ended well")


def case_half_done_transfer_survives_a_second_migration(ctx):
    program = built(ctx, TRANSFERS_IN_A_THREAD, "-pthread")
    for call in "writev", "recvmsg":
        process, _ = started(ctx, ctx.stage.words("remote", [program, call]))
        wait_for_the_transfer_to_block(ctx, process.pid, call)
        ask(ctx, "detach", process.pid)
        wait_for_the_transfer_to_block(ctx, process.pid, call)
        attached = attach(ctx, process.pid)                # the thread leaves in its frame
        read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
        wait_for_the_transfer_to_block(ctx, process.pid, call)
        expect_outcome(ctx, process, b"xx", b"home\nwhole, intact\n", call)
        end_of_attach(ctx, attached)


def lock_word(ctx):
    with open(os.path.join(ctx.stage.work, "lock"), "rb") as file:
        return struct.unpack("<I", file.read(4))[0]


def case_robust_mutex_is_released_only_by_the_real_end(ctx):
    owner_died = 0x40000000
    process, _ = started(ctx, [built(ctx, HOLDS_A_LOCK)])
    attached = attach(ctx, process.pid)
    read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
    for place in "home", "testnode", "home":
        ask(ctx, "migrate", process.pid, place)
        ctx.expect(lock_word(ctx) == process.pid, f"at {place} the lock word is {lock_word(ctx):#x}")
    ask(ctx, "migrate", process.pid, "testnode")               # Reading the word now would bring it home again.
    process.kill()
    process.communicate()
    ctx.expect(lock_word(ctx) == owner_died, f"after its end the lock word is {lock_word(ctx):#x}")
    end_of_attach(ctx, attached)


def case_thread_sanitizer_program_stays_at_home(ctx):
    source = HEADERS + r"""int main(void) {
        int file = open("big", O_RDWR | O_CREAT, 0600);
        ftruncate(file, 1 << 20);
        *(char *)mmap(0, 1 << 20, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0) = 1;
        puts("written");
    }"""
    stats = os.path.join(ctx.stage.work, "stats")
    for options, mode in zip(([], ["-static-libtsan", "-s"]), FAR_MODES, strict=True):
        # This runtime can't cope with every random address layout, natively either.
        command = ["setarch", "-R", built(ctx, source, "-fsanitize=thread", *options)]
        result = ctx.run(ctx.stage.words(mode, command, ["--stats=" + stats]))
        ctx.expect(result == (0, b"written\n", b""), f"{options}: {result}")
        with open(stats) as file:
            reasons = [entry["reason"] for entry in json.load(file)["processes"] if entry["where"] == "home"]
        ctx.expect(any("sanitizer" in reason for reason in reasons), f"{options}: the reasons are {reasons}")

"""A call that has moved some of its bytes ends as it does natively, whatever has happened to its process since."""
import itertools
import os
import pathlib
import signal
import time

from attaching import ask, attach, end_of_attach, place_of, refused
from context import read_line, tracer_of, wait_until
from unharmed import HEADERS, built, started

CALLS = "write writev pwritev2 send sendmsg sendmsg+fd sendfile recv recvmsg".split()
TCP_CALLS = [call.removesuffix("+fd") for call in CALLS]
# Those calls, and the ppoll in which a thread may wait for them.
BLOCKING = {"1", "20", "328", "44", "46", "40", "45", "47", "271"}

# Each call blocks half way in a thread of its own. Then a byte on standard input says how all of them end: "s" by a
# handler with SA_RESTART, and "x" because the other end serves them. The senders share one array of iovecs.
# With -DTCP all calls use TCP, and "r" resets their connections.
TRANSFERS = HEADERS + r"""
#include <errno.h>
#include <netinet/in.h>
enum { BYTES = 1500000, FIRST = 1000 };
static char data[BYTES];
static struct iovec shared[] = {{data, 10}, {data + 10, 700000}, {data, 0}, {data + 700010, BYTES - 700010}};
static struct transfer {
    char *name, got[BYTES + 1];
    int ends[2], receives, descriptors, error;
    long served;
    _Atomic int returned;
    pthread_t thread;
} all[16];
static int file;
static char step;
static void connect_ends(int *ends) {
    struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    int listener = socket(AF_INET, SOCK_STREAM, 0), room = 65536;
    ends[1] = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_RCVBUF, &room, sizeof room);
    setsockopt(ends[1], SOL_SOCKET, SO_SNDBUF, &room, sizeof room);
    bind(listener, (void *)&address, sizeof address), listen(listener, 1);
    getsockname(listener, (void *)&address, &(socklen_t){sizeof address});
    connect(ends[1], (void *)&address, sizeof address);
    ends[0] = accept(listener, 0, 0);
    close(listener);
}
static void nothing(int number) {}
static long call(struct transfer *t) {
    int fd = t->ends[1];
    char control[CMSG_SPACE(sizeof file)] = {0};
    struct iovec own[] = {{t->got, 10}, {t->got + 10, 700000}, {t->got + 700010, BYTES - 700010}};
    struct msghdr message = {.msg_iov = shared, .msg_iovlen = 4};
    if (!strcmp(t->name, "write")) return write(fd, data, BYTES);
    if (!strcmp(t->name, "writev")) return writev(fd, shared, 4);
    if (!strcmp(t->name, "pwritev2")) return pwritev2(fd, shared, 4, -1, 0);
    if (!strcmp(t->name, "send")) return send(fd, data, BYTES, 0);
    if (!strcmp(t->name, "sendmsg")) return sendmsg(fd, &message, 0);
    if (!strcmp(t->name, "sendfile")) return sendfile(fd, file, &(off_t){0}, BYTES);
    if (!strcmp(t->name, "recv")) return recv(fd, t->got, BYTES, MSG_WAITALL);
    if (t->receives) return recvmsg(fd, &(struct msghdr){.msg_iov = own, .msg_iovlen = 3}, MSG_WAITALL);
    message.msg_control = control, message.msg_controllen = sizeof control;
    *CMSG_FIRSTHDR(&message) = (struct cmsghdr){CMSG_LEN(sizeof file), SOL_SOCKET, SCM_RIGHTS};
    memcpy(CMSG_DATA(CMSG_FIRSTHDR(&message)), &file, sizeof file);
    return sendmsg(fd, &message, 0);
}
static void *transfers(void *argument) {
    struct transfer *t = argument;
    long result = call(t);
    t->returned = 1;
    if (step == 'r' && (t->receives ? read(t->ends[1], t->got, 1) : write(t->ends[1], data, 1)) < 0) t->error = errno;
    close(t->ends[1]);
    return (void *)result;
}
static long take(struct transfer *t, long bytes) {
    char control[64];
    struct msghdr message = {.msg_iov = &(struct iovec){t->got + t->served, bytes}, .msg_iovlen = 1,
                             .msg_control = control, .msg_controllen = sizeof control};
    if (strstr(t->name, "write")) return read(t->ends[0], t->got + t->served, bytes);
    long got = recvmsg(t->ends[0], &message, 0);
    t->descriptors += message.msg_controllen > 0;
    return got;
}
static void serve(struct transfer *t, long until) {
    for (long n; t->served < until; t->served += n) {
        n = t->receives ? write(t->ends[0], data + t->served, until - t->served) : take(t, until - t->served);
        if (n <= 0) return;
    }
}
int main(int count, char **names) {
    for (int i = 0; i < BYTES; i++) data[i] = i * 11 + i / 253;
    write(file = open("data", O_RDWR | O_CREAT, 0600), data, BYTES);
    signal(SIGPIPE, SIG_IGN);
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = nothing, .sa_flags = SA_RESTART}, 0);
    for (struct transfer *t = all; (t->name = *++names); t++) {
        t->receives = !strncmp(t->name, "recv", 4);
#ifdef TCP
        connect_ends(t->ends);
#else
        strstr(t->name, "write") ? pipe(t->ends) : socketpair(AF_UNIX, SOCK_STREAM, 0, t->ends);
#endif
        pthread_create(&t->thread, 0, transfers, t);
        serve(t, FIRST);
    }
    write(1, "ready\n", 6);
    read(0, &step, 1);
    for (struct transfer *t = all; t->name; t++) {
        void *result;
        int early = t->returned;
        if (step == 'r') {
            setsockopt(t->ends[0], SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
            close(t->ends[0]), pthread_join(t->thread, &result);
            /* The kernel's sendfile works in parts, and may take the error itself. */
            int is_told = t->error == ECONNRESET || !strcmp(t->name, "sendfile");
            dprintf(1, "%s %s\n", t->name, !early && (long)result > 0 && is_told ? "reset" : "wrong");
            continue;
        }
        if (step == 's') pthread_kill(t->thread, SIGUSR1), pthread_join(t->thread, &result);
        if (step != 's' || !t->receives) serve(t, BYTES + !t->receives);
        if (step != 's') pthread_join(t->thread, &result);
        int is_right = (long)result == t->served && !memcmp(data, t->got, t->served) &&
                       t->descriptors == !!strchr(t->name, '+');
        dprintf(1, "%s %s\n", t->name, early ? "early" : !is_right ? "wrong" : t->served == BYTES ? "whole" : "short");
    }
}"""

TIME_OUT_S = 6
TIMES_OUT = HEADERS + r"""
#include <stdlib.h>
#include <time.h>
static char data[1500000];
static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}
int main(int count, char **words) {
    int ends[2];
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    setsockopt(ends[0], SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){atoi(words[2])}, sizeof(struct timeval));
    struct msghdr message = {.msg_iov = &(struct iovec){data, sizeof data}, .msg_iovlen = 1};
    dprintf(1, "%f\n", now());
    long sent = strcmp(words[1], "send") ? sendmsg(ends[0], &message, 0) : send(ends[0], data, sizeof data, 0);
    dprintf(1, "%ld %f\n", sent, now());
    return read(0, data, 1);
}"""

# A thread has half of what it waits for. The main thread sends the other half when it reads a byte.
INDIVISIBLE = HEADERS + r"""
static int ends[2];
static void *receives(void *how) {
    char bytes[2], control[64];
    struct iovec pieces[] = {{bytes, 1}, {bytes + 1, 1}};
    struct mmsghdr two[] = {{{.msg_iov = pieces, .msg_iovlen = 1}}, {{.msg_iov = pieces + 1, .msg_iovlen = 1}}};
    struct msghdr one = {.msg_iov = pieces, .msg_iovlen = 2, .msg_control = control, .msg_controllen = sizeof control};
    return (void *)(strcmp(how, "recvmmsg") ? recvmsg(ends[0], &one, MSG_WAITALL) : recvmmsg(ends[0], two, 2, 0, 0));
}
int main(int count, char **words) {
    char step;
    void *result;
    pthread_t thread;
    socketpair(AF_UNIX, strcmp(words[1], "recvmmsg") ? SOCK_STREAM : SOCK_DGRAM, 0, ends);
    write(ends[1], "a", 1);
    pthread_create(&thread, 0, receives, words[1]);
    write(1, "ready\n", 6);
    read(0, &step, 1);
    write(ends[1], "b", 1);
    pthread_join(thread, &result);
    printf("%ld\n", (long)result);
}"""


def blocked_threads(pid, numbers):
    found = []
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        try:
            sleeps = (task / "stat").read_text().rpartition(")")[2].split()[0] == "S"
            if sleeps and (task / "syscall").read_text().split()[0] in numbers:
                found.append(int(task.name))
        except OSError:
            continue  # It has ended, which the caller notices.
    return found


def wait_until_blocked(ctx, pid, count=len(CALLS), numbers=BLOCKING):
    wait_until(ctx, lambda: len(blocked_threads(pid, numbers)) == count, f"not all {count} threads are in their calls")


def leave(ctx, pid):
    attached = attach(ctx, pid)
    ctx.expect(b"is away" in read_line(attached.stdout.fileno(), ctx.stage.timeout_s), "it has not left")
    return attached


def expect_ends(ctx, process, step, where, calls=CALLS):
    wait_until_blocked(ctx, process.pid)
    end = {b"s": "short", b"x": "whole", b"r": "reset"}[step]
    wanted = "".join(f"{call} {end}\n" for call in calls).encode()
    out, _ = process.communicate(step, timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, out) == (0, wanted), f"{where}, {step}: {process.returncode} {out!r}")


def case_half_done_calls_end_on_the_node_as_they_do_natively(ctx):
    program = built(ctx, TRANSFERS, "-pthread")
    for step in b"s", b"x":
        process, _ = started(ctx, [program, *CALLS])
        expect_ends(ctx, process, step, "natively")
        process, _ = started(ctx, [program, *CALLS])
        wait_until_blocked(ctx, process.pid)
        attached = leave(ctx, process.pid)
        expect_ends(ctx, process, step, "on the node")
        end_of_attach(ctx, attached)


def case_half_done_calls_end_back_at_home_as_they_do_natively(ctx):
    program = built(ctx, TRANSFERS, "-pthread")
    for step in b"s", b"x":
        process, _ = started(ctx, ctx.stage.words("remote", [program, *CALLS]))
        for place in "home", "testnode", "home":
            wait_until_blocked(ctx, process.pid)
            ask(ctx, "migrate", process.pid, place)
        expect_ends(ctx, process, step, "back at home")


def case_half_done_calls_end_after_a_detach_as_they_do_natively(ctx):
    program = built(ctx, TRANSFERS, "-pthread")
    for step, times in itertools.product((b"s", b"x"), (1, 2)):
        process, _ = started(ctx, ctx.stage.words("remote", [program, *CALLS]))
        for again in range(times):
            attached = leave(ctx, process.pid) if again else None
            wait_until_blocked(ctx, process.pid)
            ask(ctx, "detach", process.pid)
            if attached:
                end_of_attach(ctx, attached)
            wait_until_blocked(ctx, process.pid)
        ctx.expect(not any(map(tracer_of, blocked_threads(process.pid, BLOCKING))), "a thread is still traced")
        expect_ends(ctx, process, step, f"detached {times} times")


def case_half_done_calls_go_on_after_ignored_signals(ctx):
    """A traced thread wakes for them. At home this process has never had omxsup's vDSO."""
    program = built(ctx, TRANSFERS, "-pthread")
    for mode in "home", "remote":
        for step in b"s", b"x":
            process, _ = started(ctx, ctx.stage.words(mode, [program, *CALLS]))
            for _ in range(2):
                wake_in_vain(ctx, process.pid)
            expect_ends(ctx, process, step, mode)


def wake_in_vain(ctx, pid):
    wait_until_blocked(ctx, pid)
    for tid in blocked_threads(pid, BLOCKING):
        os.kill(tid, signal.SIGWINCH)
        # At home, a thread on its way back to its call could take the next signal: see
        # docs/reference/limits-reference.md.
        if place_of(ctx, pid) == "home":
            wait_until_blocked(ctx, pid)


def start_in_mode(ctx, mode, words):
    """With "executed" the program is traced at home, and has never had omxsup's vDSO."""
    if mode != "executed":
        return started(ctx, ctx.stage.words(mode, words, ["--stats=stats"]))[0]
    process = start_in_mode(ctx, "remote", ["sh", "-c", 'echo; read line; exec "$@"', "sh", *words])
    ask(ctx, "migrate", process.pid, "home")
    os.write(process.stdin.fileno(), b"\n")
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    return process


def case_half_done_calls_leave_a_reset_to_the_next_call(ctx):
    words = [built(ctx, TRANSFERS, "-pthread", "-DTCP"), *TCP_CALLS]
    journeys = ("native", "native leave", "executed wake", "remote wake", "remote detach", "remote home",
                "remote home wake", "remote home testnode", "remote home testnode home")
    others = itertools.product(("native leave", "executed wake", "remote wake", "remote home wake"), (b"s", b"x"))
    for journey, step in ctx.sample([*((each, b"r") for each in journeys), *others]):
        mode, *moves = journey.split()
        process = start_in_mode(ctx, mode, words)
        attached = None
        for move in moves:
            wait_until_blocked(ctx, process.pid)
            if move == "leave":
                attached = leave(ctx, process.pid)
            elif move == "wake":
                wake_in_vain(ctx, process.pid)
            else:
                ask(ctx, *(("detach", process.pid) if move == "detach" else ("migrate", process.pid, move)))
        expect_ends(ctx, process, step, journey, TCP_CALLS)
        if attached:
            end_of_attach(ctx, attached)


def case_a_half_done_call_keeps_its_time_out_when_it_leaves(ctx):
    program = built(ctx, TIMES_OUT)
    for call in "send", "sendmsg":
        process, line = started(ctx, [program, call, str(TIME_OUT_S)])
        due = float(line) + TIME_OUT_S
        time.sleep(max(0, due - 1 - time.monotonic()))
        attached = leave(ctx, process.pid)
        latest = max(due, time.monotonic()) + TIME_OUT_S / 2
        sent, ended = map(float, read_line(process.stdout.fileno(), ctx.stage.timeout_s).split())
        ctx.expect(sent > 0 and due - 0.1 < ended < latest, f"{call} returned {sent}, {ended - due:.2f} s late")
        process.communicate(b"", timeout=ctx.stage.timeout_s)
        end_of_attach(ctx, attached)


def case_a_call_that_cannot_be_divided_keeps_its_process_at_home(ctx):
    program = built(ctx, INDIVISIBLE, "-pthread")
    for call, number in ("recvmmsg", "299"), ("recvmsg", "47"):
        process, _ = started(ctx, [program, call])
        wait_until_blocked(ctx, process.pid, 1, {number})
        said = refused(ctx, "attach", process.pid, "--to", ctx.stage.node().address)
        ctx.expect(f"waits in {call}".encode() in said, f"{call}: {said!r}")
        result = ctx.end(process, b"x")
        ctx.expect(result == (0, b"2\n", b""), f"{call}: {result}")

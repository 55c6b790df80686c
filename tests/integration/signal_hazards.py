"""Moments at which a migration, or the end of a supervisor, could harm a process without a word."""
import os
import signal

from attaching import ask, attach, end_of_attach, refused
from context import read_line, state_of, supervisor_of, wait_until
from harness import processes
from programs import compiled

# It reads a clock until an alarm interrupts it in the vDSO, and waits in that handler for a byte, then for another.
WAITS_IN_A_HANDLER = r"""
#define _GNU_SOURCE
#include <signal.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
static const char *how;
static volatile int done;
static void wait_for_byte(int number) {
    volatile char buffer[strcmp(how, "deep") ? 1 : 300000];
    write(1, "waits\n", 6);
    read(0, (char *)buffer, 1);
}
static void on_alarm(int number, siginfo_t *info, void *context) {
    if (done || ((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP] - getauxval(AT_SYSINFO_EHDR) >= 8192) return;
    done = 1;
    setitimer(ITIMER_REAL, &(struct itimerval){0}, 0);
    strcmp(how, "nested") ? wait_for_byte(0) : (void)raise(SIGUSR1);
}
int main(int argc, char **argv) {
    static char stack[65536];
    struct timespec now;
    how = argv[1];
    sigaltstack(&(stack_t){stack, 0, sizeof stack}, 0);
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = wait_for_byte, .sa_flags = SA_ONSTACK}, 0);
    int flags = SA_SIGINFO | (strcmp(how, "nodefer") ? 0 : SA_NODEFER);
    sigaction(SIGALRM, &(struct sigaction){.sa_sigaction = on_alarm, .sa_flags = flags}, 0);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 1000}, {0, 1000}}, 0);
    while (!done) clock_gettime(CLOCK_MONOTONIC, &now);
    how = "";
    wait_for_byte(0);
}"""
# It keeps returning from a handler that has made a call, and answers each byte of its input.
KEEPS_RETURNING_FROM_A_HANDLER = r"""
#include <poll.h>
#include <signal.h>
#include <unistd.h>
static void handler(int number) { write(-1, 0, 10); }
int main(void) {
    signal(SIGUSR1, handler);
    for (char byte;;) {
        while (poll(&(struct pollfd){0, POLLIN}, 1, 0) == 0)
            for (int i = 0; i < 20; i++) raise(SIGUSR1);
        if (read(0, &byte, 1) != 1) return 0;
        write(1, "\n", 1);
    }
}"""
WRITES_MUCH = "import os; os.write(2, b'ready\\n'); os.write(2, b'%d' % os.write(1, bytes(200000))); os.read(0, 1)"


def case_process_in_a_handler_over_the_vdso_leaves_only_when_that_has_returned(ctx):
    program = compiled(ctx, WAITS_IN_A_HANDLER, "-w")
    for how in "plain", "nodefer", "deep", "nested":
        process = ctx.start([program, how])
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        said = refused(ctx, "attach", process.pid, "--to", ctx.stage.node().address)
        ctx.expect(b"while it read a clock" in said, f"{how}: {said!r}")
        process.stdin.write(b"x")
        process.stdin.flush()
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        attached = attach(ctx, process.pid)
        said = read_line(attached.stdout.fileno(), ctx.stage.timeout_s)
        ctx.expect(b"is away" in said, f"{how}, after the handler: {said!r}")
        ended = process.communicate(b"x", timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, *ended) == (0, b"", b""), f"{how}: {process.returncode} {ended}")
        end_of_attach(ctx, attached)


def case_process_that_is_stopped_as_a_handler_returns_comes_home(ctx):
    process = ctx.start([compiled(ctx, KEEPS_RETURNING_FROM_A_HANDLER, "-w")])
    node = ctx.stage.node().address

    def answers():
        os.write(process.stdin.fileno(), b"x")
        return read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"\n"
    for _ in range(20):
        ctx.expect(answers(), "it has died at home")
        ask(ctx, "migrate", process.pid, node)
        ctx.expect(answers(), "it has died on the node")
        os.kill(process.pid, signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        ask(ctx, "migrate", process.pid, "home")
        os.kill(process.pid, signal.SIGCONT)
    ended = process.communicate(b"", timeout=ctx.stage.timeout_s)
    ctx.expect((process.returncode, *ended) == (0, b"", b""), f"{process.returncode} {ended}")


def case_killed_supervisor_leaves_no_write_with_a_wrong_count(ctx):
    """The process dies with it while the write lasts, and only then."""
    policy = ctx.stage.config_directory()
    os.makedirs(policy, exist_ok=True)
    with open(os.path.join(policy, "policy.toml"), "w") as file:
        file.write("[[program]]\nleave = false\n")
    for is_over in False, True:
        process = ctx.start(ctx.stage.words("remote", ["/usr/bin/python3", "-Sc", WRITES_MUCH], ["--grace=0"]))
        read_line(process.stderr.fileno(), ctx.stage.timeout_s)

        def writes(count, pid=process.pid):
            with open(f"/proc/{pid}/syscall") as file:
                words = file.read().split()
            return words[0] == "1" and count(int(words[3], 16)) and state_of(pid) == "S"

        wait_until(ctx, lambda: writes(lambda count: count == 200000), "it does not write")
        process.send_signal(signal.SIGWINCH)
        wait_until(ctx, lambda: writes(lambda count: count < 200000), "it does not write the rest")
        if is_over:
            process.stdout.read(200000)
            ctx.expect(process.stderr.read(6) == b"200000", "the count is wrong")
        supervisor = supervisor_of(process.pid)
        os.kill(supervisor, signal.SIGKILL)
        wait_until(ctx, lambda pid=supervisor: not os.path.exists(f"/proc/{pid}/cwd"), "the supervisor lives on")
        wait_until(ctx, lambda pid=process.pid: not processes.tracer_of(pid), "it is still traced")
        ended = process.communicate(b"x", timeout=ctx.stage.timeout_s)[1], process.returncode
        ctx.expect(ended == (b"", 0 if is_over else -signal.SIGKILL), f"{ended}")
        processes.leftovers(ctx.stage.node_pids())
        processes.failed_supervisors.clear()

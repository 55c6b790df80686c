"""RLIMIT_CPU of a process that has been on a node."""
import signal

from interface import Script
from proc_texts import Evaluator
from programs import compiled

MEETS_ITS_LIMIT = r"""
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static volatile int code;
static void note(int number, siginfo_t *info, void *context) { code = info->si_code ? info->si_code : -1; }
int main(int argc, char **argv) {
    struct rlimit limit = {1, RLIM_INFINITY};
    sigaction(SIGXCPU, &(struct sigaction){.sa_sigaction = note, .sa_flags = SA_SIGINFO}, 0);
    setrlimit(RLIMIT_CPU, &limit);
    while (clock() < CLOCKS_PER_SEC / 2)
        for (volatile int i = 0; i < 1000000; i++) {}
    if (!strcmp(argv[1], "home")) syscall(SYS_io_uring_setup, 0, 0);
    while (!code) {}
    getrlimit(RLIMIT_CPU, &limit);
    printf("from the kernel: %d, soft limit: %lu\n", code == SI_KERNEL, limit.rlim_cur);
}"""


def start_on_node(script):
    job = Evaluator(script, "--on", script.node("alpha").address)
    job.gives("globals().update({name: __import__(name) for name in ('resource', 'signal', 'time')})", None)
    job.gives("signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGXCPU])", set())
    return job


def limit(job, soft, hard=-1):
    job.gives(f"resource.setrlimit(resource.RLIMIT_CPU, ({soft}, {hard}))", None)


def computing_until(seconds):
    return f"any(sum(range(200_000)) and time.process_time() > {seconds} for _ in iter(int, 1))"


def case_a_lifted_cpu_limit_sends_no_signal(ctx):
    script = Script(ctx)
    job = start_on_node(script)
    limit(job, 1)
    script.call("migrate", job.pid, "home")
    limit(job, -1)
    job.gives(computing_until(1.3), True)
    job.gives("signal.sigpending()", set())
    script.ends(job.process, 0)


def case_a_cpu_limit_that_is_lifted_from_outside_sends_no_signal(ctx):
    script = Script(ctx)
    job = start_on_node(script)
    limit(job, 1)
    job.gives("signal.pthread_sigmask(signal.SIG_SETMASK, []) and None", None)
    ctx.run_beside(["prlimit", f"--pid={job.pid}", "--cpu=unlimited"])
    job.gives(computing_until(1.3), True)
    script.ends(job.process, 0)


def case_the_signal_of_a_lifted_cpu_limit_does_not_come_home(ctx):
    script = Script(ctx)
    job = start_on_node(script)
    limit(job, 1)
    ctx.run_beside(["prlimit", f"--pid={job.pid}", "--cpu=unlimited"])
    job.gives(computing_until(1.5), True)
    script.call("migrate", job.pid, "home")
    job.gives("signal.sigpending()", set())
    script.ends(job.process, 0)


def case_a_blocked_signal_of_the_cpu_limit_comes_when_it_is_unblocked(ctx):
    script = Script(ctx)
    job = start_on_node(script)
    job.gives("signal.signal(signal.SIGXCPU, lambda *_: globals().update(warned=True)).name", "SIG_DFL")
    script.call("migrate", job.pid, "home")
    limit(job, 1)
    script.call("migrate", job.pid, script.node("beta").address)
    job.gives(computing_until(1.7), True)
    job.gives("signal.pthread_sigmask(signal.SIG_SETMASK, []) and None", None)
    job.gives("next(True for _ in iter(int, 1) if 'warned' in globals() or time.sleep(0.01))", True)
    script.ends(job.process, 0)


def case_a_soft_cpu_limit_moves_on_wherever_it_is_reached(ctx):
    program = compiled(ctx, MEETS_ITS_LIMIT, "-w")
    for where in "node", "home":
        ended = ctx.run(ctx.stage.words("remote", [program, where]))
        ctx.expect(ended == (0, b"from the kernel: 1, soft limit: 2\n", b""), f"{where}: {ended}")


def case_a_cpu_limit_that_is_set_at_home_counts_the_time_on_nodes(ctx):
    script = Script(ctx)
    job = start_on_node(script)
    job.gives(computing_until(0.6), True)
    script.call("migrate", job.pid, "home")
    limit(job, 1)
    job.gives(computing_until(1), True)
    job.gives("signal.sigwait([signal.SIGXCPU]).name, resource.getrlimit(resource.RLIMIT_CPU)", ("SIGXCPU", (2, -1)))
    last_line = b"resource.setrlimit(resource.RLIMIT_CPU, (1, 1)), signal.pause()\n"
    script.ends(job.process, -signal.SIGKILL, given=last_line)

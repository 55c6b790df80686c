"""RLIMIT_CPU of a process that has been on a node."""
import signal

from interface import Script
from proc_texts import Evaluator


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

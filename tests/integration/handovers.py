"""Commands find a process while it passes from one supervisor to another."""
import os
import pathlib
import signal

from context import tracer_of, wait_until
from interface import Script
from policy_rules import ask


def case_commands_find_a_process_that_changes_its_supervisor(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job = script.start("run", "--on", alpha, "--", "bash", "-c", "while read; do exec {fd}> >(cat); echo forked; done")
    ask(ctx, job, "fork")
    watchers = [ctx.start(["sh", "-ec", f'until [ -e over ]; do "$0" {words} >/dev/null; done', ctx.stage.omxsup])
                for words in (f"why {job.pid}", f"unlock {job.pid}", f"ps --json | grep ' {job.pid}, .place'")]
    for _ in ctx.sample(range(15)):
        for place in beta, "home", alpha:
            script.call("migrate", job.pid, place)
        ask(ctx, job, "fork")  # The child stays behind, so that the next move splits the job.
    pathlib.Path(ctx.stage.work, "over").touch()
    for process in *watchers, job:
        script.ends(process, 0, given=b"")


def case_commands_wait_for_a_process_that_changes_its_node_at_exec(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    again = 'echo ready; read line || exit 7; exec sh -c "$0" "$0"'
    job = script.start("run", "--on", f"{alpha},{beta}", "--spread", "--", "sh", "-c", again, again)
    script.says(job, "ready")

    def sockets_of_lock():
        return pathlib.Path("/proc/net/unix").read_bytes().count(b"@omxsup-handover/%d\n" % job.pid)
    first = tracer_of(job.pid)
    wait_until(ctx, lambda: ask(ctx, job, "exec") and tracer_of(job.pid) != first, "it keeps its supervisor")
    wait_until(ctx, lambda: sockets_of_lock() == 0, "the lock is still held")
    os.kill(first, signal.SIGSTOP)
    os.write(job.stdin.fileno(), b"exec\n")
    script.is_untraced(job.pid)
    commands = [script.start(verb, job.pid) for verb in ("why", "lock")]
    wait_until(ctx, lambda: sockets_of_lock() > len(commands), "the commands do not wait")
    os.kill(first, signal.SIGCONT)
    for command in commands:
        script.ends(command, 0)
    ctx.expect(script.row_of(job.pid)["locked"], "it is not locked")
    script.ends(job, 7, given=b"")

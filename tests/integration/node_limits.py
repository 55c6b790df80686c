"""A node's own resource limits never replace those of a job, and a slow node loses no guest."""
import json
import pathlib
import re
import resource
import shutil
import socket
import subprocess
import tempfile
import time

from context import guest_of
from harness.frames import HELLO
from harness.node import Node
from harness.wiretap import Wiretap
from interface import Script
from policy_rules import SOURCE, Evaluator, ask
from secure_links import Member, plain_node

MIB = 1 << 20
ABOVE = "is above the node's hard limit"
RESOURCE = "__import__('resource')"
# Without this capability, root's node keeps the hard limits that it is given.
UNPRIVILEGED = ("setpriv", "--bounding-set=-sys_resource")


def limited_node(ctx, *limits, listen=None):
    for limit in resource.RLIMIT_STACK, resource.RLIMIT_DATA, resource.RLIMIT_AS, resource.RLIMIT_CPU:
        if resource.getrlimit(limit)[1] != resource.RLIM_INFINITY:
            ctx.skip("the tests run under a hard limit")
    stage, directory = ctx.stage, tempfile.mkdtemp(dir=ctx.stage.directory)
    ctx.user.give(directory)
    under = *(UNPRIVILEGED if ctx.user.uid == 0 else ()), "prlimit", *limits
    options = ["--insecure"] if listen else []  # The test's proxy may be another user's.
    stage.nodes[limits] = Node(stage.omxsup, directory, ctx.user, stage.environment(), options, under, "small", listen)
    return stage.nodes[limits]


def stack_of(mebibytes):
    return "prlimit", f"--stack={mebibytes * MIB}:"


def case_a_node_with_lower_hard_limits_is_passed_over(ctx):
    script = Script(ctx)
    for name, limit in (("stack size", f"--stack={8 * MIB}"), ("data size", f"--data={4096 * MIB}"),
                        ("address space", f"--as={4096 * MIB}"), ("CPU time", "--cpu=1000")):
        address = limited_node(ctx, limit).address
        reason = f"its limit of {name} .* {ABOVE}"
        job = Evaluator(script, "--on", address, before=stack_of(64))
        row = script.row_of(job.pid)
        ctx.expect(row["place"] == "home" and re.search(reason, row["why"]), f"{limit}: {row}")
        script.fails("migrate", job.pid, address, naming=ABOVE)
        script.ends(job.process, 0, err=reason, given=b"")
    findings = json.loads(script.call("doctor", "--json", address)[0])["findings"]
    finding, = (each for each in findings if each["what"] == "node's hard limits")
    ctx.expect(finding["state"] == "degraded" and "CPU time 1000 s" in finding["detail"], finding)


def case_a_guest_does_not_move_on_to_a_node_with_lower_hard_limits(ctx):
    script = Script(ctx)
    small, large = limited_node(ctx, f"--stack={8 * MIB}").address, ctx.stage.node().address
    job = Evaluator(script, "--on", f"{small},{large}", before=stack_of(64))
    script.fails("migrate", job.pid, small, naming=ABOVE)
    row = script.row_of(job.pid)
    ctx.expect((row["place"], row["moves"]) == ("testnode", 0), row)
    script.ends(job.process, 0, err=f"{ABOVE}.* without that node", given=b"")


def case_a_guest_that_raises_its_limit_beyond_the_node_comes_home(ctx):
    script = Script(ctx)
    job = Evaluator(script, "--on", limited_node(ctx, f"--stack={8 * MIB}").address, before=stack_of(8))
    for before, soft, place in (8, 4, "small"), (4, 8, "small"), (8, 64, "home"):
        job.gives(f"{RESOURCE}.prlimit(0, {resource.RLIMIT_STACK}, ({soft * MIB}, -1))", (before * MIB, -1))
        row = script.row_of(job.pid)
        ctx.expect(row["place"] == place and (ABOVE in row["why"]) == (place == "home"), f"with {soft} MiB: {row}")
    script.ends(job.process, 0, err=r"\A\Z", given=b"")


def case_a_guest_that_meets_the_process_limit_of_its_node_forks_at_home(ctx):
    if ctx.user.uid == 0:
        return  # The limit does not bind root.
    script = Script(ctx)
    for start, result in ("os.wait()[1] if os.fork() else os._exit(1)", 256), ("subprocess.call(['false'])", 1), (
            "__import__('threading').Thread().start()", None):
        job = Evaluator(script, "--on", ctx.stage.node().address)
        subprocess.run(["prlimit", f"--pid={guest_of(job.pid)}", "--nproc=0:0"], check=True, preexec_fn=ctx.user.become)
        job.gives(start, result)
        job.gives("os.wait()", "ECHILD")
        script.ends(job.process, 0, err=r"\A\Z", given=b"")


def case_a_node_raises_its_soft_limits(ctx):
    node = limited_node(ctx, "--cpu=1000:", f"--fsize={MIB}:", "--sigpending=1:")
    job = Evaluator(Script(ctx), "--on", node.address)  # Python's program file is larger than that.
    for pid in node.pid, guest_of(job.pid):
        limits = re.findall(r"(?m)^Max (?:cpu time|file size|pending signals) +(\S+) +(\S+)",
                            pathlib.Path(f"/proc/{pid}/limits").read_text())
        ctx.expect(len(limits) == 3 and all(soft == hard for soft, hard in limits), limits)
    ctx.expect(ask(ctx, job.process, "1") == "1" and ctx.end(job.process, b"") == (0, b"", b""), "the job has failed")


def case_a_thread_that_steps_cannot_get_out_of_the_vdso_comes_home(ctx):
    program = ctx.stage.reachable(SOURCE / "tests/programs/slow_clock.py")
    got = ctx.run(ctx.stage.words("remote", ["/usr/bin/python3", program]))
    ctx.expect(got == (0, b"stepped\n", b""), got)


def case_a_node_that_is_slow_to_answer_is_reconnected(ctx):
    class Slow(Wiretap):
        def _copy(self, source, *more):
            ends.append(source)
            super()._copy(source, *more)

        def rewrite_first(self, data):
            if data[4] != HELLO:
                time.sleep(3.2)  # An attempt to connect is given three seconds.
            return data

    script, ends = Script(ctx), []
    tap = Slow(plain_node(ctx).address)
    job = Evaluator(script, "--on", tap.address, "--lanes=off", "--grace=30")
    ends[0].shutdown(socket.SHUT_RDWR)
    job.gives("os.getpid()", job.pid)
    script.ends(job.process, 0, err=r"\A\Z", given=b"")


def case_all_systemd_units_say_the_same(ctx):
    here = Member(ctx.stage, "here")
    # This systemctl starts no node, and keeps a copy of the unit.
    written = here.directory / "omxsup-cluster.service"
    (here.directory / "systemctl").write_text(
        f'#!/bin/sh\ncp {here.directory}/systemd/user/{written.name} {written}\n[ "$2" = show-environment ]\n')
    (here.directory / "systemctl").chmod(0o755)
    here.environment["PATH"] = f"{here.directory}:{here.environment['PATH']}"
    here.call("cluster", "init", "--listen", "127.0.0.1:0")
    built = list(pathlib.Path(ctx.options.build, "supervisor/packaging").glob("*.service"))
    ctx.expect(len(built) == 3, built)

    def common(unit):
        return re.sub(r"(?m)^(ExecStart|User|Environment|WantedBy|ConditionHost|LogsDirectory)=.*\n", "",
                      unit.read_text())
    for unit in built:
        ctx.expect(common(unit) == common(written), f"{unit} differs from {written.read_text()}")
    for line in "After=network.target", "TimeoutStopSec=infinity":
        ctx.expect(line in written.read_text().splitlines(), f"the unit lacks {line}")
    if shutil.which("systemd-analyze"):
        verdict = subprocess.run(["systemd-analyze", "verify", "--man=no", written], capture_output=True, text=True)
        ctx.expect(verdict.returncode == 0 and written.name not in verdict.stderr, verdict.stderr)

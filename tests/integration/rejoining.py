"""Cases of links that break and go on (docs/internals/rejoin.md). tests/run has a mode in which all guests live with that."""
import os
import pty
import re
import signal
import subprocess
import time

from context import guest_of, read_line
from harness.network import BreakingNetwork
from hosts import node_on_another_host


def case_address_that_changes(ctx):
    """A laptop in another network: home knows at once that its old address is dead. The node believes in it for minutes."""
    with node_on_another_host(ctx) as (hosts, far):
        counts = "i=0; while read x; do i=$((i + x)); echo $i; done"
        job = ctx.start([*far, "sh", "-c", counts], preexec_fn=None)
        total = 0
        for number in range(1, 6):
            job.stdin.write(b"%d\n" % number)
            job.stdin.flush()
            total += number
            said = read_line(job.stdout.fileno())
            ctx.expect(said == b"%d\n" % total, f"behind address {number}: {said!r}, not {total}")
            hosts.sh(hosts.holders[0].pid,
                     f"ip addr flush dev cable && ip addr add 10.99.0.{10 + number}/24 dev cable")
        out, err = job.communicate(timeout=20)
        ctx.expect((job.returncode, out, err) == (0, b"", b""), f"{job.returncode} {out!r} {err!r}")


def case_network_that_comes_back(ctx):
    """Both ends have given up the connection, but not each other."""
    with node_on_another_host(ctx, "--patience=1") as (hosts, far):
        job = ctx.start([*far, ctx.guest("outsider")], preexec_fn=None)
        read_line(job.stdout.fileno())
        hosts.cut(True)
        time.sleep(4)                                            # that is what is tried
        hosts.cut(False)
        os.kill(job.pid, signal.SIGUSR1)
        said = read_line(job.stdout.fileno())
        out, err = job.communicate(b"x", timeout=20)
        ctx.expect((said, job.returncode, out, err) == (b"USR1\n", 5, b"read 1\n", b""),
                   f"{said!r} {job.returncode} {out!r} {err!r}")


def case_attached_over_a_network_that_breaks(ctx):
    """Whenever it breaks while a process leaves, is away, or comes back: what the process says is the same."""
    guest = [ctx.guest("keeps_busy")]
    native = ctx.run(guest)
    network, moved = BreakingNetwork(ctx.stage.node(), ctx.stage, longest_s=0.02), 0
    ctx.stage.network = network
    for _ in range(20):
        process = ctx.start(guest)
        words = [ctx.stage.omxsup, "attach", str(process.pid), f"--to={network.address}", "--grace=20"]
        attached = ctx.start(words, stdin=subprocess.DEVNULL)
        out, err = process.communicate(b"", timeout=ctx.stage.timeout_s)
        said = attached.communicate(timeout=ctx.stage.timeout_s)
        moved += b"is away" in b"".join(said)
        ctx.expect((process.returncode, out, err) == native, f"{process.returncode} {out!r} {err!r}; attach: {said}")
    ctx.expect(moved > 10, f"only {moved} have left")


def case_person_is_told_of_a_broken_link(ctx):
    """Who sits at a terminal; nobody else finds a word in a program's output."""
    network = BreakingNetwork(ctx.stage.node(), ctx.stage, longest_s=0.3)
    ctx.stage.network = network
    # So long the node waits for a job whose last word the network has swallowed.
    words = [ctx.stage.omxsup, "run", "--on=" + network.address, "--grace=20", "--", "sh", "-c", "read x; echo $x"]
    for terminal in True, False:
        master, slave = pty.openpty()
        process = ctx.start(words, **({"stderr": slave} if terminal else {}))
        os.close(slave)
        if terminal:
            told = b"".join(read_line(master, ctx.stage.timeout_s) for _ in range(2))
        else:
            time.sleep(0.8)                                      # nothing tells of a break here: that is what is tried
        out, err = process.communicate(b"well\n", timeout=ctx.stage.timeout_s)
        ctx.expect((process.returncode, out) == (0, b"well\n"), f"{process.returncode} {out!r} {err!r}")
        if terminal:
            both = rb"omxsup: the link to node testnode is broken \([^\n]+\): [^\n]+\r\nomxsup: the link [^\n]+ is back\r\n"
            ctx.expect(re.match(both, told), f"a person is told {told!r}")
        else:
            ctx.expect(err == b"", f"a file is told {err!r}")
        os.close(master)


def case_session_that_is_over(ctx):
    """A node that has lost the job says so: home doesn't try for a minute."""
    process = ctx.outsider("remote")
    with open(f"/proc/{guest_of(process.pid)}/stat") as f:
        worker = int(f.read().rpartition(")")[2].split()[1])
    os.kill(worker, signal.SIGKILL)
    began = time.monotonic()
    status, out, err = ctx.end(process)
    ctx.expect(status == 125 and re.fullmatch(rb"omxsup: lost the link to node [^\n]+\n", err), f"{status} {out!r} {err!r}")
    ctx.expect(time.monotonic() - began < 20, "that took long")

"""What a node must not harm, whose nodes home may use, and the limits on what connects to a node."""
import contextlib
import os
import re
import select
import shutil
import signal
import socket
import struct
import subprocess

from context import guest_of, tracer_of, wait_until
from fake_node import FakeNode, Peer
from harness import processes
from harness.frames import HELLO, REFUSE, REJOIN, text
from harness.node import Node
from harness.random_balancer import RandomBalancer
from interface import FAILURE, Script

STRANGER = 64002
AS_STRANGER = ["setpriv", f"--reuid={STRANGER}", f"--regid={STRANGER}", "--clear-groups"]
NOT_YOURS = f"belongs to user {STRANGER}"


def case_node_removes_only_stale_sockets(ctx):
    script = Script(ctx)
    notes = os.path.join(ctx.stage.work, "notes.txt")
    with open(notes, "w") as file:
        file.write("precious")
    os.symlink("notes.txt", notes + ".link")
    os.mkfifo(notes + ".fifo")
    for name in "notes.txt", "notes.txt.link", "notes.txt.fifo":
        ctx.stage.user.give(os.path.join(ctx.stage.work, name))
        script.fails("node", "--listen", "unix:" + name, naming="not a socket")
    member = script.node("member", "--join", script.node("seed").address, env={"OMXSUP_DAEMON": notes})
    ctx.expect("not a socket" in member.log(), f"with $OMXSUP_DAEMON it says {member.log()!r}")
    for name in "member", "seed":
        ctx.complaints += ctx.stage.nodes.pop(name).stop()
    with open(notes + ".link") as file:
        ctx.expect(file.read() == "precious" and os.path.exists(notes + ".fifo"), "a file has been harmed")
    stale = os.path.join(ctx.stage.directory, "stale")
    socket.create_server(stale, family=socket.AF_UNIX).close()
    ctx.stage.user.give(stale)
    script.call("run", "--on", script.node("heir", listen="unix:" + stale).address, "true")


# ---- signals ----

SHELL_THAT_WAITS = "echo ready; read line; exit 7"
SHELL_THAT_COMPUTES = "trap 'echo CONT' CONT; trap 'exit 7' USR1; echo ready; while :; do :; done"


def processes_of_job(node, job):
    """The session, the worker and the guest."""
    guest = guest_of(job.pid)
    worker = tracer_of(guest)
    return next(pid for pid in processes.descendants(node.pid) if worker in processes.descendants(pid)), worker, guest


def expect_job_to_survive(script, node, command, number, choose_targets):
    job = script.start("run", "--on", node.address, "sh", "-c", command)
    script.says(job, "ready")
    targets = choose_targets(job)
    for sent in number, signal.SIGCONT:  # As systemd does.
        for pid in targets:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, sent)
    script.has_left_node(job.pid)
    if command == SHELL_THAT_COMPUTES:
        job.send_signal(signal.SIGUSR1)
    script.ends(job, 7, out=r"\A\Z", given=b"\n")


def case_guests_go_home_when_every_process_of_the_node_is_signalled(ctx):
    script = Script(ctx)
    for number, command, guests_first in ((signal.SIGTERM, SHELL_THAT_WAITS, False),
                                          (signal.SIGTERM, SHELL_THAT_COMPUTES, True),
                                          (signal.SIGINT, SHELL_THAT_COMPUTES, False),
                                          (signal.SIGHUP, SHELL_THAT_WAITS, True)):
        node = script.node(f"{number.name}-{guests_first}")

        def everything(job):
            ours = [node.pid, *processes_of_job(node, job)]
            pids = ours + [pid for pid in processes.descendants(node.pid) if pid not in ours]
            return pids[::-1] if guests_first else pids

        expect_job_to_survive(script, node, command, number, everything)
        status = node.process.wait(ctx.stage.timeout_s)
        ctx.stage.forget(node)
        ctx.expect(status == 0, f"after {number.name} the node exits with {status}")


def case_a_job_goes_home_when_its_session_worker_or_guest_is_signalled(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    for which in range(3):
        for number in signal.SIGTERM, signal.SIGHUP:
            expect_job_to_survive(script, node, SHELL_THAT_COMPUTES, number,
                                  lambda job: [processes_of_job(node, job)[which]])


def case_a_hangup_does_not_end_the_guests_of_a_node_that_is_stopping(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    job = script.job("--on", node.address)
    supervisor = tracer_of(job.pid)
    os.kill(supervisor, signal.SIGSTOP)
    os.kill(node.pid, signal.SIGTERM)
    wait_until(ctx, lambda: "asked to end" in node.log(), "the node does not say that it waits")
    os.kill(node.pid, signal.SIGHUP)
    script.fails("run", "--on", node.address, "true", naming="the node is ending")
    os.kill(supervisor, signal.SIGCONT)
    ctx.expect(node.process.wait(ctx.stage.timeout_s) == 0, "the node fails")
    ctx.stage.forget(node)
    script.ends(job, 7, given=b"\n")


# ---- other users' nodes ----

def script_with_stranger(ctx):
    if os.getuid() != 0:
        ctx.skip("only root can act as two users")
    ctx.stage.omxsup = shutil.copy(ctx.stage.omxsup, os.path.join(ctx.stage.directory, "for-all"))
    return Script(ctx)


class Unchanged:
    """Stands in for a user, for a node that setpriv starts."""

    @staticmethod
    def become():
        pass


def node_of(ctx, under, name, listen="127.0.0.1:0"):
    directory = os.path.join(ctx.stage.directory, name)
    os.mkdir(directory)
    os.chmod(directory, 0o777)
    environment = ctx.stage.environment() | {"OMXSUP_DAEMON": os.path.join(directory, "daemon")}
    node = Node(ctx.stage.omxsup, directory, Unchanged, environment, ["--insecure"], under, name, listen)
    if not listen:
        os.chmod(node.socket, 0o777)
    ctx.stage.nodes[name] = node
    return node


def case_another_users_node_needs_insecure(ctx):
    script = script_with_stranger(ctx)
    own = script.node("own")
    for name, listen in ("tcp", "127.0.0.1:0"), ("unix", None):
        node = node_of(ctx, AS_STRANGER, name, listen)
        job = script.job("--on", own.address)
        plain = ctx.start(["sh", "-c", SHELL_THAT_WAITS])
        script.says(plain, "ready")
        script.fails("run", "--on", node.address, "true", naming=NOT_YOURS)
        script.fails("attach", plain.pid, "--to", node.address, naming="--insecure")
        for pid in job.pid, plain.pid:
            script.fails("migrate", pid, node.address, naming=NOT_YOURS)
        ctx.expect("begins" not in node.log(), f"the stranger's node has had a job: {node.log()!r}")
        script.is_at(job.pid, "own")
        script.call("doctor", node.address, out=f"^degraded +node's owner: .*{NOT_YOURS}")
        script.call("run", "--insecure", "--on", node.address, "true")
        script.call("migrate", "--insecure", job.pid, node.address)
        script.is_at(job.pid, name)
        attach = script.start("attach", plain.pid, "--insecure", "--to", node.address)
        script.says(attach, f"{plain.pid} is away")
        for process in job, plain:
            script.ends(process, 7, given=b"\n")
        script.ends(attach, 0)
    script.call("run", "--on", node_of(ctx, (), "roots").address, "true")


def case_the_balancer_uses_another_users_node_only_with_insecure(ctx):
    script = script_with_stranger(ctx)
    node = node_of(ctx, AS_STRANGER, "strangers")
    for options in (), ("--insecure",):
        moves = {"home": 0, "away": 0}
        balancer = RandomBalancer(ctx.stage.environment()["OMXSUP_DAEMON"], [], 1, moves, own_user_only=False)
        balancer.places = [node.address]
        with balancer:
            job = script.job(*options)
            wait_until(ctx, lambda: balancer.last > len(balancer.proposed), "no proposal has been carried out")
            ctx.expect(bool(moves["away"]) == ("begins" in node.log()) == bool(options), f"{options}: {moves}")
            script.ends(job, 7, given=b"\n")
            ctx.complaints += ctx.stage.leftover_processes()


@contextlib.contextmanager
def acting_as(uid):
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)


def take_over(listener, uid):
    """Replaces a listener by one of that user at the same address."""
    family, address = listener.family, listener.getsockname()
    listener.close()
    with acting_as(uid):
        if family == socket.AF_UNIX:
            os.unlink(address)
        listener = socket.create_server(address, family=family)
        if family == socket.AF_UNIX:
            os.chmod(address, 0o777)
    listener.settimeout(5)
    return listener


def first_frame_heard_by(listener, uid):
    """Its type, or 0 if home hangs up without a word."""
    with acting_as(uid):
        connection = listener.accept()[0]
    with connection:
        return Peer(connection).receive()[0]


def case_rejoins_tell_nothing_to_a_user_who_takes_over_the_address(ctx):
    script = script_with_stranger(ctx)
    shared = os.path.join(ctx.stage.directory, "shared")
    os.mkdir(shared)
    os.chmod(shared, 0o777)
    for over_tcp in False, True:
        node = FakeNode(os.path.join(shared, f"node-{over_tcp}"))
        if over_tcp:
            node.listener.close()
            node.listener = socket.create_server(("127.0.0.1", 0))
            node.listener.settimeout(5)
            node.address = "%s:%d" % node.listener.getsockname()
        job = script.start("run", "--on", node.address, "true")
        node.take_job()
        listener = take_over(node.listener, STRANGER)
        node.link.socket.close()
        ctx.expect(first_frame_heard_by(listener, STRANGER) == 0, f"{node.address}: a rejoin speaks to a stranger")
        if over_tcp:  # A tunnel may come back, whereas a missing unix socket ends the job.
            listener = take_over(listener, 0)
            with listener.accept()[0] as connection:
                ctx.expect(Peer(connection).receive()[0] == REJOIN, "home does not rejoin root's listener")
                Peer(connection).send(REFUSE, text(b"the job has ended here"))
        listener.close()
        script.ends(job, FAILURE)


# ---- limits ----

def refusal_of(node, said):
    """The connection, still open, and the reason that the node gives."""
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(node.socket)
    with contextlib.suppress(BrokenPipeError):
        connection.sendall(said)
    kind, _, body = Peer(connection).receive()
    return connection, body[4:].decode() if kind == REFUSE else None


def hello_header(length):
    return struct.pack("<IHHQ", length, HELLO, 0, 0)


def case_refused_connections_cost_a_node_no_process(ctx):
    script = Script(ctx)
    node = script.node("alpha", "--insecure", listen=None)
    wait_until(ctx, lambda: len(processes.descendants(node.pid)) == 3, "the node makes no spare session")
    before, held = set(processes.descendants(node.pid)), []
    for length in [16385, 64 << 20] * 100:
        connection, reason = refusal_of(node, hello_header(length))
        held.append(connection)
        ctx.expect(reason and "longer than 16384 bytes" in reason, f"a hello of {length} bytes: {reason!r}")
    ctx.expect(set(processes.descendants(node.pid)) == before, "the node has made processes")
    ctx.expect(len(node.fds()) <= len(node.first_fds) + 66, f"the node holds {len(node.fds())} descriptors")
    ctx.expect("not logged" in node.log() and node.log().count("refused") < 200, "every refusal is logged")
    script.call("run", "--on", node.address, "true")
    closed = select.poll()
    closed.register(held[-1], select.POLLHUP)
    ctx.expect(closed.poll(ctx.stage.timeout_s * 1000), "the node keeps a refused connection open")
    for connection in held:
        connection.close()


def case_a_full_node_refuses_further_jobs(ctx):
    script = Script(ctx)
    node = script.node("alpha", "--insecure", "--max-jobs", "2")
    host, _, port = node.address.partition(":")
    with socket.create_connection((host, int(port))) as unfinished:  # It takes no job's place.
        unfinished.sendall(hello_header(500))
        jobs = [script.job("--on", node.address) for _ in range(2)]
        script.fails("run", "--on", node.address, "true", naming="--max-jobs 2")
        script.ends(jobs[0], 7, given=b"\n")
        run = [ctx.stage.omxsup, "run", "--on", node.address, "true"]
        wait_until(ctx, lambda: ctx.run_beside(run)[0] == 0, "the node stays full")
        script.ends(jobs[1], 7, given=b"\n")


# ---- the address ----

def case_node_prints_the_address_that_it_has_bound(ctx):
    script = Script(ctx)
    plain = script.node("plain", listen="localhost:0")
    ctx.expect(re.fullmatch(r"omxsup node plain listening on (127\.0\.0\.1|\[::1\]):\d+\n", plain.log()), plain.log())
    hosts = os.path.join(ctx.stage.work, "hosts")
    with open(hosts, "w") as file:
        file.write("127.0.1.1 there\n")
    under = ["unshare", "-rm", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh"]
    if ctx.start([*under, "true"], stderr=subprocess.DEVNULL).wait() != 0:
        ctx.skip("cannot replace /etc/hosts in a mount namespace")
    node = Node(ctx.stage.omxsup, ctx.stage.work, ctx.user, ctx.stage.environment(), ["--insecure"], under,
                listen="there:0")
    ctx.expect(node.address.startswith("127.0.1.1:"), f"it listens on {node.address}")
    ctx.expect(re.search(r"warning: .*there.*127\.0\.1\.1.*/etc/hosts", node.log()), f"it says {node.log()!r}")
    ctx.complaints += node.stop()


def case_a_command_reports_its_supervisors_failure_only_after_that_has_exited(ctx):
    """Until then the two share one heap. The delay gives the command every chance to come first."""
    script, trace = Script(ctx), os.path.join(ctx.stage.work, "trace")
    strace = ["strace", "-f", "-o", trace, "--trace=getpid,exit_group,write", "--inject=getpid:delay_exit=50000"]
    script.fails("run", "--on", "unix:nobody-listens", "true", before=strace, naming="nobody-listens")
    with open(trace) as file:
        before, _, after = file.read().partition('write(2, "omxsup: ')
    ctx.expect("exit_group(0" in before and "exit_group(0" not in after, f"the command has come first:\n{after}")

"""Neither a policy file nor another user can mislead, stall or end a supervisor or the commands that ask it."""
import contextlib
import ctypes
import json
import os
import shutil
import signal
import socket
import struct
import subprocess

from context import guest_of, read_line, state_of, supervisor_of, wait_until
from harness import isolation, processes
from harness.frames import MOVED, PLACED, frame, text
from harness.mover import AWAY
from interface import Script

OTHER_UID = 64002
DONE, OTHER_NODE = 1, 3
PR_SET_PDEATHSIG, PR_SET_NAME, PTRACE_TRACEME = 1, 15, 0
BROKEN_POLICIES = [b'movers = ["render",}', b"[", b"movers = " + b"[" * 30000, b"a." * 30000 + b"a = 1",
                   "movers = [é]".encode(), 'movers = ["0"]'.encode("utf-16"), b"#" * (1 << 20)]


def write_policy(ctx, content):
    """None makes it a FIFO."""
    path = os.path.join(ctx.stage.config_directory(), "policy.toml")
    os.makedirs(os.path.dirname(path), exist_ok=True)
    # A running job must not see half of it.
    draft = path + ".new"
    if content is None:
        os.mkfifo(draft)
    else:
        with open(draft, "wb") as file:
            file.write(content)
    os.chmod(draft, 0o644)
    ctx.stage.user.give(draft)
    os.rename(draft, path)


def need_other_users(ctx):
    if os.getuid() != 0 or not isolation.is_private():
        ctx.skip("only root can act as two users in a network namespace of its own")


def as_other_user(ctx, gid):
    """Arguments for Script.call."""
    need_other_users(ctx)
    ctx.stage.omxsup = shutil.copy(ctx.stage.omxsup, os.path.join(ctx.stage.directory, "for-all"))
    return {"before": ["setpriv", f"--reuid={OTHER_UID}", f"--regid={gid}", "--clear-groups"], "preexec_fn": None}


def case_owner_hears_of_a_broken_policy(ctx):
    script = Script(ctx)
    for content in *BROKEN_POLICIES, None:
        write_policy(ctx, content)
        script.call("ps", err=r"\Aomxsup: /.*/policy\.toml[^\n]+\n\Z")
    write_policy(ctx, b'movers = ["4294968299"]')
    script.call("ps", err='"4294968299" is ignored')


def case_broken_policy_ends_no_job(ctx):
    script, other = Script(ctx), as_other_user(ctx, 64010)
    job = script.job("--local-node")
    for content in *BROKEN_POLICIES, None:
        write_policy(ctx, content)
        script.fails("migrate", job.pid, "home", naming="policy file is wrong", **other)
    write_policy(ctx, b'\xef\xbb\xbf# From Notepad.\r\nmovers = [\r\n  "64010",\r\n]\r\n')
    script.call("migrate", job.pid, "home", out="is home", **other)
    script.ends(job, 7, err=r"\A\Z", given=b"\n")


def case_group_number_out_of_range_admits_nobody(ctx):
    script, other = Script(ctx), as_other_user(ctx, 0)
    job = script.job("--local-node")
    for number in "4294968299", "4294967296", "-0":
        write_policy(ctx, f'movers = ["{number}"]'.encode())
        script.fails("migrate", job.pid, "home", naming="doesn't let you move it", **other)
    write_policy(ctx, b'movers = ["4294968299", "0"]')
    script.call("migrate", job.pid, "home", out="is home", **other)
    script.ends(job, 7, given=b"\n")


def listener_of_other_user(name):
    listener = socket.socket(socket.AF_UNIX)
    listener.bind("\0" + name)
    os.seteuid(OTHER_UID)  # The kernel notes the credentials at listen().
    try:
        listener.listen()
    finally:
        os.seteuid(0)
    return listener


def moved(step, words=b""):
    return frame(MOVED, struct.pack("<BQQ", step, 0, 0) + text(words) + struct.pack("<I", 0))


def placed(pid, program):
    texts = text(program) + text(b"forged") + text(b"")
    return frame(PLACED, struct.pack("<i", pid) + texts + struct.pack("<QQQIQQ?", 0, 0, 0, 0, 0, 0, False))


def pose_as_tracer():
    """Takes a supervisor's name, and returns the pid of a traced child that ends with this process."""
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_NAME, b"omxsup")
    child = os.fork()
    if child == 0:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        libc.ptrace(PTRACE_TRACEME, 0, 0, 0)
        os.kill(os.getpid(), signal.SIGSTOP)
        os._exit(1)
    os.waitpid(child, os.WUNTRACED)
    return child


@contextlib.contextmanager
def impostor(victim, answer):
    """Another user's process that sends the frames `answer(its pid, wish)`.

    It holds the handover lock of `victim`, and gives its own pid. Without a victim, it gives that of a traced child.
    """
    ours, its = socket.socketpair()
    pid = os.fork()
    if pid == 0:
        try:
            os.setresuid(OTHER_UID, OTHER_UID, OTHER_UID)
            shown = os.getpid() if victim else pose_as_tracer()
            lock = socket.create_server(f"\0omxsup-handover/{victim or 0}", family=socket.AF_UNIX)
            with lock, socket.socket(socket.AF_UNIX) as door:
                door.bind(f"\0omxsup/{os.getpid()}")
                door.listen()
                its.send(b"%d" % shown)
                while True:
                    with door.accept()[0] as client, contextlib.suppress(ConnectionError):
                        if request := client.recv(4096):
                            client.sendall(answer(os.getpid(), request[20]))
        finally:
            os._exit(1)
    its.close()
    try:
        with ours:
            shown = int(ours.recv(16))
        yield shown
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def case_other_user_cannot_pose_as_a_supervisor(ctx):
    need_other_users(ctx)
    script = Script(ctx)
    victim = ctx.start(["cat"])
    with impostor(victim.pid, lambda *_: moved(DONE)):
        script.fails("migrate", victim.pid, "home", naming="is in no job")
        script.fails("detach", victim.pid, naming="is in no job")
        script.call("migrate", victim.pid, script.node("alpha").address)
        script.call("detach", victim.pid)
    with impostor(victim.pid, lambda own, _: placed(victim.pid, b"cat") + placed(own, b"\x1b[2J") + moved(DONE)) as pid:
        rows = [(row["pid"], row["uid"], row["program"]) for row in json.loads(script.call("ps", "--json")[0])]
        ctx.expect(rows == [(pid, OTHER_UID, "?[2J")], f"it may speak only for its own process, but ps shows {rows}")
    with impostor(None, lambda _, wish: moved(OTHER_NODE, b"unix:chosen") if wish == AWAY else moved(DONE)) as pid:
        script.fails("migrate", pid, "alpha", naming="give that address if you trust it")
    script.ends(victim, 0, given=b"")


def case_job_is_reachable_when_its_socket_names_are_taken(ctx):
    need_other_users(ctx)
    script = Script(ctx)
    with open("/proc/sys/kernel/pid_max") as file:
        pid_max = int(file.read())
    with contextlib.ExitStack() as taken:
        for _ in range(5):  # Other processes of this machine may use up the pids meanwhile.
            probe = subprocess.Popen(["true"])
            probe.wait()
            pids = {(probe.pid + i) % pid_max for i in range(400)}
            for pid in pids:
                taken.enter_context(listener_of_other_user(f"omxsup/{pid}"))
            job = script.job("--local-node")
            if supervisor_of(job.pid) in pids:
                break
            script.ends(job, 7, given=b"\n")
            taken.close()
        else:
            ctx.skip("the supervisor's pid can't be foreseen")
        script.is_at(job.pid, "local")
        script.call("migrate", job.pid, "home", out="is home")
        script.call("migrate", job.pid, "local", out="is on local")
    script.ends(job, 7, given=b"\n")


@contextlib.contextmanager
def stopped(ctx, pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(ctx, lambda: all(state_of(pid) in "Tt" for pid in pids), f"{pids} do not stop")
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def expect_wait(ctx, command, words):
    line = read_line(command.stderr.fileno(), ctx.stage.timeout_s).decode()
    ctx.expect(line.startswith("omxsup: waiting for process") and words in line, f"{command.args} said {line!r}")


def case_commands_name_a_stopped_supervisor(ctx):
    script = Script(ctx)
    away, at_home, healthy = jobs = [script.job("--local-node") for _ in range(3)]
    supervisors = [supervisor_of(job.pid) for job in (away, at_home)]
    script.call("migrate", at_home.pid, "home")
    with stopped(ctx, supervisors):
        detach, why, table = script.start("detach", away.pid), script.start("why", away.pid), script.start("ps")
        states = {row["pid"]: row["state"] for row in json.loads(script.call("ps", "--json")[0])}
        ctx.expect([states.get(job.pid) for job in jobs] == ["not answering", "not answering", "running"], str(states))
        remedy = f"kill -CONT {supervisors[0]}"
        script.ends(table, 0, out=rf"^ *{away.pid} +\? .*not answering.*{remedy}")
        script.ends(why, 125, err=remedy)
        expect_wait(ctx, detach, remedy)
    script.ends(detach, 0, out="is let go")
    for job in away, at_home, healthy:
        script.ends(job, 7, given=b"\n")


def case_commands_name_a_silent_node(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    job = script.job("--on", node.address)
    with stopped(ctx, set(processes.descendants(node.process.pid)) - {guest_of(job.pid)}):
        migrate = script.start("migrate", job.pid, "home")
        row = script.row_of(job.pid)
        ctx.expect(row.get("state") == "not answering" and "its node" in row["why"], f"ps shows {row}")
        expect_wait(ctx, migrate, "its node")
    script.ends(migrate, 0, out="is home")
    script.ends(job, 7, given=b"\n")


def case_ps_shows_user_and_state(ctx):
    script = Script(ctx)
    job = script.job("--local-node")
    user = ctx.stage.user
    script.call("ps", "--long", out=r"\A +PID +USER +STATE +PLACE +SINCE +MOVES +CPU +MIB +CALLS/S +PROGRAM$")
    script.call("ps", "--long", out=rf"^ *{job.pid} +{user.name} +running +local ")
    with stopped(ctx, [job.pid]):
        row = script.row_of(job.pid)
        ctx.expect([row.get(key) for key in ("user", "uid", "state")] == [user.name, user.uid, "stopped"], str(row))
    script.ends(job, 7, given=b"\n")

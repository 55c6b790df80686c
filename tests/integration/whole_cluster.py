"""Seeing, stopping, starting and destroying a whole cluster from the machine with the cluster key."""
import contextlib
import errno
import os
import pathlib
import re
import shutil
import signal
import socket

from context import read_line
from harness import processes
from harness.cluster import await_value
from harness.member import Member
from one_seat import echo_on, has_survived, two_members
from ssh_nodes import ECHO
from system_service import FIRST, ROOT, SECOND, two_machines
from terminal import Terminal

# A stand-in for ssh. Each directory beside it is a machine, with a name of its own.
SSH = """#!/bin/bash
host=${@: -2:1}
export HOME=${0%/*}/${host##*[@/]}
[ -d "$HOME" ] || { echo "ssh: Could not resolve hostname $host" >&2; exit 255; }
export XDG_CONFIG_HOME=$HOME XDG_STATE_HOME=$HOME/state XDG_CACHE_HOME=$HOME/cache OMXSUP_DAEMON=$HOME/daemon
SSH_CONNECTION='127.0.0.1 1 127.0.0.1 22' exec sh -c "${!#}"
"""
# It notes its arguments, and starts the command of the user's only unit.
SYSTEMCTL = """#!/bin/sh
echo "$@" >>"$XDG_CONFIG_HOME/systemctl.log"
[ "$2" = start ] || [ "$2" = enable ] || exit 0
eval "set -- $(sed -n 's/^ExecStart=//p' "$XDG_CONFIG_HOME"/systemd/user/*.service)"
setsid "$@" </dev/null >/dev/null 2>&1 &
"""
WAITING_SYSTEMCTL = """#!/bin/sh
cd "$XDG_CONFIG_HOME"
: >waiting
read -r _ <proceed
"""


def with_stand_ins(ctx, member, systemctl="#!/bin/sh\nexit 1\n"):
    tools = pathlib.Path(ctx.stage.directory)
    for name, text in ("ssh", SSH), ("systemctl", systemctl), ("loginctl", "#!/bin/sh\n"):
        (tools / name).write_text(text)
        (tools / name).chmod(0o755)
    member.environment["PATH"] = f"{tools}:{member.environment['PATH']}"
    return member


def add_by_alias(ctx, head, alias):
    other = Member(ctx.stage, alias)
    other.keys.mkdir(0o700)
    (other.keys / "policy.toml").write_text(f'[node]\nname = "node-{alias}"\nlisten = "127.0.0.1:0"\n')
    for path in other.keys, other.keys / "policy.toml":
        ctx.stage.user.give(path)
    head.omxsup("cluster", "add", alias)
    return other


@contextlib.contextmanager
def lab(ctx, *aliases):
    """Its nodes run in the background. That of the alias `ws1` calls itself `node-ws1`."""
    head = with_stand_ins(ctx, Member(ctx.stage, "head"))
    head.omxsup("cluster", "init", "--name=head", "--listen=127.0.0.1:0")
    yield head, *[add_by_alias(ctx, head, alias) for alias in aliases]
    if (head.keys / "cluster.key").exists():
        head.omxsup("cluster", "destroy", "--force")


def is_running(member):
    return member.call("ctl")[0] == 0


def is_listening(address):
    host, _, port = address.rpartition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) != errno.ECONNREFUSED


def await_exit(ctx, member):
    ctx.expect(member.node.process.wait(ctx.stage.timeout_s) == 0, f"the node of {member.name} has failed")
    ctx.stage.forget(member.node)


@contextlib.contextmanager
def asleep(job):
    supervisor = processes.tracer_of(job.pid)
    os.kill(supervisor, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(supervisor, signal.SIGCONT)


def case_one_seat_shows_whose_guests_run_where(ctx):
    head, far = two_members(ctx)
    jobs = echo_on(ctx, head, "far"), echo_on(ctx, far, "head")
    rows = [(row["node"], row["owner"], row["home_pid"]) for row in head.json("ps", "--guests", "--all")]
    ctx.expect(rows == [("head", "far", jobs[1].pid), ("far", "head", jobs[0].pid)], rows)
    table = head.omxsup("ps", "--guests", "--node", "far")
    ctx.expect(re.fullmatch(rf"NODE +PID +OWNER .*\nfar +\d+ +head +{jobs[0].pid} .*\n", table), table)
    ctx.expect("cluster key is not here" in far.call("ps", "--guests", "--all")[2], "any member sees all guests")
    has_survived(ctx, jobs[0])
    far.stop_node()
    status, out, err = head.call("ps", "--guests", "--all")
    ctx.expect(status == 125 and str(jobs[1].pid) in out and "far" in err, f"with a node down: {status} {out} {err}")
    has_survived(ctx, jobs[1])


def case_nodes_shows_each_version(ctx):
    head, _ = two_members(ctx)
    version = head.omxsup("version").split()[1]
    await_value(lambda: [row["version"] for row in head.json("nodes")], [version, version].__eq__, "both versions")
    ctx.expect(f"(all run version {version})" in head.omxsup("nodes"), "the table has no version")
    ctx.expect(head.json("top")["nodes"][1]["version"] == version, "top has no version")
    program, later = pathlib.Path(ctx.stage.omxsup).read_bytes(), "9" + version[1:]
    ctx.stage.omxsup, original = os.path.join(ctx.stage.directory, "later"), ctx.stage.omxsup
    pathlib.Path(ctx.stage.omxsup).write_bytes(
        program.replace(f"omxsup {version}\0".encode(), f"omxsup {later}\0".encode()))
    os.chmod(ctx.stage.omxsup, 0o755)
    Member(ctx.stage, "new").join(head)
    ctx.stage.omxsup = original
    pattern = rf"AGE +VERSION\nhead .* s  {version} +\(this machine\)\nfar .* s  {version}\nnew .* s  {later}\n"
    await_value(lambda: head.omxsup("nodes"), lambda table: re.search(pattern, table), "a column of versions")


def case_a_log_is_followed_here_and_on_another_member(ctx):
    head = Member(ctx.stage, "head").found()
    far = Member(ctx.stage, "far")
    far.start_node("--log", "--join", head.node.address, "--token", head.omxsup("cluster", "token"))
    await_value(head.usable_nodes, ["far", "head"].__eq__, "both nodes")
    here = ctx.start(far.words("cluster", "logs", "-f"))
    there = ctx.start(head.words("cluster", "logs", "--follow", "far"))

    def await_line(text):
        for follower in here, there:
            await_value(lambda: read_line(follower.stdout.fileno(), ctx.stage.timeout_s), lambda line: text in line,
                        text)
    await_line(b"has started on")
    far.omxsup("ctl", "stay")
    await_line(b"ctl stay")
    here.stdout.close()
    ctx.expect(here.wait(ctx.stage.timeout_s) in (0, -signal.SIGPIPE), "it fails when its reader has gone")
    far.stop_node()
    ctx.expect(b"far has closed" in there.communicate(timeout=ctx.stage.timeout_s)[1], "the end is not explained")


def case_a_member_is_known_by_its_ssh_alias(ctx):
    with lab(ctx, "ws1") as (head, _):
        ctx.expect(head.json("ctl", "--node", "WS1")["name"] == "node-ws1", "ctl does not know the alias")
        ctx.expect("node-ws1 has started" in head.omxsup("cluster", "logs", "ws1"), "logs does not know the alias")
        ctx.expect(head.json("cluster", "list")[1]["login"] == "ssh://ws1", "the list lacks the login")
        job = echo_on(ctx, head, "ws1")
        for place in "home", "ws1":
            head.omxsup("migrate", job.pid, place)
        ctx.expect(len(head.json("ps", "--guests", "--node", "ws1")) == 1, "the guest is elsewhere")
        has_survived(ctx, job)
        cpus = [head.omxsup("run", "--wide", "--nodes", name, "nproc") for name in ("ws1", "node-ws1", "other")]
        ctx.expect(cpus[0] == cpus[1] != cpus[2], f"--nodes does not know the alias: {cpus}")
        ctx.expect("head" in head.omxsup("--complete", "cluster", "stop").split(), "members are not completed")


def case_a_cluster_is_stopped_and_started_without_a_loss(ctx):
    with lab(ctx, "ws1", "ws2") as members:
        head, ws1, _ = members
        jobs = echo_on(ctx, head, "ws1"), echo_on(ctx, ws1, "head")
        for verb, phrase in ("stop", "is stopped."), ("stop", "is stopped already."), ("start", "is started."), (
                "start", "runs already."):
            said = head.omxsup("cluster", verb)
            ctx.expect(said.count(phrase) == 3, said)
            ctx.expect([is_running(member) for member in members] == [verb == "start"] * 3, f"after {verb}")
        for job in jobs:
            has_survived(ctx, job)
        head.omxsup("cluster", "stop", "ws1")
        ctx.expect([is_running(member) for member in members] == [True, False, True], "other nodes are stopped")
        with_stand_ins(ctx, ws1).omxsup("cluster", "start")
        ws1.omxsup("cluster", "stop")
        ctx.expect([is_running(member) for member in members] == [True, False, True], "a member stops others")
        ctx.expect("cluster key is not here" in ws1.call("cluster", "stop", "head")[2], "a member stops another")


def case_a_stopped_node_keeps_its_unit_until_the_cluster_is_destroyed(ctx):
    head = with_stand_ins(ctx, Member(ctx.stage, "head"), SYSTEMCTL)
    head.omxsup("cluster", "init", "--listen=127.0.0.1:0")
    unit, = (head.directory / "systemd/user").iterdir()
    text = unit.read_text() + "# The owner's own line.\n"
    unit.write_text(text)
    head.omxsup("cluster", "stop")
    ctx.expect("systemd user service" in head.omxsup("cluster", "start"), "the unit is not used")
    ctx.expect(unit.read_text() == text and is_running(head), "the unit is rewritten, or the node does not run")
    head.omxsup("cluster", "destroy", "--force")
    calls = (head.directory / "systemctl.log").read_text()
    ctx.expect(calls.endswith(f"disable {unit.name}\n") and not unit.exists() and not is_running(head), calls)


def case_a_cluster_is_destroyed_only_with_consent(ctx):
    head, far = two_members(ctx)
    gone = Member(ctx.stage, "gone").join(with_stand_ins(ctx, head))
    gone.stop_node()
    jobs = echo_on(ctx, head, "far"), echo_on(ctx, far, "head")
    status, _, err = head.call("cluster", "destroy")
    ctx.expect(status == 125 and "--force" in err, f"without a terminal: {status} {err}")
    ctx.expect("cluster key is not here" in far.call("cluster", "destroy", "--force")[2], "a member destroys it")

    def answer(key, outcome):
        terminal = Terminal(ctx.stage, ["/usr/bin/env", *head.words("cluster", "destroy")[1:]])
        asked = terminal.wait_for(r"Destroy the cluster\? \[y/N\]")
        os.write(terminal.master, key)
        ctx.expect(asked and terminal.wait_for(outcome), terminal.transcript())
        terminal.close()
    answer(b"\n", "left as it is")
    ctx.expect(far.json("ctl")["guests"] == 1, "a refusal has had an effect")
    shutil.rmtree(gone.directory)
    status, out, err = head.call("cluster", "destroy", "--force")
    ctx.expect(status == 125 and "far has left" in out and "gone has not left" in err and "key is kept" in err,
               out + err)
    await_exit(ctx, far)
    head.omxsup("cluster", "remove", "gone")
    answer(b"y\n", "The cluster is destroyed")
    await_exit(ctx, head)
    ctx.expect(not os.listdir(head.keys) and not os.listdir(far.keys), "keys are left")
    for job in jobs:
        has_survived(ctx, job)


def case_a_member_that_shuts_down_during_a_destroy_is_not_left_with_its_key(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, with_stand_ins(ctx, head), "far")
    with asleep(job):
        destroy = ctx.start(head.words("cluster", "destroy", "--force"))
        ctx.expect(b"waiting" in read_line(destroy.stderr.fileno(), ctx.stage.timeout_s), "it does not wait")
        far.node.process.terminate()
    out, err = destroy.communicate(timeout=ctx.stage.timeout_s)
    await_exit(ctx, far)
    has_key = (far.keys / "member.key").exists()
    ctx.expect((destroy.returncode == 125) == (head.keys / "cluster.key").exists() == has_key, out + err)
    if not has_key:
        await_exit(ctx, head)
    has_survived(ctx, job)


def case_a_destroy_learns_that_a_member_has_left_after_its_node_has_exited(ctx):
    head = with_stand_ins(ctx, Member(ctx.stage, "head")).found()
    far = with_stand_ins(ctx, Member(ctx.stage, "far"), WAITING_SYSTEMCTL).join(head)
    await_value(head.usable_nodes, ["far", "head"].__eq__, "both nodes")
    unit, proceed = far.directory / "systemd/user/omxsup-cluster.service", far.directory / "proceed"
    unit.parent.mkdir(parents=True)
    unit.touch()
    os.mkfifo(proceed)
    for path in unit.parent, proceed:
        ctx.stage.user.give(path)
    destroy = ctx.start(head.words("cluster", "destroy", "--force"))
    # The member disables its unit after the drain, and before it deletes its keys.
    await_value((far.directory / "waiting").exists, bool, "the call of systemctl")
    far.node.process.kill()
    far.node.process.wait()
    ctx.stage.forget(far.node)
    await_value(lambda: is_listening(far.node.address), False.__eq__, "the end of the killed node's listener")
    proceed.write_text("\n")
    out, err = destroy.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(destroy.returncode == 0 and b"far has left" in out and not os.listdir(far.keys), out + err)
    await_exit(ctx, head)


def case_an_alias_never_stands_for_a_name(ctx):
    with lab(ctx, "ws1") as (head, _):
        name = head.json("cluster", "list")[1]["name"]
        add_by_alias(ctx, head, name)
        head.omxsup("cluster", "stop", name)
        head.omxsup("cluster", "remove", name)
        ctx.expect(head.call("cluster", "remove", name)[0] == 125, "a second member is removed")


def case_a_sleeping_home_does_not_stall_an_upgrade(ctx):
    with lab(ctx, "ws1", "ws2") as (head, ws1, _):
        job = echo_on(ctx, head, "ws1")
        newer = shutil.copy(ctx.stage.omxsup, os.path.join(ctx.stage.directory, "newer"))
        with open(newer, "ab") as program:
            program.write(b"the next release")
        with asleep(job):
            upgrade = ctx.start([*head.words()[:-1], newer, "cluster", "upgrade", "ws1", "ws2"])
            out, err = upgrade.communicate(timeout=2 * ctx.stage.timeout_s)
        ctx.expect(upgrade.returncode == 125 and re.match(rb"\[2/2\] \S+ is upgraded", out), out + err)
        ctx.expect(re.search(rb"is not upgraded: .* 1 of head ", err) and err.count(b"waiting") == 1, err)
        ctx.expect(ws1.json("ctl")["accepts_guests"], "the node stays closed")
        has_survived(ctx, job)


def case_a_stop_ends_the_guest_of_a_sleeping_home_only_with_consent(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, head, "far", "--grace=0")
    ctx.stage.timeout_s *= 2  # Each stop first waits for the guest.
    with asleep(job):
        interrupted = ctx.start(head.words("cluster", "stop", "far"))
        ctx.expect(b"waiting" in read_line(interrupted.stderr.fileno(), ctx.stage.timeout_s), "it does not wait")
        interrupted.kill()
        interrupted.communicate()
        await_value(lambda: far.json("ctl")["accepts_guests"], bool, "the node to open again")
        stop = ctx.start(head.words("cluster", "stop"))
        ctx.expect(b"waiting" in read_line(stop.stderr.fileno(), ctx.stage.timeout_s), "it does not wait")
        far.omxsup("ctl", "block")
        err = stop.communicate(timeout=ctx.stage.timeout_s)[1]
        ctx.expect(stop.returncode == 125 and re.search(b"far is not stopped: .* 1 of head ", err), err)
        after = far.json("ctl")
        ctx.expect(after["guests"] == 1 and after["block"], f"a block that was set meanwhile is gone: {after}")
        ctx.expect(is_running(head), "the node that knows the members has stopped before them")
        status, out, err = head.call("cluster", "stop", "--end-guests", "far")
        ctx.expect((status, out) == (0, "far is stopped.\n") and "ending guests" in err, f"{status} {out} {err}")
        await_exit(ctx, far)
    job.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(job.returncode == 125, f"the job has ended with {job.returncode}")


def case_a_removed_machine_is_told(ctx):
    head, far = two_members(ctx)
    absent = Member(ctx.stage, "absent").join(head)
    absent.stop_node()
    for name in "far", "absent":
        head.omxsup("cluster", "remove", name)
    await_value(lambda: [row["name"] for row in head.json("nodes")], ["head"].__eq__, "the removed node to go")
    for member in far, absent.start_node():
        await_value(lambda: member.omxsup("nodes"), lambda table: "removed" in table, "word of the removal")
        ctx.expect(len(member.json("nodes")) == 1, "it still lists its former cluster")
        ctx.expect("has been removed" in member.node.log(), "its log does not tell")
    far.stop_node()
    ctx.expect("removed" in far.call("cluster", "start")[2], "a removed machine starts its node")


def case_an_administrator_lets_a_user_expel_guests(ctx):
    with two_machines(ctx) as (here, there):
        def refusal(user, *words):
            status, _, err = there.call(user, "omxsup", "ctl", *words)
            return err if status == 125 else ""
        job = here.start(FIRST, "omxsup", "run", "--on", "there", *ECHO)
        job.stdout.readline()
        owners = [row["owner"] for row in here.json(ROOT, "ps", "--guests", "--all", "--system")]
        ctx.expect(owners == [f"{FIRST}@here"], owners)
        ctx.expect("expellers" in refusal(SECOND, "expel"), "any user expels, or is not told the remedy")
        pathlib.Path(there.path("/etc/omxsup/policy.toml")).write_text(f'[node]\nexpellers = ["{SECOND}"]\n')
        here.omxsup(ROOT, "ctl", "--system", "--node", "there", "reload")
        ctx.expect(refusal(FIRST, "expel") and refusal(SECOND, "quiet"), "the permission is too wide")
        ctx.expect("needs root" in refusal(SECOND, "--system", "--all", "expel"), "a user steers other nodes")
        ctx.expect(there.json(SECOND, "ctl", "expel", "--system")["guests"] == 0, "the guest stays")
        has_survived(ctx, job)
        here.omxsup(ROOT, "cluster", "add", "--system", "--restart", "root@there")
        ctx.expect(there.json(SECOND, "ctl")["block"], "a restart has opened the node")
        ctx.expect(not there.json(SECOND, "ctl", "noblock")["block"], "the user cannot undo it")
        there.omxsup(ROOT, "ctl", "--system", "block")
        there.omxsup(SECOND, "ctl", "expel")
        ctx.expect("administrator" in refusal(SECOND, "noblock"), "a user undoes root's block")
        for words in ["stop"], ["start"], ["destroy", "--force"]:
            here.omxsup(ROOT, "cluster", *words, "--system")
            ctx.expect((there.call(FIRST, "omxsup", "ctl")[0] == 0) == (words == ["start"]), f"after {words}")
        ctx.expect(not os.listdir(there.path("/etc/omxsup/keys")), "keys are left")

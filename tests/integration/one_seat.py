"""A lab that is run from the machine with the cluster key: orders, logs, upgrades, ports, and machines that change."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

from context import read_line
from harness import isolation, processes
from harness.cluster import await_value, ip
from harness.machine import Machine
from harness.member import Member
from harness.ssh import SshHost
from secure_links import SAMPLES, expect_job, hosts, ssh_machine
from ssh_nodes import ECHO, expect_echo, start_echo
from system_service import add_ssh, two_machines
from terminal import Terminal


def two_members(ctx):
    head = Member(ctx.stage, "head").found()
    far = Member(ctx.stage, "far").join(head)
    await_value(head.usable_nodes, ["far", "head"].__eq__, "both nodes")
    return head, far


def echo_on(ctx, member, place, *options):
    return start_echo(ctx, member.words("run", *options, "--on", place))[0]


def has_survived(ctx, job):
    expect_echo(ctx, job, b"it has survived")
    job.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(job.returncode == 0, f"the job has ended with {job.returncode}")


def case_the_holder_of_the_cluster_key_steers_other_nodes(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, head, "FAR")
    ctx.expect("far has 1 guest, and is open" in head.omxsup("ctl", "--node", "far"), "the status is not far's")
    ctx.expect(head.json("ctl", "--node", "far", "expel")["guests"] == 0 and far.json("ctl")["block"],
               "nothing is expelled")
    has_survived(ctx, job)
    rows = head.json("ctl", "--all", "noblock")
    ctx.expect([(row["name"], row["block"]) for row in rows] == [("head", False), ("far", False)], rows)
    ctx.expect("head orders expel" in far.node.log(), "the node's log does not tell of the order")
    for words in ("ctl", "--node", "head", "block"), ("cluster", "logs", "head"), ("cluster", "upgrade"):
        status, _, err = far.call(*words)
        ctx.expect(status == 125 and "cluster key is not here" in err, f"{words} of another member: {status} {err!r}")
    # The node must refuse by itself, whatever the caller's program checks.
    forger = Member(ctx.stage, "forger")
    forger.omxsup("cluster", "init", "--no-start")
    ctx.stage.user.give(shutil.copy(forger.keys / "cluster.key", far.keys))
    status, _, err = far.call("ctl", "--node", "head", "block")
    ctx.expect(status == 125 and "only the holder" in err and not head.json("ctl")["block"], f"a forged order: {err!r}")
    far.stop_node()
    status, out, err = head.call("ctl", "--all", "--json")
    ctx.expect(status == 125 and "far" in err and ["error" in row for row in json.loads(out)] == [False, True],
               out + err)


def case_removing_a_member_tells_of_its_guests_or_drains_it(ctx):
    head, far = two_members(ctx)
    guest, its_own = echo_on(ctx, head, "far"), echo_on(ctx, far, "head")
    terminal = Terminal(ctx.stage, ["/usr/bin/env", *head.words("cluster", "remove", "far")[1:]])
    asked = terminal.wait_for(r"this ends 1 guest on far.*\[y/N\]")
    os.write(terminal.master, b"\n")
    ctx.expect(asked and terminal.wait_for("far stays a member"), terminal.transcript())
    terminal.close()
    ctx.expect("ends" not in head.omxsup("cluster", "remove", "--drain", "far"), "a drained node has guests")
    for job in guest, its_own:
        has_survived(ctx, job)

    other = Member(ctx.stage, "other").join(head)
    await_value(head.usable_nodes, lambda names: other.name in names, "the third node")
    job = echo_on(ctx, head, "other")
    status, _, err = head.call("cluster", "remove", "other")
    ctx.expect(status == 125 and all(words in err for words in ("ends 1 guest on other", "--drain", "--force"))
               and other.name in head.usable_nodes(), f"without a terminal: {status} {err!r}")
    removed = head.omxsup("cluster", "remove", "--force", "other")
    ctx.expect("which ends 1 guest there" in removed, "the guest is not mentioned")
    ctx.expect(job.wait(ctx.stage.timeout_s) == 125, "the guest of a removed node goes on")
    job.communicate()


def case_draining_a_system_service_warns_of_its_users_processes(ctx):
    with two_machines(ctx) as (here, there):
        job = here.start(61001, "omxsup", "run", "--on", "there", *ECHO)
        job.stdout.readline()
        status, _, err = here.call(0, "omxsup", "cluster", "remove", "--system", "--drain", "there")
        ctx.expect(status == 0 and "users of there have on other nodes end" in err, f"{status} {err!r}")
        has_survived(ctx, job)
        there.omxsup(0, "cluster", "leave", "--system")
        here.omxsup(0, "cluster", "leave", "--system", "--force")


def case_a_removed_machine_joins_again_with_a_new_token(ctx):
    head = Member(ctx.stage, "head").found()
    far, token = Member(ctx.stage, "far"), head.omxsup("cluster", "token")
    far.start_node("--join", head.node.address, "--token", token).stop_node()
    head.omxsup("cluster", "remove", "far")
    status, _, err = far.call("node", "--join", head.node.address, "--token", token)
    ctx.expect(status == 125 and "has been removed" in err, f"with its old token: {status} {err!r}")
    expect_job(ctx, head, far.join(head).node.address)
    rows = [(row["name"], row["removed"]) for row in head.json("cluster", "list")]
    ctx.expect(rows == [("head", False), ("far", True), ("far", False)], rows)


def listening_node(ctx, member, *options):
    node = ctx.start(member.words("node", *options))
    return node, read_line(node.stdout.fileno(), ctx.stage.timeout_s).decode()


def stop(node):
    node.terminate()
    node.communicate()


def case_a_node_remembers_its_options_and_its_port(ctx):
    if not isolation.is_private():
        ctx.skip("port 7117 may be in use on this machine")
    head, far = Member(ctx.stage, "head").found(), Member(ctx.stage, "far")
    with socket.create_server(("", 7117)), socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("", 7118))
        node, line = listening_node(ctx, far, "--name=annex", "--max-jobs=1", "--all-cpus", "--join", head.node.address,
                                    "--token", head.omxsup("cluster", "token"))
        ctx.expect(line.endswith(":7119\n"), line)
        stop(node)
    node, line = listening_node(ctx, far)
    ctx.expect(re.fullmatch(r"omxsup node annex listening on \S+:7119\n", line), f"after a restart: {line}")
    await_value(head.usable_nodes, ["annex", "head"].__eq__, "the restarted node")
    job = echo_on(ctx, head, "annex")
    ctx.expect("--max-jobs 1" in head.call("run", "--on", "annex", "true")[2], "the limit is forgotten")
    has_survived(ctx, job)
    ctx.expect(far.call("node")[0] == 125, "a second node of the same member has started")
    stop(node)


def case_the_files_of_a_machine_are_read_as_recorded(ctx):
    if not isolation.is_private():
        ctx.skip("the recorded port may be in use on this machine")
    member = Member(ctx.stage, "member")
    own = member.keys / "machines" / socket.gethostname().lower()
    for samples in SAMPLES, SAMPLES.with_name("machine-v1"):
        shutil.copytree(samples, own, dirs_exist_ok=True)
    for path in member.keys, *member.keys.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
        ctx.stage.user.give(path)
    (own / "policy.toml").write_text("[node]\nsend-only = true\n")
    node, line = listening_node(ctx, member)
    ctx.expect(re.fullmatch(r"omxsup node annex listening on \S+:7200\n", line), line)
    ctx.expect("only sends" in member.omxsup("ctl"), "the machine's own policy is not in force")
    stop(node)


def case_a_failed_init_leaves_nothing_behind(ctx):
    member = Member(ctx.stage, "member")
    member.environment["PATH"] = "/nonexistent"  # So there is no systemctl.
    with socket.create_server(("127.0.0.1", 0)) as other:
        status, out, err = member.call("cluster", "init", "--listen", "%s:%d" % other.getsockname())
    ctx.expect((status, out) == (125, "") and "in use" in err, f"{status} {out!r} {err!r}")
    ctx.expect(not os.listdir(member.keys), f"{os.listdir(member.keys)} is left")


def case_a_node_without_a_sandbox_says_so(ctx):
    head, far = Member(ctx.stage, "head").found(), Member(ctx.stage, "far")
    words = far.words("node", "--listen=127.0.0.1:0", "--name=far", "--join", head.node.address, "--token",
                      head.omxsup("cluster", "token"))
    node = ctx.start(["unshare", "--map-current-user", "--keep-caps", "sh", "-c",
                      'echo 0 >/proc/sys/user/max_user_namespaces && exec "$@"', "sh", *words])
    await_value(lambda: head.omxsup("nodes"), lambda said: re.search("^far .*sandbox", said, re.M), "the obstacle")
    node.terminate()
    ctx.expect(re.search(b"can run no guest.*namespace", node.communicate()[1]), "the log does not name the cause")


@contextlib.contextmanager
def ssh_cluster(ctx, shares_home=False):
    host = SshHost(ctx.stage)
    with hosts(ctx) as cluster, ssh_machine(host, "10.98.0.9", min(os.sched_getaffinity(0))):
        cluster.environment["PATH"] = host.path
        if shares_home:
            cluster.environment["XDG_CONFIG_HOME"] = str(host.home / ".config")
        cluster.omxsup("cluster", "init", "--name=head")

        def there(words):
            login = cluster.start("ssh", "-T", "-oRemoteCommand=none", "there", ".local/bin/omxsup " + words)
            return login.communicate(timeout=ctx.stage.timeout_s)[0].decode()
        yield cluster, host, there
        ctx.expect("has left" in there("cluster leave"), "the added machine has no command, or cannot leave")
        cluster.omxsup("cluster", "leave", "--force")


def case_machines_that_share_a_home_get_a_key_each(ctx):
    if ctx.user.uid == 0:
        ctx.skip("the tests' sshd admits no root")
    with ssh_cluster(ctx, shares_home=True) as (cluster, host, there):
        ctx.expect("Added there" in cluster.omxsup("cluster", "add", host.place), "it is not added under its name")
        ctx.expect("there  " in cluster.omxsup("cluster", "list") and cluster.usable_nodes() == ["head", "there"],
                   "one key")
        ctx.expect(re.search(r"^there .*this machine", there("cluster list"), re.M), "it takes itself for another")


def case_an_upgrade_restarts_each_node_and_loses_no_process(ctx):
    with ssh_cluster(ctx) as (cluster, host, there):
        cluster.omxsup("cluster", "add", host.place)
        job = cluster.start(ctx.stage.omxsup, "run", "--on", "there", *ECHO)
        job.stdout.readline()
        cluster.omxsup("ctl", "--node", "there", "lstay")
        newer = shutil.copy(ctx.stage.omxsup, host.directory / "omxsup")
        with open(newer, "ab") as program:
            program.write(b"the next release")
        for result in "is upgraded", "is up to date":
            said = cluster.start(newer, "cluster", "upgrade").communicate(timeout=ctx.stage.timeout_s)[0].decode()
            ctx.expect(re.match(rf"\[1/2\] head {result}.*\n\[2/2\] there {result}", said), said)
        has_survived(ctx, job)
        await_value(cluster.usable_nodes, ["head", "there"].__eq__, "both nodes")
        ctx.expect(cluster.json("ctl", "--node", "there")["lstay"], "a switch is forgotten")
        log = cluster.omxsup("cluster", "logs", "there")
        ctx.expect(len(re.findall(r"^[-\d]{10} [:\d]{8} .* has started on", log, re.M)) == 2, log)
        ctx.expect(len(os.listdir(host.home / ".local/lib/omxsup")) == 1, "the former program is left")


def case_an_interrupted_upgrade_opens_the_node_again(ctx):
    with ssh_cluster(ctx) as (cluster, host, there):
        cluster.omxsup("cluster", "add", host.place)
        job = cluster.start(ctx.stage.omxsup, "run", "--on", "there", *ECHO)
        job.stdout.readline()
        newer = shutil.copy(ctx.stage.omxsup, host.directory / "omxsup")
        with open(newer, "ab") as program:
            program.write(b"the next release")
        supervisor = processes.tracer_of(job.pid)
        os.kill(supervisor, signal.SIGSTOP)  # Its guest cannot leave, so the upgrade waits.
        upgrade = cluster.start(newer, "cluster", "upgrade")

        def is_closed():
            with contextlib.suppress(RuntimeError):  # The upgrade restarts this machine's node too.
                return not cluster.json("ctl", "--node", "there")["accepts_guests"]
        await_value(is_closed, bool, "the node to close")
        upgrade.send_signal(signal.SIGINT)
        upgrade.communicate()
        await_value(lambda: cluster.json("ctl", "--node", "there")["accepts_guests"], bool, "the node to open")
        os.kill(supervisor, signal.SIGCONT)
        has_survived(ctx, job)


@contextlib.contextmanager
def machines_to_upgrade(ctx):
    with two_machines(ctx) as (here, there):
        newer = shutil.copy(ctx.stage.omxsup, here.path("/run/tools/newer"))
        with open(newer, "ab") as program:
            program.write(b"the next release")
        yield here, there
        there.omxsup(0, "cluster", "leave", "--system")
        here.omxsup(0, "cluster", "leave", "--system", "--force")


def install_as_a_package(newer, machine):
    os.rename(shutil.copy(newer, machine.path("/usr/local/bin/draft")), machine.path("/usr/local/bin/omxsup"))


def case_an_upgrade_stops_no_node_that_could_not_start_again(ctx):
    with machines_to_upgrade(ctx) as (here, there):
        job = here.start(61001, "omxsup", "run", "--on", "there", *ECHO)
        job.stdout.readline()
        mistakes = {"orphan-seconds = '1h'": "line 2", "export = 'data=/missing'": "/missing",
                    "listen = '10.98.0.99'": "no such address", "metrics = '127.0.0.1:9717'": "in use"}
        other = here.start(0, "python3", "-c", "import socket; s = socket.create_server(('127.0.0.1', 9717)); "
                                               "print(flush=True); input()")
        other.stdout.readline()
        for text, problem in mistakes.items():
            pathlib.Path(here.path("/etc/omxsup/policy.toml")).write_text(f"[node]\n{text}\n")
            status, out, err = here.call(0, "newer", "cluster", "upgrade", "--system")
            ctx.expect((status, out) == (125, "") and problem in err and "1 more machine untouched" in err, out + err)
        other.communicate(b"\n")
        os.unlink(here.path("/etc/omxsup/policy.toml"))
        install_as_a_package(here.path("/run/tools/newer"), there)
        pathlib.Path(there.path("/etc/omxsup/policy.toml")).write_text("[node]\nnonsense = 1\n")
        status, out, err = here.call(0, "newer", "cluster", "upgrade", "--system")
        ctx.expect(status == 125 and "here is upgraded" in out and "there is not upgraded" in err, out + err)
        os.unlink(there.path("/etc/omxsup/policy.toml"))
        ctx.expect(there.json(0, "ctl")["guests"] == 1, "the guest has been disturbed")
        has_survived(ctx, job)


# It starts a unit's command, unless that is the next release.
FUSSY_SYSTEMCTL = """
[ "$2 $3" = "enable --now" ] || exit 0
eval "set -- $(sed -n 's/^ExecStart=//p' /etc/systemd/system/omxsup.service)"
[ "$(tail -c 16 "$1")" = "the next release" ] && exit 1
setsid "$@" </dev/null >/dev/null 2>&1 &"""


def case_a_failed_upgrade_puts_the_former_node_back_and_stops(ctx):
    with machines_to_upgrade(ctx) as (here, there):
        unit, installed = (pathlib.Path(here.path(path))
                           for path in ("/etc/systemd/system/omxsup.service", "/usr/local/bin/omxsup"))
        unit.parent.mkdir(parents=True, exist_ok=True)
        here.add_tool("systemctl", FUSSY_SYSTEMCTL)
        here.omxsup(0, "ctl", "lstay")
        for former_unit in None, '[Service]\nExecStart="/usr/local/bin/omxsup" "node" "--log" "--system"\n':
            if former_unit:
                unit.write_text(former_unit)
            status, out, err = here.call(0, "newer", "cluster", "upgrade", "--system")
            ctx.expect((status, out) == (125, "") and "former node is restored" in err and "untouched" in err,
                       out + err)
            ctx.expect(installed.stat().st_size == os.path.getsize(ctx.stage.omxsup), "the new program is left")
            ctx.expect((unit.read_text() if unit.exists() else None) == former_unit, "the unit is not as it was")
            switches = here.json(0, "ctl")
            ctx.expect(switches["lstay"] and not switches["block"], switches)
        install_as_a_package(here.path("/run/tools/newer"), here)
        # The copy must not land on the machine that runs the test.
        subprocess.run(here.words(0, "mount", "-t", "tmpfs", "files", "/usr/local/lib"), check=True)
        err = here.call(0, "/usr/local/bin/omxsup", "cluster", "upgrade", "--system")[2]
        ctx.expect("former node is restored" in err and "/usr/local/lib/omxsup-former" in unit.read_text(), err)
        ctx.expect(installed.stat().st_size > os.path.getsize(ctx.stage.omxsup), "the package's file is replaced")
        ctx.expect(here.omxsup(0, "cluster", "upgrade", "--system").count("up to date") == 2, "a new program runs")


def case_a_machine_that_can_run_no_guest_is_not_added(ctx):
    with ssh_cluster(ctx) as (cluster, host, there):
        policy = host.home / ".config/omxsup/policy.toml"
        policy.parent.mkdir(parents=True)
        for path in policy.parents[:2]:
            host.user.give(path)
        policy.write_text('[node]\nlisten = "10.98.0.9:7117"\n')
        ip("route", "add", "prohibit", "10.98.0.9")
        ip("rule", "add", "ipproto", "tcp", "dport", "2222", "table", "9")
        ip("route", "add", "10.98.0.9", "dev", "bridge", "table", "9")
        add = cluster.start(ctx.stage.omxsup, "cluster", "add", host.place)
        out, err = add.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect((add.returncode, out) == (125, b"") and b"TCP port 7117" in err, f"{add.returncode} {out!r} {err!r}")
        left = os.listdir(policy.parent), [row["name"] for row in cluster.json("cluster", "list")]
        ctx.expect(left == (["policy.toml"], ["head"]), f"{left} is left")
        ctx.expect("But its TCP port" in cluster.omxsup("cluster", "add", "--force", host.place),
                   "--force says nothing")


def case_a_login_that_sshd_drops_is_tried_again(ctx):
    host = SshHost(ctx.stage)
    server = (host.directory / "sshd").read_text()
    host.write("sshd", server.replace("\nexec ", f"\n[ $(wc -l <{host.directory}/logins) -gt 2 ] || exit\nexec "),
               0o755)
    got = ctx.run(["env", f"PATH={host.path}", ctx.stage.omxsup, "run", "--on", host.place, "echo", "in"])
    ctx.expect(got == (0, b"in\n", b"") and host.logins() == 3, f"{got} after {host.logins()} logins")


def case_an_installed_program_of_the_same_version_is_not_copied(ctx):
    with hosts(ctx) as cluster:
        here, there = Machine(cluster, "here"), Machine(cluster, "there")
        server = add_ssh(here, there)
        installed = pathlib.Path(there.path("/usr/local/bin/omxsup"))
        for script, is_copied in (f'exec {ctx.stage.omxsup} "$@"', False), ("echo omxsup 0.1.0", True):
            installed.write_text(f"#!/bin/sh\n{script}\n")
            installed.chmod(0o755)
            ctx.expect(here.omxsup(0, "run", "--on", "root@there", "echo", "in") == "in\n", "the job has not run")
            ctx.expect(os.path.exists(there.path("/run/root/.cache/omxsup")) == is_copied, f"with `{script}` installed")
        processes.kill_all(processes.descendants(server.pid))
        server.communicate()


@contextlib.contextmanager
def job_on_a_member(ctx, *node_options, grace_s=60):
    with hosts(ctx) as cluster:
        there = Machine(cluster, "there")
        cluster.omxsup("cluster", "init", "--no-start")
        cluster.daemon("--name=head")
        node = there.start(0, "omxsup", "node", "--join", "10.98.0.1", "--token", cluster.omxsup("cluster", "token"),
                           *node_options)
        node.stdout.readline()
        await_value(cluster.usable_nodes, ["head", "there"].__eq__, "both nodes")
        job = cluster.start(ctx.stage.omxsup, "run", "--on", "there", f"--grace={grace_s}", *ECHO)
        job.stdout.readline()
        yield there, node, job
        processes.kill_all(processes.descendants(node.pid))
        node.communicate()


def case_a_node_with_a_new_address_keeps_its_guests(ctx):
    with job_on_a_member(ctx) as (there, node, job):
        for address in "10.98.0.77", "10.98.0.78":
            there.call(0, "sh", "-c",
                       f"PATH=/usr/sbin:$PATH; ip address flush dev eth0; ip address add {address}/24 dev eth0")
            expect_echo(ctx, job, address.encode())
        ctx.expect(there.json(0, "ctl")["guests"] == 1, "the guest has not stayed")
        has_survived(ctx, job)


def refusals_by(machine):
    """How many connections it has reset or accepted."""
    lines = pathlib.Path(f"/proc/{machine.pid}/net/snmp").read_text().splitlines()
    counts = dict(zip(*(line.split() for line in lines if line.startswith("Tcp:"))))
    return int(counts["OutRsts"]) + int(counts["PassiveOpens"])


def case_a_node_keeps_its_guests_when_another_machine_gets_its_address(ctx):
    with hosts(ctx) as cluster:
        machines = there, other, stranger = [Machine(cluster, name) for name in ("there", "other", "stranger")]
        cluster.omxsup("cluster", "init", "--no-start")
        cluster.daemon("--name=head")
        nodes = [machine.start(0, "omxsup", "node", "--join", "10.98.0.1", "--token",
                               cluster.omxsup("cluster", "token")) for machine in machines[:2]]
        await_value(cluster.usable_nodes, ["head", "other", "there"].__eq__, "all nodes")
        job = cluster.start(ctx.stage.omxsup, "run", "--on", "there", *ECHO)
        job.stdout.readline()
        # The first has a node that does not know the job, and on the second nothing listens.
        for partner in other, stranger:
            there.address, partner.address = partner.address, there.address
            for machine in there, partner:
                machine.call(0, "sh", "-c", "PATH=/usr/sbin:$PATH; ip address flush dev eth0")
            partner.call(0, "sh", "-c", f"PATH=/usr/sbin:$PATH; ip address add {partner.address}/24 dev eth0")
            ip("neighbour", "flush", "dev", "bridge")
            # The node stays silent until home has been refused, so that its gossip cannot come first.
            before = refusals_by(partner)
            job.stdin.write(b"after the swap\n")
            job.stdin.flush()
            await_value(lambda: job.poll() is not None or refusals_by(partner) > before + 3, bool, "refusals")
            there.call(0, "sh", "-c", f"PATH=/usr/sbin:$PATH; ip address add {there.address}/24 dev eth0")
            ctx.expect(b"after the swap" in read_line(job.stdout.fileno(), ctx.stage.timeout_s), "the job is lost")
        ctx.expect(there.json(0, "ctl")["guests"] == 1, "the guest has not stayed")
        has_survived(ctx, job)
        for node in nodes:
            processes.kill_all(processes.descendants(node.pid))
            node.communicate()


def case_a_node_keeps_the_guests_of_a_silent_home(ctx):
    with job_on_a_member(ctx, "--patience=1", grace_s=6) as (there, node, job):
        ip("link", "set", there.cable, "down")
        await_value(lambda: read_line(node.stderr.fileno(), ctx.stage.timeout_s), lambda line: b"is silent" in line,
                    "silence")
        try:
            await_value(lambda: there.json(0, "ctl")["guests"], (0).__eq__, "the end of the job's grace period", 6)
            ctx.expect(False, "the guest has ended with the grace period")
        except RuntimeError:
            pass
        ip("link", "set", there.cable, "up")
        has_survived(ctx, job)

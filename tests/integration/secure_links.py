"""Clusters with keys: what members can do, and that nobody else gets anything."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import stat
import struct
import subprocess
import time

from context import read_line, wait_until
from harness import isolation, processes
from harness.cluster import HOME_ADDRESS, Cluster, await_value, ip
from harness.member import Member
from harness.node import Node
from harness.ssh import SshHost
from harness.wiretap import Wiretap, endpoint
from ssh_nodes import expect_echo, start_echo
from terminal import Terminal

SAMPLES = pathlib.Path(__file__).resolve().parent.parent / "samples/keys-v1"
MARKER = b"a marker that only this test knows"
# Keeps the marker from a file in 4 MiB of its memory.
HOLDS_MARKER = """
import os, sys
memory = bytearray(open("secret", "rb").read() * 130000)
print(os.getpid(), flush=True)
sys.stdin.readline()
print(memory.count(open("secret", "rb").read()))
"""


def pair(ctx):
    here = Member(ctx.stage, "here").found()
    return here, Member(ctx.stage, "there").join(here)


def expect_refusal(ctx, member, address, why):
    status, out, err = member.call("run", "--on", address, "echo", "ran")
    ctx.expect((status, out) == (125, "") and why in err, f"{member.name} on {address}: {status} {out!r} {err!r}")


def expect_job(ctx, member, address):
    ended = member.call("run", "--on", address, "echo", "ran")
    ctx.expect(ended == (0, "ran\n", ""), f"{member.name} on {address}: {ended}")


def plain_node(ctx, name="plain"):
    directory = Member(ctx.stage, name).directory
    node = Node(ctx.stage.omxsup, str(directory), ctx.user, ctx.stage.environment(), ("--insecure",), name=name,
                listen="127.0.0.1:0")
    ctx.stage.nodes[name] = node
    return node


def case_a_token_admits_one_machine_within_an_hour(ctx):
    here, there = pair(ctx)
    for member in here, there:
        await_value(member.usable_nodes, ["here", "there"].__eq__, f"both nodes at {member.name}")
    expect_job(ctx, here, there.node.address)
    expect_job(ctx, there, here.node.address)
    late = Member(ctx.stage, "late")

    def expect_no_entry(token, at, why):
        status, _, err = late.call("node", "--listen=127.0.0.1:0", "--join", at.node.address, "--token", token)
        ctx.expect(status == 125 and why in err, f"{why}: {status} {err!r}")
        ctx.expect(not (late.keys / "member.key").exists(), f"{why}: it has a key")

    token = here.omxsup("cluster", "token")
    expect_no_entry(token, there, "did not issue this token")
    expect_no_entry(token[:-10], here, "not a token")
    expect_no_entry(Member(ctx.stage, "other").found().omxsup("cluster", "token"), here, "not a member of this cluster")
    Member(ctx.stage, "first").start_node("--join", here.node.address, "--token", token)
    expect_no_entry(token, here, "used, expired")
    token = here.omxsup("cluster", "token")
    head, record = (here.keys / "tokens").read_text().split("\n")[:2]
    digest, expires, role = struct.unpack("<32sqB", bytes.fromhex(record))
    ctx.expect(3500 < expires - time.time() <= 3600, f"the token lasts until {expires}")
    (here.keys / "tokens").write_text(f"{head}\n{struct.pack('<32sqB', digest, expires - 3601, role).hex()}\n")
    expect_no_entry(token, here, "used, expired")
    names = [member["name"] for member in here.json("cluster", "list")]
    ctx.expect(names == ["here", "there", "first"], f"the members are {names}")
    ctx.expect("cluster key is not here" in there.call("cluster", "token")[2], "a plain member issues tokens")


def case_a_capture_of_the_link_holds_no_marker(ctx):
    here, there = pair(ctx)
    far = Member(ctx.stage, "far").join(here)
    pathlib.Path(ctx.stage.work, "secret").write_bytes(MARKER)
    plain = [plain_node(ctx, name) for name in ("one", "two")]
    # The plain nodes show that the marker would be seen.
    for nodes, is_visible in ([there.node, far.node], False), (plain, True):
        first, second = (Wiretap(node.address) for node in nodes)
        job = ctx.start(here.words("run", "--on", first.address, "python3", "-c", HOLDS_MARKER))
        pid = int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))
        for place in "home", first.address, second.address, "home":
            here.omxsup("migrate", pid, place)
        ctx.expect(ctx.end(job, b"\n") == (0, b"130000\n", b""), "the job has not ended well")
        for tap in first, second:
            ctx.expect(tap.bytes() > 8 << 20, f"only {tap.bytes()} bytes have passed")
            ctx.expect(tap.has_seen(MARKER) == tap.has_seen(b"python3") == is_visible, f"visible is not {is_visible}")


def case_a_wrong_key_at_either_end_gets_nothing(ctx):
    here, there = pair(ctx)
    other = Member(ctx.stage, "other").found()
    expect_refusal(ctx, here, other.node.address, "is not a member of this cluster")
    # This one knows the cluster's public key, but another cluster key has signed its admission.
    forger = Member(ctx.stage, "forger")
    forger.omxsup("cluster", "init", "--no-start")
    key_file = forger.keys / "member.key"
    head, own = key_file.read_text().split("\n")[:2]
    cluster = (here.keys / "member.key").read_text().split("\n")[1][64:128]
    key_file.write_text(f"{head}\n{own[:64]}{cluster}{own[128:]}\n")
    expect_refusal(ctx, forger, there.node.address, "refuses: the caller is not a member")
    ctx.expect(" begins" not in there.node.log() + other.node.log(), "a job has begun")


def case_a_link_is_never_downgraded_to_plain(ctx):
    here, there = pair(ctx)
    plain, tap = plain_node(ctx), Wiretap(there.node.address)
    expect_job(ctx, here, plain.address)
    expect_job(ctx, here, tap.address)
    tap.target = plain.address
    expect_refusal(ctx, here, tap.address, "a member was there before")
    ctx.expect(plain.log().count(" begins") == 1, "the plain node has got a second job")
    status, _, err = here.call("node", "--insecure", "--listen=127.0.0.1:0", "--join", plain.address)
    ctx.expect(status == 125 and "only among members" in err, f"a member joins a plain cluster: {status} {err!r}")


def answer_to(address, data):
    with socket.create_connection(endpoint(address), processes.PATIENCE_S) as connection:
        answer = b""
        with contextlib.suppress(ConnectionError):
            connection.sendall(data)
            while more := connection.recv(4096):
                answer += more
        return answer


def case_a_flipped_bit_or_a_replayed_rejoin_changes_nothing(ctx):
    here, there = pair(ctx)
    tap = Wiretap(there.node.address)
    job, _ = start_echo(ctx, here.words("run", "--on", tap.address))
    for direction in 0, 1:
        expect_echo(ctx, job, b"before")
        connections = len(tap.connections)
        tap.flips[direction] = True
        expect_echo(ctx, job, b"exactly this line")
        wait_until(ctx, lambda: len(tap.connections) > connections, "the damaged connection is still used")
    expect_echo(ctx, job, b"after")
    connections, rejoin = len(tap.connections), bytes(tap.connections[-1][0])
    answer_to(there.node.address, rejoin)
    answer_to(there.node.address, bytes(tap.connections[0][0]))
    expect_echo(ctx, job, b"undisturbed")
    ctx.expect(len(tap.connections) == connections, "a replay has broken the link")
    ctx.expect(there.node.log().count(" begins") == 1, "a replay has begun a job")
    ctx.expect(ctx.end(job) == (0, b"", b""), "the job has not ended well")


def case_a_removed_member_gets_nothing(ctx):
    here, there = pair(ctx)
    bad = Member(ctx.stage, "bad").join(here)
    await_value(there.usable_nodes, ["bad", "here", "there"].__eq__, "all three nodes")
    on_bad, _ = start_echo(ctx, there.words("run", "--on", bad.node.address))
    from_bad, _ = start_echo(ctx, bad.words("run", "--on", there.node.address))
    ctx.expect("no member is called" in here.call("cluster", "remove", "nobody")[2], "an unknown name is removed")
    here.omxsup("cluster", "remove", "--force", "BAD")
    for job, why in (on_bad, b"removed from the cluster"), (from_bad, b"lost the link"):
        job.wait(ctx.stage.timeout_s)
        ctx.expect(job.returncode == 125 and why in job.stderr.read(), f"{why}: the job goes on")
    removed = [member["name"] for member in there.json("cluster", "list") if member["removed"]]
    ctx.expect(removed == ["bad"], f"gossip has brought {removed}")
    expect_refusal(ctx, bad, there.node.address, "has been removed")
    expect_refusal(ctx, there, bad.node.address, "has been removed")
    expect_job(ctx, here, there.node.address)


def case_a_machine_that_only_submits_is_sent_no_job(ctx):
    here = Member(ctx.stage, "here").found()
    laptop = Member(ctx.stage, "laptop").join(here, "--submit-only")
    expect_job(ctx, laptop, here.node.address)
    expect_refusal(ctx, here, laptop.node.address, "only to submit")
    await_value(lambda: {node["name"]: node["why"] for node in here.json("nodes")},
                lambda nodes: "only to submit" in nodes.get("laptop", ""), "the laptop as unusable")


def case_members_with_equal_file_keys_share_no_cached_file(ctx):
    here, there = pair(ctx)
    second = Member(ctx.stage, "second").join(here)

    def fetched(member):
        return json.loads(member.call("run", "--stats", "--on", there.node.address, "true")[2])["files_fetched"]
    first = fetched(here)
    await_value(lambda: fetched(here), lambda count: count == 0, "the files in the cache")
    ctx.expect(fetched(second) == first > 0, "the second member has got the first one's files")


def case_a_members_node_survives_its_gate_and_keeps_its_key_from_workers(ctx):
    here, there = pair(ctx)
    job, _ = start_echo(ctx, here.words("run", "--on", there.node.address))
    secret = bytes.fromhex((there.keys / "member.key").read_text().split("\n")[1][:64])
    holders = {processes.name_of(pid) for pid in (there.node.pid, *processes.descendants(there.node.pid))
               if processes.name_of(pid).startswith("omxsup") and has_in_memory(pid, secret)}
    ctx.expect(holders == {"omxsup-gate"}, f"the key is in the memory of {holders}")
    processes.kill_all(pid for pid in processes.descendants(there.node.pid) if processes.name_of(pid) == "omxsup-gate")
    expect_echo(ctx, job, b"goes on")
    await_value(lambda: here.call("run", "--on", there.node.address, "true")[0], (0).__eq__, "a new gate")
    ctx.end(job)


def has_in_memory(pid, wanted):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/mem", "rb", 0) as memory:
        for start, end in re.findall(r"(?m)^(\w+)-(\w+) rw-p", pathlib.Path(f"/proc/{pid}/maps").read_text()):
            with contextlib.suppress(OSError):
                if wanted in os.pread(memory.fileno(), min(int(end, 16) - int(start, 16), 64 << 20), int(start, 16)):
                    return True
    return False


def case_key_files_of_the_first_format_open_and_bad_ones_are_named(ctx):
    old = Member(ctx.stage, "old")
    old.keys.mkdir()
    ctx.user.give(old.keys)
    for sample in SAMPLES.iterdir():
        (old.keys / sample.name).write_bytes(b"\xef\xbb\xbf" + sample.read_bytes().replace(b"\n", b"\r\n"))
        (old.keys / sample.name).chmod(0o600)
        ctx.user.give(old.keys / sample.name)
    members = [(member["name"], member["role"], member["removed"]) for member in old.json("cluster", "list")]
    ctx.expect(members == [("sample", "node", False), ("laptop", "submit", True)], f"the members are {members}")
    new = Member(ctx.stage, "new").join(old.start_node())
    expect_job(ctx, new, old.node.address)
    modes = {stat.S_IMODE(path.stat().st_mode) for member in (old, new) for path in member.keys.iterdir()}
    ctx.expect(modes == {0o600}, f"the files have modes {modes}")
    key_file = new.keys / "member.key"
    text = key_file.read_text()
    key_file.chmod(0o640)
    expect_refusal(ctx, new, old.node.address, f"run `chmod 600 {key_file}`")
    key_file.chmod(0o600)
    for damaged, why in (text.replace("key 1", "key 2"), "needs a newer omxsup"), (text[:-9], "line 2 is damaged"):
        key_file.write_text(damaged)
        expect_refusal(ctx, new, old.node.address, why)
        keys = [line for line in json.loads(new.call("doctor", "--json")[1])["findings"] if "keys" in line["what"]]
        ctx.expect(keys[0]["state"] == "missing" and why in keys[0]["detail"], f"doctor says {keys}")


def case_cluster_init_uses_systemd_where_there_is_one(ctx):
    """A script stands in for systemctl, and starts the unit's command."""
    here = Member(ctx.stage, "here")
    unit, calls = here.directory / "systemd/user/omxsup-cluster.service", here.directory / "calls"
    for name, more in ("loginctl", ""), ("systemctl", f"""
            [ "$2" != enable ] || eval "setsid $(sed -n 's/^ExecStart=//p' {unit}) &" """):
        (here.directory / name).write_text(f'#!/bin/sh\necho {name} "$@" >>{calls}{more}\n')
        (here.directory / name).chmod(0o755)
    here.environment["PATH"] = f"{here.directory}:{here.environment['PATH']}"
    said = here.omxsup("cluster", "init", "--name", "two words", "--listen", "127.0.0.1:0")
    ctx.expect("systemd user service" in said and here.usable_nodes() == ["two words"], f"init has said {said!r}")
    ctx.expect("already" in here.call("cluster", "init")[2], "a second init is accepted")
    ctx.expect("--force" in here.call("cluster", "leave")[2], "the cluster key is deleted unasked")
    (here.keys / "policy.toml").write_text("")
    here.omxsup("cluster", "leave", "--force")
    ctx.expect(here.call("ctl")[0] == 125, "the node still runs")
    ctx.expect(os.listdir(here.keys) == ["policy.toml"] and not unit.exists(), f"{os.listdir(here.keys)} is left")
    ctx.expect(re.search("(?s)enable --now .*enable-linger.*disable omxsup", calls.read_text()), calls.read_text())


@contextlib.contextmanager
def hosts(ctx, **how):
    if not isolation.is_private():
        ctx.skip("only root can make network namespaces without a user namespace")
    with Cluster(ctx.stage, **how) as cluster:
        yield cluster


FLOOD = """
import resource, socket, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (10100, 10100))
kept = []
for number in range(10000):
    kept.append(socket.create_connection((sys.argv[1], 7117)))
    if number % 2:
        kept[-1].send(b"\\x16\\x03\\x01")
    if number % 1000 == 999:
        print(number + 1, flush=True)
sys.stdin.read()
"""


def case_a_job_starts_while_a_stranger_makes_ten_thousand_connections(ctx):
    with hosts(ctx) as cluster:
        stranger = ["nsenter", f"--net=/proc/{cluster.host('stranger').pid}/ns/net"]
        here = Member(ctx.stage, "here")
        here.omxsup("cluster", "init", "--no-start")
        node = here.start_node(listen=f"{HOME_ADDRESS}:7117").node
        status = subprocess.run([*stranger, ctx.stage.omxsup, "run", "--on", node.address, "true"], text=True,
                                stderr=subprocess.PIPE, env=ctx.stage.environment())
        ctx.expect(status.returncode == 125 and "only the members" in status.stderr, f"a stranger gets {status}")
        flood = subprocess.Popen([*stranger, "python3", "-c", FLOOD, HOME_ADDRESS], stdin=subprocess.PIPE,
                                 stdout=subprocess.PIPE)
        for _ in range(10):
            count = read_line(flood.stdout.fileno(), ctx.stage.timeout_s)
            expect_job(ctx, here, node.address)
        ctx.expect(count == b"10000\n", f"the flood has got to {count}")
        family = [node.pid, *processes.descendants(node.pid)]
        gate = next(pid for pid in family if processes.name_of(pid) == "omxsup-gate")
        descriptors = [len(os.listdir(f"/proc/{pid}/fd")) for pid in (node.pid, gate)]
        ctx.expect(max(descriptors) < 300 and len(family) < 9, f"{descriptors} descriptors, {len(family)} processes")
        flood.communicate()
        ctx.complaints += here.stop_node()


def case_a_plain_link_to_another_machine_is_announced_on_a_terminal(ctx):
    with hosts(ctx) as cluster:
        there = cluster.host("there")
        there.plain_daemon()
        words = [ctx.stage.omxsup, "run", "--on", there.address, "echo", "ran"]
        terminal = Terminal(ctx.stage, words)
        warned = terminal.wait_for("neither encrypted nor authenticated") and terminal.wait_for("ran")
        terminal.close()
        ctx.expect(warned, terminal.transcript())
        ctx.expect(ctx.run_beside(words) == (0, b"ran\n", b""), "a script's output has changed")


@contextlib.contextmanager
def ssh_machine(host, address, cpu):
    """Its own network and name, with sshd listening. It sees this machine's files."""
    script = "hostname there && echo && read line"
    holder = subprocess.Popen(["unshare", "--net", "--uts", "sh", "-c", script], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE)
    holder.stdout.readline()
    inside = ["nsenter", f"--target={holder.pid}", "--net", "--uts"]
    ip("link", "add", "cable", "type", "veth", "peer", "name", "eth0", "netns", holder.pid)
    ip("link", "set", "cable", "master", "bridge", "up")
    ip("address", "add", address + "/24", "dev", "eth0", inside=inside)
    ip("link", "set", "eth0", "up", inside=inside)
    sshd = host.listen([*inside, shutil.which("taskset"), "-c", str(cpu)], address)
    try:
        yield
    finally:
        sshd.terminate()
        sshd.communicate()
        holder.communicate(b"\n")


def case_three_commands_balance_a_job(ctx):
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2:
        ctx.skip("two hosts need two CPUs")
    host = SshHost(ctx.stage)
    compute = ctx.stage.reachable(os.path.join(os.path.dirname(__file__), "..", "programs", "compute.py"))
    with hosts(ctx, home_cpu=cpus[0]) as cluster, ssh_machine(host, "10.98.0.9", cpus[1]):
        cluster.environment["PATH"] = host.path
        cluster.omxsup("cluster", "init")
        added = cluster.omxsup("cluster", "add", host.place)
        ctx.expect("Added there" in added and "there" in cluster.usable_nodes(), f"add has said {added!r}")
        job = cluster.start(ctx.stage.omxsup, "run", "--", "bash", "-c",
                            f"for i in 1 2 3 4; do /usr/bin/python3 {compute} $i & done; wait")
        pids = [int(read_line(job.stdout.fileno(), ctx.stage.timeout_s).split()[0]) for _ in range(4)]
        await_value(lambda: (cluster.places(pids), cluster.json("nodes")), lambda seen: seen[0].count("there") == 2,
                    "two processes there")
        ctx.expect(cluster.omxsup("cluster", "add", host.place).startswith(added[:37]), "it has got another key")
        leave = cluster.start("ssh", "-T", "-oRemoteCommand=none", "there", next(host.cache.iterdir()), "cluster leave")
        ctx.expect(b"has left" in leave.communicate(timeout=ctx.stage.timeout_s)[0], "the host has not left")
        ctx.expect(cluster.places(pids) == ["home"] * 4, "the processes have not come home")
        processes.kill_all(pids)
        job.communicate(timeout=ctx.stage.timeout_s)
        cluster.omxsup("cluster", "leave", "--force")

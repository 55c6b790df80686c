"""Daemons that find each other, and what they refuse."""
import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess

from context import read_line, tracer_of
from harness import isolation
from harness.cluster import HOME_ADDRESS, Cluster, Daemon, await_value
from harness.user import User


@contextlib.contextmanager
def cluster_of(ctx):
    if not isolation.is_private():
        ctx.skip("only root can make network namespaces without a user namespace")
    with Cluster(ctx.stage) as cluster:
        yield cluster


def is_traced_under_run(ctx, cluster, *options):
    job = cluster.start(ctx.stage.omxsup, "run", *options, "--", "sh", "-c", "echo ready; read line")
    read_line(job.stdout.fileno(), ctx.stage.timeout_s)
    tracer = tracer_of(job.pid)
    job.communicate(b"\n")
    return tracer != 0


def case_many_daemons_join_by_one_address_and_heal_a_partition(ctx):
    with cluster_of(ctx) as cluster:
        far, names = cluster.host("far"), [f"node{number:02}" for number in range(32)]
        for number, name in enumerate(names):
            options = (f"--name={name}", f"--join={HOME_ADDRESS}:7200")
            if number < 16:
                cluster.daemon("--insecure", f"--listen=0.0.0.0:{7200 + number}", *options, OMXSUP_DAEMON="@" + name)
            else:
                far.plain_daemon(f"--listen=0.0.0.0:{7200 + number}", *options, OMXSUP_DAEMON="@" + name)

        def all_at_home_see(wanted):
            for name in names[:16]:
                await_value(lambda: cluster.usable_nodes(OMXSUP_DAEMON="@" + name), wanted.__eq__, f"{name}'s view")
        all_at_home_see(names)
        far.cut(True)
        all_at_home_see(names[:16])
        ctx.expect("no news of it" in cluster.omxsup("nodes", OMXSUP_DAEMON="@node03"), "nodes gives no reason")
        far.cut(False)
        all_at_home_see(names)


def case_daemons_discover_each_other_by_multicast(ctx):
    with cluster_of(ctx) as cluster:
        for name in "first", "second":
            cluster.host(name).plain_daemon("--discover")
        cluster.host("apart").plain_daemon()
        cluster.daemon("--insecure", "--discover", "--name=here")
        await_value(cluster.usable_nodes, ["first", "here", "second"].__eq__, "the nodes that say --discover")


def case_a_lone_node_is_in_no_cluster_until_it_is_joined(ctx):
    with cluster_of(ctx) as cluster:
        ctx.expect(not is_traced_under_run(ctx, cluster), "a job is traced without a daemon")
        lone = cluster.daemon("--listen=127.0.0.1", "--name=lone")
        ctx.expect(lone.address == "127.0.0.1:7117", f"it listens on {lone.address}")
        ctx.expect(not is_traced_under_run(ctx, cluster), "a job is traced under a lone node")
        cluster.daemon("--listen=127.0.0.1:0", "--name=other", "--join=localhost", OMXSUP_DAEMON="@other")
        await_value(lambda: cluster.usable_nodes(OMXSUP_DAEMON="@other"), ["lone", "other"].__eq__, "both nodes")
        ctx.expect(is_traced_under_run(ctx, cluster), "a job is not balanced in a cluster")
        ctx.expect(not is_traced_under_run(ctx, cluster, "--home"), "--home does not win")
        nested = cluster.omxsup("run", "strace", "-o", "/dev/null", ctx.stage.omxsup, "run", "echo", "inner")
        ctx.expect(nested == "inner\n", f"under strace it prints {nested!r}")
        cluster.omxsup("run", "--on=127.0.0.1", "true")
        ctx.expect("begins: true" in lone.log(), f"the job is not in the log:\n{lone.log()}")


def case_nodes_says_why_a_node_is_unusable(ctx):
    with cluster_of(ctx) as cluster:
        cluster.daemon("--name=here")
        kinds = {"richer": ("+avx512er,-cpuid_fault", "avx512er"), "poorer": ("-xstate:sse", "xstate:sse")}
        for name, (features, _) in kinds.items():
            cluster.daemon("--listen=127.0.0.1:0", "--join=127.0.0.1", f"--name={name}\x1b[2J\udcff\"",
                           f"--test-cpu={features}", OMXSUP_DAEMON="@" + name)
        nodes = await_value(lambda: cluster.json("nodes"), lambda rows: len(rows) == 3, "three nodes")
        for node in nodes[1:]:
            name = node["name"].removesuffix('?[2J?"')
            ctx.expect(not node["usable"] and kinds[name][1] in node["why"], f"{node}")


def case_a_daemon_drops_strange_datagrams_and_other_users(ctx):
    with cluster_of(ctx) as cluster:
        daemon = cluster.daemon("--name=here")
        chance = random.Random(ctx.stage.seed)
        with socket.socket(type=socket.SOCK_DGRAM) as stranger:
            for size in (0, 1, 6, 100, 1399, 1400, 1401, 60_000) * 20:
                datagram = chance.choice([b"", b"OMXG\1\0"]) + chance.randbytes(size)
                stranger.sendto(datagram[:size], ("127.0.0.1", 7117))
        other = User("daemon")
        program = shutil.copy(ctx.stage.omxsup, ctx.stage.directory + "/copy")
        words = [program, "node", "--listen=127.0.0.1:0", "--join=127.0.0.1", "--name=intruder"]
        cluster.keep(Daemon(ctx.stage, words, {}, preexec_fn=other.become))
        # This one asks later than the other user's, so both have been heard once it is known.
        cluster.daemon("--listen=127.0.0.1:0", "--join=127.0.0.1", "--name=own", OMXSUP_DAEMON="@own")
        names = await_value(cluster.usable_nodes, lambda known: "own" in known, "the user's own node")
        ctx.expect(names == ["here", "own"], f"the cluster has {names}")
        asked = subprocess.run([program, "nodes"], env={"OMXSUP_DAEMON": f"@omxsup-daemon/{ctx.user.uid}"},
                               preexec_fn=other.become, capture_output=True)
        ctx.expect(asked.returncode == 125 and not asked.stdout, f"another user is told {asked}")
        ctx.expect(daemon.stop() == 0, "the daemon has not survived")


def case_a_process_whose_registers_a_node_lacks_stays(ctx):
    node = ctx.stage.node(("--test-cpu=-xstate:sse",))
    process = ctx.outsider("native", "compute")
    status, _, err = ctx.run_beside([ctx.stage.omxsup, "migrate", str(process.pid), node.address])
    ctx.expect(status == 125 and b"lacks features that it may rely on (xstate:sse)" in err, f"{status} {err!r}")
    os.kill(process.pid, signal.SIGUSR2)
    ctx.expect(ctx.end(process) == (12, b"USR2\n", b""), "it has not gone on at home")

"""What a node's owner sets and sees: rules, reloads, `ctl`, metrics and systemd's protocol."""
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time

from context import guest_of, wait_until
from control_guards import write_policy
from guest_limits import limited_node
from harness.cluster import await_value
from interface import Script, typed
from policy_rules import put_file
from secure_links import hosts


def reload(ctx, node, *lines, saying="has reloaded"):
    before = node.log().count(saying)
    write_policy(ctx, "\n".join(["[node]", *lines]).encode())
    os.kill(node.pid, signal.SIGHUP)
    wait_until(ctx, lambda: node.log().count(saying) > before, f"the node does not say '{saying}'")


def hours_from_now(first, last):
    return f"hours = '{(time.gmtime().tm_hour + first) % 24}:00-{(time.gmtime().tm_hour + last) % 24}:00'"


def case_a_node_reloads_its_rules_and_loses_no_guest(ctx):
    script = Script(ctx)
    write_policy(ctx, b"[node]\nmax-jobs = 1\nname = 'overruled'")
    node = script.node("alpha")
    job = script.job("--on", node.address)
    script.fails("run", "--on", node.address, "true", naming="--max-jobs 1")
    reload(ctx, node, "max-jobs = 'many'", saying="keeps its last good policy")
    script.call("run", "--on", node.address, "true", status=125, err="--max-jobs 1")
    for allowing, refusing, naming in ((hours_from_now(-1, 2), hours_from_now(3, 5), "at this hour"),
                                       ("send-only = false", "send-only = true", "only sends jobs"),
                                       (f"allow = '{ctx.user.name}@*'", "allow = 'elsewhere'", "does not admit"),
                                       ("deny = '4711@*'", f"deny = '{ctx.user.uid}@*'", "does not admit")):
        reload(ctx, node, allowing)
        script.call("run", "--on", node.address, "true")
        script.call("migrate", job.pid, node.address)
        script.is_at(job.pid, "alpha")
        reload(ctx, node, refusing)
        script.has_left_node(job.pid)
        script.fails("run", "--on", node.address, "true", naming=naming)
    script.ends(job, 7, given=b"\n")


def case_limits_that_a_reload_lowers_send_guests_away_unharmed(ctx):
    with limited_node(ctx, delegated=True) as limited:
        for limit in "max-memory = '64M'", "job-memory = '64M'":
            reload(ctx, limited.node, "max-memory = '1G'")
            holder = limited.holder().do("grow 100")
            reload(ctx, limited.node, limit)
            Script(ctx).is_at(holder.pid, "home")
            holder.expect_whole(100)
        holder = limited.holder().do("fork 5")
        reload(ctx, limited.node, "job-processes = 3")
        limited.expect_place(holder.do("fork 2"), "testnode")
        limited.expect_place(holder.do("fork 5"), "home")
        holder.expect_whole(0)


def case_a_node_closes_on_battery_and_while_its_owner_works(ctx):
    with hosts(ctx) as cluster:
        there = cluster.host("there", max(os.sched_getaffinity(0)))
        put_file(there, "/etc/omxsup/policy.toml",
                 "[node]\njoin = '10.98.0.1'\nnot-on-battery = true\nonly-when-idle = true\n"
                 "idle-seconds = 600\nguest-nice = 7")
        for name, text in ("status", "Discharging\n"), ("scope", "Device\n"):
            put_file(there, "/sys/class/power_supply/mouse/" + name, text)
        cluster.daemon("--name=here")
        there.daemon()

        def await_reason(wanted):
            await_value(lambda: [node["why"] for node in cluster.json("nodes")], ["", wanted].__eq__, f"'{wanted}'")

        @contextlib.contextmanager
        def closes(reason):
            await_reason("")
            cluster.omxsup("migrate", job.pid, "there")
            ctx.expect(os.getpriority(os.PRIO_PROCESS, guest_of(job.pid)) >= 7, "the guest is not nice")
            cluster.omxsup("migrate", job.pid, "balance")
            yield
            await_reason(reason)
            await_value(lambda: cluster.places([job.pid]), ["home"].__eq__, "its return")

        job = cluster.start(ctx.stage.omxsup, "run", "sh", "-c", "echo; read line; exit 7")
        job.stdout.readline()
        with closes("it runs on battery"):
            status = put_file(there, "/sys/class/power_supply/BAT0/status", "Discharging\n")
        status.write_text("Charging\n")
        with closes("its owner is using it"):
            terminal = put_file(there, "/dev/pts/0", "")
        os.utime(terminal, (time.time() - 601,) * 2)
        with closes("its owner is using it"):
            spinner = there.spin()
        there.end_spinner(spinner)
        Script(ctx).ends(job, 7, given=b"\n")


def case_ctl_blocks_expels_and_brings(ctx):
    script = Script(ctx)
    script.fails("ctl", "status", naming="no node of yours")
    alpha = script.node("alpha").address
    first, second = script.job("--on", alpha), script.job("--on", alpha)
    rows = json.loads(script.call("ps", "--guests", "--json")[0])
    script.has(rows[0], typed(int, "pid home_pid cpu_ms resident_bytes") | typed(str, "owner program command"))
    ctx.expect({row["home_pid"] for row in rows} == {first.pid, second.pid}, rows)
    script.call("ps", "--guests", out=rf"{guest_of(first.pid)} +{ctx.user.name}@\S+ +{first.pid} .* sh +sh -c echo")
    script.call("ctl", "bring", out=rf"^{first.pid} is home(.|\n)*noblock nostay lstay noquiet")
    script.is_at(second.pid, "home")
    script.call("migrate", first.pid, "alpha")
    script.call("ctl", "block", out="closed: its owner has blocked guests")
    script.fails("run", "--on", alpha, "true", naming="blocked")
    script.fails("migrate", second.pid, "alpha", naming="no more guests")
    script.is_at(first.pid, "alpha")
    script.call("ctl", "noblock", out="is open")
    script.call("migrate", second.pid, alpha)
    status = json.loads(script.call("ctl", "expel", "--json")[0])
    script.has(status, typed(bool, "accepts_guests block stay lstay quiet") | typed(int, "jobs guests")
               | typed(str, "name why"))
    ctx.expect(status["block"] and status["guests"] == 0, status)
    for job in first, second:
        script.ends(job, 7, given=b"\n")
    script.fails("ctl", "blok", naming="blok")


def case_metrics_are_served_whatever_other_clients_do(ctx):
    script = Script(ctx)
    node = script.node('a"b\\c', "--metrics=127.0.0.1:0",
                       "--join=" + script.node("seed", env={"OMXSUP_DAEMON": ctx.stage.directory + "/other"}).address)
    address = "127.0.0.1", int(re.search(r":(\d+)/metrics", node.log())[1])

    def get(path):
        with contextlib.closing(http.client.HTTPConnection(*address, timeout=ctx.stage.timeout_s)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    job = script.job("--on", node.address)
    with contextlib.ExitStack() as stack:
        for sent in [b"", b"GET /metr", b"\xff" * 9000] * 20:
            stack.enter_context(socket.create_connection(address)).sendall(sent)
        status, page = get("/metrics")
    ctx.expect(status == 200 and get("/")[0] == 404 and "\nomxsup_guests 1\n" in page
               and r'{name="a\"b\\c"} 1' in page, page)
    if shutil.which("promtool"):
        subprocess.run(["promtool", "check", "metrics"], input=page, text=True, check=True)
    script.call("migrate", job.pid, "home")
    await_value(lambda: get("/metrics")[1], lambda text: "\nomxsup_moves_total 1\n" in text, "the move")
    script.ends(job, 7, given=b"\n")


def case_a_node_tells_systemd_how_it_is(ctx):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0omxsup-test-manager-{os.getpid()}")
        manager.settimeout(ctx.stage.timeout_s)
        node = Script(ctx).node("alpha", env={"NOTIFY_SOCKET": "@" + manager.getsockname()[1:].decode(),
                                              "WATCHDOG_USEC": "900000"})
        said = [manager.recv(99) for _ in range(3)]
        ctx.expect(said == [b"READY=1", b"WATCHDOG=1", b"WATCHDOG=1"], said)
        reload(ctx, node)
        node.process.terminate()
        while (state := manager.recv(99)) == b"WATCHDOG=1":
            pass
        ctx.expect(state == b"STOPPING=1" and node.process.wait() == 0, state)
        ctx.stage.forget(node)

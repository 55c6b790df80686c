"""One node for all users of a machine."""
import contextlib
import json
import os
import pathlib
import stat

from context import read_line
from harness import processes
from harness.cluster import await_value
from harness.machine import Machine
from secure_links import hosts
from ssh_nodes import ECHO, expect_echo

ROOT, FIRST, SECOND = 0, 61001, 61002


def add_ssh(here, there):
    """A stand-in for a login as root, which carries the command to `there` over a socket in a shared directory."""
    relay = pathlib.Path(here.stage.directory, "relay")
    script = """
import socket, subprocess, sys
server = socket.socket(socket.AF_UNIX)
server.bind(sys.argv[1])
server.listen()
print(flush=True)
while True:
    with server.accept()[0] as client:
        command, ends, _, _ = socket.recv_fds(client, 1 << 16, 3)
        subprocess.run(["sh", "-c", command], stdin=ends[0], stdout=ends[1], stderr=ends[2])
        for end in ends:
            socket.close(end)
"""
    server = there.start(ROOT, f"SSH_CONNECTION={here.address} 1 {there.address} 22", "python3", "-c", script, relay)
    server.stdout.readline()
    here.add_tool("ssh", f"""exec python3 -c '
import socket, sys
server = socket.socket(socket.AF_UNIX)
server.connect("{relay}")
socket.send_fds(server, [sys.argv[-1].encode()], [0, 1, 2])
server.recv(1)' "$@" """)
    return server


@contextlib.contextmanager
def two_machines(ctx, cpus=(None, None)):
    with hosts(ctx) as cluster:
        here, there = Machine(cluster, "here", cpus[0]), Machine(cluster, "there", cpus[1])
        server = add_ssh(here, there)
        here.omxsup(ROOT, "cluster", "init", "--system")
        here.omxsup(ROOT, "cluster", "add", "--system", "root@there")
        try:
            yield here, there
        except Exception:
            print(*(pathlib.Path(machine.path("/var/log/omxsup/node.log")).read_text() for machine in (here, there)))
            raise
        processes.kill_all(processes.descendants(server.pid))
        server.communicate()


def start_echo(ctx, machine, user, address):
    job = machine.start(user, "omxsup", "run", "--on", address, *ECHO)
    return job, int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))


def finish(ctx, job):
    said = job.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect((job.returncode, *said) == (0, b"", b""), f"the job has ended with {job.returncode} {said}")


def case_users_share_a_system_service_and_nothing_else(ctx):
    with two_machines(ctx) as (here, there):
        for machine in here, there:
            files = [path.stat() for path in pathlib.Path(machine.path("/etc/omxsup/keys")).iterdir()]
            ctx.expect(all(stat.S_IMODE(file.st_mode) == 0o600 and 0 < file.st_uid < 1000 for file in files), files)
        ctx.expect(here.call(FIRST, "cat", "/etc/omxsup/keys/member.key")[0] == 1, "a user reads the key")
        ctx.expect("needs root" in here.call(FIRST, "omxsup", "cluster", "token", "--system")[2], "a user admits")
        ctx.expect([node["name"] for node in here.json(FIRST, "nodes")] == ["here", "there"], "a user sees no nodes")
        ctx.expect("here vouches for you" in here.omxsup(FIRST, "doctor", there.address), "doctor misses the service")
        ctx.expect(here.omxsup(FIRST, "run", "--on", there.address, "id", "-u") == f"{FIRST}\n", "another user ran it")

        def fetched(user):
            report = here.call(user, "omxsup", "run", "--stats", "--on", there.address, "true")[2]
            return json.loads(report)["files_fetched"]
        await_value(lambda: fetched(FIRST), lambda count: count == 0, "the files in the cache")
        ctx.expect(fetched(SECOND) > 1, "the second user has got the first one's files")

        job, pid = start_echo(ctx, here, FIRST, there.address)
        for place in here.address, "home", "there":
            here.omxsup(FIRST, "migrate", pid, place)
            expect_echo(ctx, job, place.encode())
        ctx.expect(here.call(SECOND, "omxsup", "migrate", pid, "home")[0] == 125, "a user moves another's process")
        here.omxsup(ROOT, "cluster", "add", "--system", "--restart", "root@there")
        said = read_line(job.stderr.fileno(), ctx.stage.timeout_s)
        ctx.expect(b"1 process comes home" in said, f"at the restart the job says {said!r}")
        expect_echo(ctx, job, b"it has survived the restart")
        finish(ctx, job)

        job, _ = start_echo(ctx, here, SECOND, there.address)
        processes.kill_all(pid for pid in processes.descendants(there.pid) if processes.name_of(pid) == "omxsup-gate")
        await_value(lambda: there.call(FIRST, "omxsup", "run", "--on", here.address, "true")[0], (0).__eq__, "a gate")
        here.omxsup(ROOT, "cluster", "remove", "--system", "--force", "there")
        ctx.expect(job.wait(ctx.stage.timeout_s) == 125 and b"removed" in job.communicate()[1], "the job goes on")
        for machine, other in (here, there), (there, here):
            _, _, err = machine.call(FIRST, "omxsup", "run", "--on", other.address, "true")
            ctx.expect("has been removed" in err, f"a removed machine is still used: {err}")
        there.omxsup(ROOT, "cluster", "leave", "--system")
        ctx.expect("no cluster" in there.call(FIRST, "omxsup", "nodes")[2], "the service is still there")


def case_a_system_service_limits_each_user(ctx):
    with hosts(ctx) as cluster:
        here, there = Machine(cluster, "here"), Machine(cluster, "there")
        # A stand-in for systemd starts the unit's command under the unit's account.
        unit = "/etc/systemd/system/omxsup.service"
        here.add_tool("systemctl", f"""[ "$1 $2" != "--system enable" ] || eval "setsid setpriv --clear-groups \\
            --regid 1 --reuid $(sed -n 's/^User=//p' {unit}) $(sed -n 's/^ExecStart=//p' {unit}) &" """)
        ctx.expect("systemd service" in here.omxsup(ROOT, "cluster", "init", "--system"), "systemd is not used")
        token = here.omxsup(ROOT, "cluster", "token", "--system")
        node = there.start(ROOT, "omxsup", "node", "--system", "--max-jobs=4", "--join", here.address, "--token", token)
        ctx.expect(b"listening" in read_line(node.stdout.fileno(), ctx.stage.timeout_s), "the node has not started")
        jobs = [start_echo(ctx, here, user, there.address)[0] for user in (FIRST, FIRST, SECOND)]
        status, _, err = here.call(FIRST, "omxsup", "run", "--on", there.address, "true")
        ctx.expect(status == 125 and "--max-jobs-per-user 2" in err, f"a third job: {status} {err!r}")
        here.omxsup(SECOND, "run", "--on", there.address, "true")
        for job in jobs:
            finish(ctx, job)
        there.omxsup(ROOT, "cluster", "leave", "--system")
        ctx.expect(b"here vouches for its user 61002" in node.communicate()[1], "the log names no user")


def case_a_system_service_balances_two_users_jobs(ctx):
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2:
        ctx.skip("two hosts need two CPUs")
    with two_machines(ctx, cpus[:2]) as (here, _):
        spin = ["omxsup", "run", "sh", "-c", "echo $$; while :; do :; done"]
        jobs = {user: here.start(user, *spin) for user in (FIRST, SECOND)}
        pids = {user: int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)) for user, job in jobs.items()}
        await_value(lambda: sorted(row["place"] for user in jobs for row in here.json(user, "ps")),
                    ["home", "there"].__eq__, "one process on each machine")
        here.omxsup(FIRST, "why", pids[FIRST])
        ctx.expect(here.call(SECOND, "omxsup", "why", pids[FIRST])[0] == 125, "a user asks about another's process")
        for user, job in jobs.items():
            here.call(user, "sh", "-c", f"kill {pids[user]}")
            job.communicate(timeout=ctx.stage.timeout_s)


def case_doctor_recognises_a_user_namespace_without_rights(ctx):
    """As on Ubuntu 24.04, the namespace is granted, and the write of its uid_map fails."""
    with hosts(ctx) as cluster:
        machine = Machine(cluster, "ubuntu")
        machine.call(ROOT, "sh", "-c", f"""
            cp {ctx.stage.omxsup} /usr/local/bin/omxsup
            mount -t tmpfs -o mode=755 settings /proc/sys/kernel
            echo 1 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
            mount -o remount,bind,ro /proc""")
        status, out, _ = machine.call(FIRST, "omxsup", "doctor", "--json")
        found = next(line for line in json.loads(out)["findings"] if line["what"].startswith("namespaces"))
        ctx.expect(status == 1 and "AppArmor" in found["detail"] and "`userns,`" in found["remedy"], f"it says {found}")


REUSES_A_PID = """
import os, time
def fork_as(pid):
    while True:
        with open("/proc/sys/kernel/ns_last_pid", "w") as last:
            last.write(str(pid - 1))
        child = os.fork()
        if (child or os.getpid()) == pid:
            return child
        os.waitpid(child, 0) if child else os._exit(0)
for _ in range(2):
    if not fork_as(20000):
        print(os.getpid(), flush=True)
        os.read(0, 1)
        began = time.process_time()
        while time.process_time() < began + 0.5:
            sum(range(1000000))
        print(began, flush=True)
        os._exit(0)
    os.wait()
"""


def case_a_guest_does_not_get_the_cpu_time_of_an_earlier_one_with_its_pid(ctx):
    with two_machines(ctx) as (here, there):
        # Otherwise the tests that run beside this one starve the guest.
        pathlib.Path(there.path("/etc/omxsup/policy.toml")).write_text("[node]\nguest-nice = 0\n")
        there.omxsup(ROOT, "ctl", "reload")
        job = here.start(ROOT, "omxsup", "run", "--", "python3", "-Sc", REUSES_A_PID)
        for _ in range(2):
            here.omxsup(ROOT, "migrate", int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)), "there")
            os.write(job.stdin.fileno(), b"x")
            began = float(read_line(job.stdout.fileno(), ctx.stage.timeout_s))
            ctx.expect(began < 0.5, f"a new process has used {began} s")
        finish(ctx, job)

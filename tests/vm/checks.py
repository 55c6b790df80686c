"""What only real machines can show. vm1 has the package, and vm2 has no omxsup unless a check installs it."""
import json
import pathlib
import re
import shlex

from lab import Job
from machines import await_value, expect

ROOT = pathlib.Path(__file__).resolve().parents[2]
OLD = "/opt/old/omxsup"
LAST_RELEASE = "5d01b85"
RELEASE_WITH_SHARED_KEYS = "ea293a3"
BOTH = ["vm1", "vm2"]
# The share of a CPU that an ordinary login gets, once the node has had time to notice it.
OWNERS_SHARE = """python3 -c '
import time
def share(seconds):
    cpu, end = time.process_time(), time.monotonic() + seconds
    while time.monotonic() < end:
        pass
    return (time.process_time() - cpu) / seconds
share(3)
print(share(8))'"""

# Its workers log until there is a file called "stop". The last line says whether any step was lost or repeated.
LOGGING_POOL = """import multiprocessing, os, time
def step(number):
    return number, time.monotonic()
pid, kernels, last, count = os.getpid(), {os.uname().release}, 0, 0
with multiprocessing.Pool(2) as pool, open("log", "w", 1) as log:
    while not os.path.exists("stop"):
        number, now = pool.apply(step, [count])
        assert last <= now <= time.monotonic()
        print(number, file=log)
        last, count = now, count + 1
        time.sleep(0.2)
print(pid == os.getpid(), len(kernels | {os.uname().release}), list(map(int, open("log"))) == list(range(count)))"""


def check_the_machines_are_what_labs_have(lab):
    facts = [machine.run("root", "uname -r; stat -fc %T /sys/fs/cgroup; sysctl -n kernel.yama.ptrace_scope; "
                                 "cat /proc/1/comm").split() for machine in lab.machines]
    expect(facts[0][0] != facts[1][0] and all(each[1:] == ["cgroup2fs", "1", "systemd"] for each in facts), facts)
    lab.figures.append(f"kernels: {facts[0][0]} and {facts[1][0]}")


def check_the_tutorial(lab):
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/guide/tutorial.md").read_text(), re.S)
    script = re.sub(r"\bthere\b", "vm2", "".join(blocks))
    # An emulated machine may need longer than the tutorial's pause.
    script = script.replace("sleep 5\n", "until omxsup ps | grep -q ' vm2 '; do sleep 1; done\n", 1)
    # After a failed step, the job would keep ssh waiting and so hide the error.
    script = "trap 'omxsup cancel spin' ERR\n" + script
    user = lab.account()
    for _ in range(2):
        said = lab.here.run(user, script)
        for line in ("^vm1$", "^Added vm2 .* user service", r"^\d+ is on vm2", r"^\d+ is home", r"^vm2 is stopped\.",
                     r"\(spin\) is cancelled", r"^The cluster is destroyed\."):
            expect(re.search(line, said, re.M), f"no line matches {line}:\n{said}")
        for machine in lab.machines:
            await_value(lambda machine=machine: machine.call("root", f"pgrep -u {user} 'omxsup|awk'").stdout,
                        lambda pids: not pids, "the end of all that the tutorial has started")


def check_signals_on_both_kernels(lab):
    user = lab.account()
    lab.cluster(user)
    for name in ("signal_handlers", "signals_interrupt", "masks_of_handlers", "threads_and_masks",
                 "threads_make_hot_file_calls", "handlers_meet_hot_call_sites"):
        lab.here.put(lab.guests / name, f"/opt/{name}")
        native = lab.here.run(user, f"/opt/{name}")
        for place in "--local-node", "--on vm2":
            expect(lab.here.run(user, f"omxsup run {place} /opt/{name}") == native, f"{name} differs with {place}")
    for machine in lab.machines:
        lab.figures.append(f"{machine.name}: {machine.run(user, 'omxsup doctor | grep killed').strip()}")


def check_a_job_is_saved_at_a_shutdown_and_finishes_under_another_kernel(lab):
    def await_progress():
        lines = int(lab.here.run(user, "cat job/log 2>/dev/null | wc -l"))
        await_value(lambda: lab.here.call(user, "cat job/log job/messages").stdout,
                    lambda log: log.count("\n") > lines + 3, "the job to log")

    user = lab.account()
    lab.cluster(user)
    command = f"python3 -c {shlex.quote(LOGGING_POOL)} >output 2>messages </dev/null"
    lab.here.run(user, f"mkdir job; cd job; setsid -f omxsup run --name pool --save-to pool.omx -- {command}")
    await_progress()
    worker = max(row["pid"] for row in json.loads(lab.here.run(user, "omxsup ps --json")))
    lab.here.run(user, f"omxsup migrate {worker} vm2")
    lab.here.reboot()
    lab.here.run(user, "cd job; cat messages >&2; omxsup restore --info pool.omx; "
                       "setsid -f omxsup restore pool.omx >/dev/null 2>>messages </dev/null")
    await_progress()
    lab.here.run(user, "omxsup save --exit pool job/pool.omx; tar c job | ssh vm2 tar x")
    lab.install(lab.there)
    lab.undo(lab.there, "dpkg --remove omxsup")
    said = lab.there.run(user, "cd job; touch stop; omxsup restore pool.omx; cat output messages")
    expect(said == "True 2 True\n", f"the job has said:\n{said}")


def check_a_save_keeps_state_on_both_kernels(lab):
    user = lab.account()
    lab.cluster(user)
    for machine in lab.machines:
        machine.put(ROOT / "tests/programs/keeps_state.py", "/opt/keeps_state.py")
        for kind in "processes", "threads", "memory", "signals", "settings", "files", "channels", "descriptors":
            # The second save shows that the first has changed nothing. It would miss an empty datagram.
            first = ":" if kind == "channels" else "omxsup save kept ../job.omx"
            said = machine.call(user, f"""mkdir {kind}; cd {kind}
                coproc omxsup run --home --name kept -- python3 -S /opt/keeps_state.py {kind}
                read -u ${{COPROC[0]}}; {first} >&2; omxsup save --exit kept ../job.omx >&2
                wait; echo | omxsup restore ../job.omx 2>&1""")
            expect((said.returncode, said.stdout) == (7, "kept\n"), f"{kind} on {machine.name}: {said}")


def export_homes(lab):
    lab.here.run("root", "mkdir -p /srv/homes; echo '/srv/homes *(rw,no_root_squash,no_subtree_check,async)' "
                         ">/etc/exports; printf '[nfsd]\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf; "
                         "systemctl restart nfs-server")


def mount_shared_homes(lab):
    export_homes(lab)
    for machine in lab.machines:
        machine.run("root", "mkdir -p /homes; mount -t nfs vm1:/srv/homes /homes")
        lab.undo(machine, "umount -l /homes")


def names_and_keys(lab, user):
    return {row["name"]: row["key"] for row in json.loads(lab.here.run(user, "omxsup cluster list --json"))}


def check_the_file_cache_on_autofs(lab):
    export_homes(lab)
    user = lab.account()
    lab.cluster(user)
    local = "-fstype=bind :/srv/homes/data"
    # Without nobind, the automounter makes a bind mount of this machine's own export.
    maps = {"auto.master": "/auto /etc/auto.lab --timeout=4 browse\n/- /etc/auto.direct --timeout=4",
            "auto.lab": f"data {local}\nunused {local}\nnfs -fstype=nfs4,nobind vm1:/srv/homes/data",
            "auto.direct": f"/mnt/direct {local}",
            "autofs.conf": "[ autofs ]\nmaster_map_name = /etc/auto.master\numount_wait = 600"}
    for name, text in maps.items():
        lab.here.run("root", f"echo '{text}' >/etc/{name}")
    lab.here.run("root", "systemctl restart autofs")
    lab.undo(lab.here, "systemctl stop autofs")
    lab.here.put(ROOT / "tests/vm/automounts.py", "/opt/automounts.py")
    lab.here.put(ROOT / "tests/programs/evaluates.py", "/opt/evaluates.py")
    lab.figures.append(lab.here.run("root", f"python3 /opt/automounts.py {user} vm2 /opt/evaluates.py").strip())


def check_a_home_on_nfs(lab):
    mount_shared_homes(lab)
    user = lab.account("/homes")
    lab.here.run(user, "omxsup cluster init")
    uid = user.removeprefix("user")
    lab.there.run(user, "true")
    expect(lab.there.call("root", f"pgrep -u {uid} omxsup").returncode == 1,
           "a login has started another machine's unit")
    expect("Added vm2" in lab.here.run(user, "omxsup cluster add vm2"), "vm2 is not added under its name")
    expect(sorted(names_and_keys(lab, user)) == BOTH, "the machines do not have a key each")
    lab.there.log_out(user)
    await_value(lambda: lab.there.run("root", f"loginctl show-user --value -p State {user}"), "lingering\n".__eq__,
                "the logout")
    Job(lab.here, user, "--on vm2").await_place("vm2").finish()
    logs = [lab.here.run(user, f"omxsup cluster logs {name}") for name in BOTH]
    expect("begins" not in logs[0] and "begins" in logs[1], f"the machines do not have a log each: {logs}")
    expect("has left" in lab.there.run(user, "omxsup cluster leave"), "vm2 cannot leave")
    expect("Removed vm2" in lab.here.run(user, "omxsup cluster remove vm2"), "vm1 has lost its keys")
    lab.await_nodes(user, ["vm1"])


def check_the_file_cache_on_nfs(lab):
    mount_shared_homes(lab)
    user = lab.account("/homes")
    lab.cluster(user)
    lab.here.put(ROOT / "tests/vm/nfs_cache.py", "/opt/nfs_cache.py")
    lab.here.put(ROOT / "tests/programs/evaluates.py", "/opt/evaluates.py")
    lab.figures.append(lab.here.run(user, "python3 /opt/nfs_cache.py vm2 /opt/evaluates.py").strip())


def check_keys_of_the_last_release_on_nfs(lab):
    mount_shared_homes(lab)
    user = lab.account("/homes")
    lab.here.put(lab.release(LAST_RELEASE), OLD)
    lab.cluster(user, OLD)
    before = names_and_keys(lab, user)
    expect(sorted(before) == BOTH, f"the old release has made {before}")
    # On the shared home, the link to vm2's copy of the old release comes first in vm1's PATH too.
    expect((said := lab.here.run(user, "/usr/bin/omxsup cluster upgrade")).count("is upgraded") == 2, said)
    said = lab.here.run(user, "omxsup --version; /usr/bin/omxsup --version")
    expect(len(set(said.splitlines())) == 1, f"the command is still the old one:\n{said}")
    after = names_and_keys(lab, user)
    expect(after == before, f"{before} has become {after}")
    lab.await_nodes(user, BOTH)
    Job(lab.here, user, "--on vm2").await_place("vm2").finish()


def check_one_key_for_all_machines_on_nfs(lab):
    mount_shared_homes(lab)
    user = lab.account("/homes")
    lab.here.put(lab.release(RELEASE_WITH_SHARED_KEYS), OLD)
    lab.cluster(user, OLD)
    before = names_and_keys(lab, user)
    expect(list(before) == ["vm1"], f"the machines do not share a key: {before}")
    lab.here.put(lab.release(LAST_RELEASE), "/opt/last/omxsup")
    lab.here.run(user, "/opt/last/omxsup cluster upgrade; omxsup cluster upgrade; omxsup cluster add vm2")
    after = names_and_keys(lab, user)
    expect(sorted(after) == BOTH and after["vm1"] == before["vm1"], f"{before} has become {after}")
    lab.await_nodes(user, BOTH)
    Job(lab.here, user, "--on vm2").await_place("vm2").finish()
    lab.there.run(user, "omxsup cluster leave")
    expect(names_and_keys(lab, user) == after, "leaving has touched the other machine's keys")


def check_an_upgrade_loses_no_process(lab):
    user = lab.account()
    lab.here.put(lab.release(LAST_RELEASE), OLD)
    lab.here.run(user, f"{OLD} cluster init --name head; {OLD} cluster add vm2")
    jobs = [Job(lab.here, user, f"--allow-richer-cpus {options}", OLD) for options in ("--on vm2", "", "", "")]
    jobs[0].await_place("vm2")
    await_value(lambda: [job.place() for job in jobs[1:]], lambda places: "vm2" in places, "a balanced guest")
    said = lab.here.run(user, "omxsup cluster upgrade")
    expect(re.search(r"\[1/2\] head is upgraded.*\n\[2/2\] vm2 is upgraded", said), said)
    lab.await_nodes(user, ["head", "vm2"])
    expect("vm2 has" in lab.here.run(user, "omxsup ctl --all status"), "the new node takes no orders")
    expect(lab.here.run(user, "omxsup cluster upgrade").count("up to date") == 2, "a second upgrade restarts nodes")
    versions = {machine.run(user, "omxsup --version") for machine in lab.machines}
    expect(len(versions) == 1, f"the machines' commands differ: {versions}")
    await_value(lambda: [job.place() for job in jobs[1:]], lambda places: "vm2" in places, "a guest of the new node")
    for job in jobs:
        job.finish()
        expect("checkpoint" not in job.read("messages"), f"a process has been lost: {job.read('messages')}")


def check_jobs_and_nodes_of_different_releases(lab):
    user = lab.account()
    lab.here.put(lab.release(LAST_RELEASE), OLD)
    lab.cluster(user, OLD)

    def travel(omxsup):
        lab.await_nodes(user, BOTH, omxsup)
        job = Job(lab.here, user, "--on vm2 --recover=auto", omxsup).await_place("vm2")
        job.move_to("home").move_to("vm2")
        expect("has a new checkpoint" in lab.here.run(user, f"{omxsup} checkpoint {job.pid}"), "it has no checkpoint")
        job.finish()
    travel("omxsup")
    lab.here.run(user, "omxsup cluster upgrade")
    travel(OLD)


def pinned_guests(lab, user):
    return [Job(lab.here, user, "--on vm2").await_place("vm2") for _ in range(2)]


def measure_owners_share(lab, owner, what):
    share = float(lab.there.run(owner, OWNERS_SHARE))
    lab.figures.append(f"the owner's share of a CPU beside two guests, {what}: {share:.0%}")
    # Without protection it is a half. The bound is loose, because the figure is one of an emulated CPU.
    expect(share > 0.7, f"the owner gets only {share:.0%} {what}")


def survive_a_reboot(lab, user, jobs):
    lab.there.reboot()
    for job in jobs:
        job.finish()
    lab.await_nodes(user, BOTH)


def check_a_user_service_yields_and_reboots(lab):
    user = lab.account()
    lab.cluster(user)
    jobs = pinned_guests(lab, user)
    measure_owners_share(lab, user, "under a user service")
    # Users share the CPU evenly, and systemd delegates as before version 252.
    for unit, lines in (("user-.slice", "[Slice] CPUWeight=100"),
                        ("user@.service", "[Service] Delegate= Delegate=pids Delegate=memory TimeoutStopSec=15")):
        directory = f"/etc/systemd/system/{unit}.d"
        lab.there.run("root", f"set -f; mkdir -p {directory}; printf '%s\\n' {lines} >{directory}/lab.conf")
        lab.undo(lab.there, f"rm {directory}/lab.conf; systemctl daemon-reload")
    survive_a_reboot(lab, user, jobs)
    expect("(memory, pids)" in lab.here.run(user, "omxsup cluster logs vm2"), "the CPU controller is still delegated")
    jobs = pinned_guests(lab, user)
    measure_owners_share(lab, "root", "under a user service without the CPU controller")
    for job in jobs:
        job.finish()
    said = lab.there.run(user, "omxsup doctor")
    expect(re.search(r"^degraded +time to leave at a shutdown.* 15 s", said, re.M), said)
    log = lab.here.run(user, "omxsup cluster logs vm2")
    expect(re.search(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d .*asked to end", log, re.M), f"the log has not survived:\n{log}")


def check_a_system_service_yields_and_reboots(lab):
    user = lab.account()
    lab.cluster("root")
    jobs = pinned_guests(lab, user)
    measure_owners_share(lab, user, "under the system service")
    survive_a_reboot(lab, user, jobs)
    expect("asked to end" in lab.here.run("root", "omxsup cluster logs --system vm2"), "the log has not survived")
    lab.here.refused(user, "omxsup ctl --node vm2 block")
    lab.here.run("root", "omxsup ctl --node vm2 status")

    said = lab.cluster(user)
    expect("instead of this machine's system service" in said and "Added vm2" in said, said)
    Job(lab.here, user, "--on vm2").await_place("vm2").finish()
    ports = {row["address"].rpartition(":")[2] for row in json.loads(lab.here.run(user, "omxsup nodes --json"))}
    expect(ports == {"7118"}, f"the second cluster has the ports {ports}")
    lab.undoing.insert(0, (lab.there, "rm /usr/local/bin/omxsup"))


def check_a_cpu_quota_is_seen(lab):
    user = lab.account()
    lab.cluster(user)

    def speed():
        return next(row["speed"] for row in json.loads(lab.here.run(user, "omxsup nodes --json")) if not row["home"])
    before = speed()
    lab.there.run(user, "systemctl --user set-property omxsup-cluster CPUQuota=25%")
    await_value(speed, lambda now: now < before / 2, "the node to show a quarter of its speed")


def check_add_says_what_is_in_the_way(lab):
    user = lab.account()
    lab.here.run(user, "omxsup cluster init")
    lab.undo(lab.there, "nft flush ruleset; sysctl user.max_user_namespaces=10000")
    wall = "nft 'add table ip lab; add chain ip lab in { type filter hook input priority 0; }; add rule ip lab in "
    obstacles = {wall + "tcp dport 7117 drop'": "TCP port 7117", wall + "udp dport 7117 drop'": "UDP port 7117",
                 "sysctl user.max_user_namespaces=0": "namespace"}
    for obstacle, words in obstacles.items():
        lab.there.run("root", "nft flush ruleset; " + obstacle)
        said = lab.here.refused(user, "omxsup cluster add vm2")
        expect(words in said, f"behind `{obstacle}` it says: {said}")
        left = lab.there.run(user, "find .config -type f 2>/dev/null; pgrep -u $UID omxsup || true")
        expect(not left and list(names_and_keys(lab, user)) == ["vm1"], f"a failed command has left behind: {left}")
    lab.there.run("root", "sysctl user.max_user_namespaces=10000")
    lab.here.run(user, "omxsup cluster add vm2")
    lab.there.run("root", wall + "tcp dport 7117 drop'")
    expect("TCP port 7117" in lab.here.run(user, "omxsup nodes"), "`nodes` does not show the firewall")
    lab.there.run("root", "nft flush ruleset; sysctl user.max_user_namespaces=0")
    lab.there.run(user, "systemctl --user restart omxsup-cluster")
    await_value(lambda: lab.here.run(user, "omxsup nodes"), lambda said: "sandbox" in said,
                "`nodes` to show the obstacle")
    lab.there.run("root", "sysctl user.max_user_namespaces=10000")
    lab.await_nodes(user, BOTH)


def check_the_installed_program_is_used(lab):
    lab.install(lab.there)
    lab.undo(lab.there, "dpkg --remove omxsup")
    user = lab.account()
    lab.cluster(user)
    lab.here.run(user, "omxsup run --on ssh://vm2 true")
    unit = lab.there.run(user,
                         "systemctl --user cat omxsup-cluster; ls -d .cache/omxsup .local/lib 2>/dev/null || true")
    expect('ExecStart="/usr/bin/omxsup"' in unit and not re.search(r"^\.(cache|local)", unit, re.M), unit)


def check_a_home_that_sleeps(lab):
    user = lab.account()
    lab.cluster(user)
    # The node takes home for silent after 20 s instead of three minutes.
    lab.there.run(user,
                  "printf 'omxsup options 1\\n--patience=20\\n' | install -m 600 /dev/stdin .config/omxsup/options; "
                  "systemctl --user restart omxsup-cluster")
    lab.await_nodes(user, BOTH)
    job = Job(lab.here, user, "--on vm2 --grace 10").await_place("vm2")
    lab.here.sleep(60)
    expect("is silent" in lab.there.run(user, "omxsup cluster logs"), "the node has not noticed the silence")
    # The guest's clock would be a minute ahead of home's now.
    job.await_place("home").finish()


def protected_job(machine, user, node):
    job = Job(machine, user, "").await_place("home")
    await_value(lambda: machine.call(user, f"omxsup migrate {job.pid} {node}").returncode, (0).__eq__, "its move")
    expect("has a new checkpoint" in machine.run(user, f"omxsup checkpoint {job.pid}"), "it has no checkpoint")
    return job


def expect_recovery(job, node):
    said = await_value(lambda: job.read("messages"), bool, "the recovery")
    expect(f"node {node} is gone; bash ({job.pid}) continues at home from its checkpoint" in said, said)
    job.finish()


def check_a_job_survives_the_death_of_its_node(lab):
    user = lab.account()
    lab.cluster(user)
    job = protected_job(lab.here, user, "vm2")
    lab.there.run("root", "sync")
    lab.there.power_off()
    expect_recovery(job, "vm2")
    lab.there.power_on(lab.there.cpu)
    lab.there.await_boot()
    lab.await_nodes(user, BOTH)
    # Now the node has the older kernel.
    job = protected_job(lab.there, user, "vm1")
    lab.here.run(user, "systemctl --user kill --signal=KILL omxsup-cluster")
    expect_recovery(job, "vm1")


def check_an_older_cpu_at_home(lab):
    lab.here.run("root", "sync")
    lab.here.power_off()
    lab.here.power_on("Haswell")
    lab.here.await_boot()
    user = lab.account()
    said = lab.cluster(user)
    expect("Added vm2" in said and "allow-richer-cpus = true" in said and "sse4a" not in said, said)
    lab.here.refused(user, "omxsup run --on vm2 true")
    lab.here.run(user, "echo 'allow-richer-cpus = true' >.config/omxsup/policy.toml")
    lab.await_nodes(user, BOTH)
    jobs = [Job(lab.here, user, "") for _ in range(3)]
    await_value(lambda: [job.place() for job in jobs], lambda places: "vm2" in places, "a balanced guest")
    lab.here.run(user, "omxsup ctl --node vm2 expel")
    for job in jobs:
        job.finish()

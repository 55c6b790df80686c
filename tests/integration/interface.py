"""The released interface: every command, flag, variable, exit status and JSON field that a user's script may rely on.

Add to this file with each new command, flag or field. Never remove a check: that would break a promise to users.
"""
import json
import os
import re
import shutil
import signal
import socket

from context import guests_of, read_line, supervisor_of, tracer_of, wait_until
from harness import isolation
from harness.node import Node

FAILURE = 125
ERROR_LINE = r"\Aomxsup: [^\n]+\n\Z"
UNTRACED = r"^TracerPid:\s+0$"
NO_NODE = "unix:/nonexistent/node.sock"
POLICY_V1 = os.path.join(os.path.dirname(__file__), "..", "samples", "policy-v1.toml")

FLAGS = {
    "run": "--on --to --local-node --home --stats --trace --limit --grace --insecure --allow-richer-cpus "
           "--lock --nodes --cpu-bound --io-bound --wide --summary --timeline --recover --lost --memory --name "
           "--save-to --save-every --save-secrets",
    "node": "--listen --name --low-latency --insecure --all-cpus --cache-bytes --lazy-above --lazy-bytes "
            "--join --discover --export --cpus --max-jobs --max-jobs-per-user --token --system "
            "--max-memory --job-memory --max-processes --job-processes --guest-nice --metrics --log "
            "--orphan-seconds --piece-bytes",
    "cluster": "",
    "nodes": "--json --cpus --allow-richer-cpus",
    "why": "--json",
    "attach": "--to --on --local-node --family --grace --insecure --allow-richer-cpus --recover --lost --name",
    "doctor": "--json",
    "syscalls": "--json --markdown",
    "ps": "--json -l --long --guests --node --all --system",
    "migrate": "--to --on --insecure --allow-richer-cpus",
    "detach": "",
    "top": "--once --json --sort --filter",
    "ctl": "--json --node --all --system",
    "lock": "",
    "unlock": "",
    "mount": "-f --foreground -u --unmount",
    "events": "-f --follow --json",
    "policy": "",
    "checkpoint": "--json",
    "jobs": "-a --all --json",
    "cancel": "--kill-after",
    "give-up": "--force",
    "save": "--exit --save-secrets",
    "restore": "--truncate-outputs --accept --info --json --name --on --to --local-node --home --nodes --recover "
               "--lost --save-to --save-every --save-secrets --no-save --grace --allow-richer-cpus --insecure",
}
CLUSTER_FLAGS = {
    "init": "--name --listen --no-start", "add": "--restart --force --submit-only", "upgrade": "", "start": "",
    "stop": "--end-guests", "logs": "-f --follow", "token": "--name --submit-only", "list": "--json",
    "remove": "--drain --force", "leave": "--force --end-guests", "destroy": "--force --end-guests",
}
# These are not in --help, but docs/admin/kernels.md and docs/internals/debugging.md name them.
FALLBACKS = ("procmap-query,sync-wake-up,waitid,cache,userfaultfd,big-pages,lent-memory,write-tracking,precopy,rooms,"
             "quiet-clones")


def typed(kind, names):
    return dict.fromkeys(names.split(), kind)


SYSCALL = typed(str, "name place why") | typed(bool, "by_arguments may_block") | {"number": int}
SUBCOMMAND = typed(str, "name place why")
FINDING = typed(str, "what state detail remedy")
PS_ROW = (typed(int, "pid since_ms moves cpu_ms resident_bytes calls calls_s uid checkpoint_bytes recoveries")
          | typed(str, "place why program user state recover protection exposed_by command job job_name")
          | {"locked": bool})
NODE_ROW = (typed(str, "name address why version") | typed(bool, "home usable")
            | typed(int, "cpus free_bytes total_bytes guests age_ms") | typed(float, "speed load outside_load"))
GUEST_ROW = typed(int, "pid home_pid cpu_ms resident_bytes") | typed(str, "owner program command node")
MEMBER_ROW = typed(str, "name key role login") | typed(bool, "home removed")
WHY = (typed(int, "pid calls_s memory_bytes") | typed(str, "program place why") | typed(float, "runnable cpu")
       | typed(list, "moves_with passed_over") | {"balanced": bool})
WHY_NODE = typed(str, "node why") | typed(float, "gain_s cost_s")
STATS = (typed(int, "round_trips execs run_by_supervisor run_inline run_async lanes calls_over_lanes files_fetched "
                    "file_reads file_bytes_fetched")
         | typed(dict, "link calls not_yet came_home") | typed(bool, "where_defaulted complete")
         | {"node": str, "processes": list})
STATS_LINK = typed(int, "bytes_to_node bytes_to_home frames_to_node frames_to_home sends receives "
                        "bytes_saved_to_node bytes_saved_to_home")
STATS_CALL = typed(int, "count forwarded served_on_node told bytes_to_home bytes_to_node home_us")
STATS_PROCESS = typed(int, "pid wall_us user_us system_us max_rss_kib") | typed(str, "program where reason")
SAVE = (typed(int, "version bytes saved_ms save_every_s") | typed(str, "id name command home kernel")
        | typed(list, "processes files") | {"saves_itself": bool})
SAVE_PROCESS = typed(int, "pid parent threads memory_bytes") | typed(str, "program directory")
SAVE_FILE = {"path": str, "bytes": int, "output": bool}


class Script:
    """Uses omxsup as a user's script would, and checks only what such a script can see."""

    def __init__(self, ctx):
        self.ctx, self.expect = ctx, ctx.expect

    def start(self, *words, env=None, before=(), **how):
        command = [*before, self.ctx.stage.omxsup, *map(str, words)]
        return self.ctx.start(command, env=self.ctx.stage.environment() | (env or {}), **how)

    def call(self, *words, status=0, out="", err="", given=b"", **how):
        """Runs omxsup to its end. `out` and `err` are patterns to search for. Returns stdout and stderr."""
        return self.ends(self.start(*words, **how), status, out, err, given)

    def ends(self, process, status, out="", err="", given=None):
        streams = [text.decode() for text in process.communicate(given, timeout=self.ctx.stage.timeout_s)]
        matches = all(re.search(pattern, text, re.MULTILINE) for pattern, text in zip((out, err), streams))
        self.expect(process.returncode == status and matches,
                    f"{process.args}: wanted status {status}, stdout {out!r}, stderr {err!r}; "
                    f"got {process.returncode}, {streams[0][:300]!r}, {streams[1][:300]!r}")
        return streams

    def fails(self, *words, status=FAILURE, naming="", **how):
        _, err = self.call(*words, status=status, out=r"\A\Z", err=ERROR_LINE, **how)
        self.expect(naming in err, f"{words}: {err!r} does not name {naming!r}")

    def node(self, name, *options, listen="127.0.0.1:0", env=None):
        stage = self.ctx.stage
        directory = os.path.join(stage.directory, name)
        os.mkdir(directory)
        stage.user.give(directory)
        environment = stage.environment() | (env or {})
        stage.nodes[name] = Node(stage.omxsup, directory, stage.user, environment, options, name=name, listen=listen)
        return stage.nodes[name]

    def job(self, *options):
        """A job that waits for a line of input and then exits with status 7."""
        process = self.start("run", *options, "--", "sh", "-c", "echo ready; read line; exit 7")
        self.says(process, "ready")
        return process

    def says(self, process, pattern):
        line = read_line(process.stdout.fileno(), self.ctx.stage.timeout_s).decode()
        self.expect(re.match(pattern, line), f"{process.args} printed {line!r}, not {pattern!r}")
        return line

    def has(self, value, fields):
        wrong = [name for name, kind in fields.items() if type(value.get(name)) is not kind]
        self.expect(not wrong, f"the fields {wrong} are missing or have another type in {value}")

    def row_of(self, pid):
        return next((row for row in json.loads(self.call("ps", "--json")[0]) if row["pid"] == pid), {})

    def is_at(self, pid, place):
        wait_until(self.ctx, lambda: self.row_of(pid).get("place") == place, f"ps does not show {pid} at {place}")

    def has_left_node(self, pid):
        """It is at home, and still in its job."""
        self.is_at(pid, "home")
        wait_until(self.ctx, lambda: not guests_of(pid), f"{pid} still has a guest")

    def is_untraced(self, pid):
        wait_until(self.ctx, lambda: not tracer_of(pid), f"{pid} is still traced")

    def report(self, name):
        """Reads and removes a file that a supervisor writes. The supervisor may outlive its command by a moment."""
        self.ctx.complaints += self.ctx.stage.leftover_processes()
        path = os.path.join(self.ctx.stage.work, name)
        with open(path) as file:
            text = file.read()
        os.unlink(path)
        return text

    def stats(self, *words, **how):
        """The objects that `run --stats=FILE` writes, one for each node."""
        self.call("run", "--stats=stats.json", *words, **how)
        text, objects = self.report("stats.json").strip(), []
        while text:
            value, end = json.JSONDecoder().raw_decode(text)
            objects.append(value)
            text = text[end:].strip()
        return objects


def case_interface_of_help_and_usage(ctx):
    script = Script(ctx)
    for flag in "--version", "-V", "version":
        script.call(flag, out=r"\Aomxsup \d+\.\d+")
    for flag in "-h", "--help", "help":
        commands = re.findall(r"^  ([a-z][a-z-]*) ", script.call(flag)[0], re.MULTILINE)
        ctx.expect(set(commands) == set(FLAGS), f"{flag} lists {commands}, but this test knows {list(FLAGS)}")
    for command, known in FLAGS.items():
        spellings = re.findall(r"^  (-[a-z,-]+)", script.call(command, "--help")[0], re.MULTILINE)
        flags = [flag for flag in ",".join(spellings).split(",") if flag not in ("-h", "--help")]
        ctx.expect(set(flags) == set(known.split()), f"{command} has {flags}, but this test knows {known.split()}")
    for command in "attach", "migrate", "detach", "why":
        script.call(command, "--help", out="PID")
    for line in ("unknown", "run", "run --unknown true", "run --home --local-node true", "run --limit unknown=1 true",
                 "migrate 1", "detach one", "syscalls --json --markdown"):
        script.fails(*line.split())


def case_interface_of_cluster_commands(ctx):
    script = Script(ctx)
    for command, known in CLUSTER_FLAGS.items():
        spellings = re.findall(r"^  (-[a-z,-]+)", script.call("cluster", command, "--help")[0], re.MULTILINE)
        flags = set(",".join(spellings).split(",")) - {"-h", "--help"}
        ctx.expect(flags == {"--system", *known.split()}, f"cluster {command} has {flags}")
    for line in "ps --all", "ps --node one", "ps --guests --all --node one", "cluster destroy", "cluster stop nobody":
        script.fails(*line.split())
    script.has(json.loads(script.call("cluster", "list", "--json")[0])[0], MEMBER_ROW)
    job = script.job("--on", script.node("alpha").address)
    for options in [], ["--all"]:
        script.has(json.loads(script.call("ps", "--guests", "--json", *options)[0])[0], GUEST_ROW)
    script.ends(job, 7, given=b"\n")


def case_interface_of_syscalls(ctx):
    script = Script(ctx)
    script.call("syscalls", out=r"\bopenat\b")
    script.call("syscalls", "--markdown", out=r"^\| 0 \| read \|")
    rows = {row["name"]: row for row in json.loads(script.call("syscalls", "--json")[0])}
    for row in rows.values():
        script.has(row, SYSCALL)
    script.has(rows["ioctl"], {"commands": list, "other_commands": str})
    script.has(rows["ioctl"]["commands"][0], SUBCOMMAND)
    places = {row["place"] for row in rows.values()}
    ctx.expect(places >= {"forward", "local", "home"}, f"the places are {places}")


def case_interface_of_doctor(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    script.call("doctor", out="^ok ")
    script.call("doctor", node.address, out="^ok +node: alpha")
    script.call("doctor", NO_NODE, status=1, out="^missing ")
    for address, status, state in (node.address, 0, "ok"), (NO_NODE, 1, "missing"):
        report = json.loads(script.call("doctor", "--json", address, status=status)[0])
        ctx.expect(report["usable"] is (status == 0), f"{address}: usable is {report['usable']}")
        for finding in report["findings"]:
            script.has(finding, FINDING)
        ctx.expect(any(f["what"] == "node" and f["state"] == state for f in report["findings"]), f"{report}")


def has_ipv6():
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


def case_interface_of_node(ctx):
    script = Script(ctx)
    plain = script.node("plain")
    ctx.expect(re.match(r"omxsup node plain listening on 127\.0\.0\.1:\d+\n", plain.log()), f"it says {plain.log()!r}")
    script.fails("node", "--listen", plain.address)
    script.fails("node", "--listen", "0.0.0.0:0", naming="--insecure")
    # A running node with this flag would change how the whole machine idles, so it has to fail at its address.
    script.fails("node", "--low-latency", "--listen", "0.0.0.0:0", naming="--insecure")
    debugged = script.node("debugged", "--link=epoll", "--lanes=off", "--test-cpu=-avx512f", "--without=" + FALLBACKS,
                           env={"OMXSUP_DEBUG": "1", "OMXSUP_SPIN_US": "0"})
    nodes = [plain, debugged, script.node("unix", listen=None), script.node("lanes", "--lanes=always"),
             script.node("sized", "--all-cpus", "--cache-bytes", "50000000", "--lazy-above", "2MiB",
                         "--lazy-bytes", "32M"),
             script.node("open", "--insecure", listen="0.0.0.0:0" if isolation.is_private() else "127.0.0.1:0")]
    if has_ipv6():
        nodes.append(script.node("six", listen="[::1]:0"))
    for node in nodes:
        script.call("run", "--on", node.address.replace("0.0.0.0", "127.0.0.1"), "echo", "served", out="^served$")
    ctx.expect(debugged.log().count("\n") > 3, f"OMXSUP_DEBUG logs only {debugged.log()!r}")
    script.call("run", "--on", script.node("old", "--without=killable-recv").address, "echo", "served", out="^served$")


def case_interface_of_a_node_that_ends(ctx):
    script = Script(ctx)
    for number in signal.SIGINT, signal.SIGTERM:
        node = script.node(number.name)
        job = script.job("--on", node.address)
        node.process.send_signal(number)
        status = node.process.wait(ctx.stage.timeout_s)
        ctx.stage.forget(node)
        ctx.expect(status == 0, f"after {number.name} the node exits with {status}")
        script.ends(job, 7, given=b"\n")
    node = script.node("lost")
    job = script.job("--on", node.address, "--grace", 0)
    ctx.stage.lose(node)
    job.wait(ctx.stage.timeout_s)
    script.ends(job, FAILURE, err=ERROR_LINE)


def case_interface_of_a_cluster(ctx):
    script = Script(ctx)
    script.fails("nodes", naming="no cluster")
    script.fails("attach", os.getpid(), naming="--to" if ctx.user.uid == os.getuid() else "")
    for options, naming in ((["--cpus", "x"], "--cpus"), (["--cpus", 8000], "--cpus"), (["--join", "a b"], "--join"),
                            (["--join", "far.invalid"], "--insecure")):
        script.fails("node", "--listen", "127.0.0.1:0", *options, naming=naming)
    other = script.node("beta", env={"OMXSUP_DAEMON": os.path.join(ctx.stage.directory, "beta", "daemon")})
    script.node("alpha", "--join", other.address, "--cpus", str(min(os.sched_getaffinity(0))))
    wait_until(ctx, lambda: "beta" in script.call("nodes")[0], "nodes does not list the other node")
    rows = json.loads(script.call("nodes", "--json")[0])
    for row in rows:
        script.has(row, NODE_ROW)
    ctx.expect([(row["name"], row["home"]) for row in rows] == [("alpha", True), ("beta", False)], f"{rows}")
    ctx.expect(rows[0]["cpus"] == 1, f"--cpus has no effect: {rows}")
    job = script.job()
    wait_until(ctx, lambda: "Passed over" in script.call("why", job.pid)[0], "why names no other node")
    why = json.loads(script.call("why", job.pid, "--json")[0])
    script.has(why, WHY)
    script.has(why["passed_over"][0], WHY_NODE)
    ctx.expect(why["last_decision"] is None and why["place"] == "home", f"{why}")
    script.call("migrate", job.pid, "beta", out=" is on beta")
    script.call("why", job.pid, out="is on beta.*pinned")
    script.call("migrate", job.pid, "balance", out=" is balanced$")
    script.ends(job, 7, given=b"\n")
    script.fails("why", 1, naming="no job")
    ctx.complaints += ctx.stage.leftover_processes()
    for name in "alpha", "beta":
        ctx.complaints += ctx.stage.nodes.pop(name).stop()


def case_interface_of_where_a_job_runs(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    for words, variable, node in ((["--on", alpha], beta, "alpha"), ([], beta, "beta"),
                                  (["--on=" + alpha.replace("127.0.0.1", "localhost")], "", "alpha")):
        stats, = script.stats(*words, "true", env={"OMXSUP_ON": variable})
        seen = stats["node"], stats["processes"][0]["where"], stats["where_defaulted"]
        ctx.expect(seen == (node, "away", False), f"{words} with OMXSUP_ON={variable}: {seen}")
    stats, = script.stats("--local-node", "true")
    ctx.expect(stats["round_trips"] > 0 and stats["processes"][0]["where"] == "away", f"--local-node: {stats}")
    stats, = script.stats("true")
    ctx.expect(stats["where_defaulted"] is True and stats["processes"][0]["where"] == "home", f"no place: {stats}")
    script.call("run", "--home", "cat", "/proc/self/status", env={"OMXSUP_ON": NO_NODE}, out=UNTRACED)
    script.call("run", "cat", "/proc/self/status", env={"OMXSUP_ON": ""}, out=UNTRACED)
    names = sorted(stats["node"] for stats in script.stats("--on", f"{alpha},{beta}", "true"))
    ctx.expect(names == ["alpha", "beta"], f"--stats of two nodes has objects for {names}")
    script.call("run", "--on", f"{NO_NODE},{alpha}", "true", err=NO_NODE)


def case_interface_of_run(ctx):
    script = Script(ctx)
    run = "run", "--on", script.node("alpha").address
    script.call(*run, "echo", "-x", "--home", out="^-x --home$")
    script.call(*run, "--grace", 5, "--limit", "deputies=50", "--limit", "files=500",
                "--limit", "queue-bytes=50000000", "--", "true")
    script.call(*run, "--link=epoll", "true", env={"OMXSUP_SPIN_US": "0"})
    script.call("run", "--home", "--link=io_uring", "true")
    job = script.start(*run, "sh", "-c", "read word; echo $word $COLOUR > plain; echo $$", env={"COLOUR": "green"})
    script.ends(job, 0, out=f"^{job.pid}$", given=b"deep\n")
    script.call(*run, "cat", "plain", out="^deep green$")
    script.call(*run, "sh", "-c", "exit 42", status=42)
    script.call(*run, "sh", "-c", "kill $$", status=-signal.SIGTERM)
    script.fails("run", "--on", NO_NODE, "true")
    script.fails(*run, "./plain", status=126)
    script.fails(*run, "no-such-command", status=127)


def case_interface_of_stats_and_trace(ctx):
    script = Script(ctx)
    on = "--on", script.node("alpha").address
    stats, = script.stats(*on, "echo", "hello", out="^hello$")
    script.has(stats, STATS)
    script.has(stats["link"], STATS_LINK)
    script.has(stats["calls"]["write"], STATS_CALL)
    script.has(stats["processes"][0], STATS_PROCESS)
    script.has(json.loads(script.call("run", *on, "--stats", "true")[1]), STATS)
    stats, = script.stats(*on, "python3", "-S", "-c", "import ctypes; ctypes.CDLL(None).syscall(323, 1)")
    ctx.expect(stats["came_home"] == {"userfaultfd": 1}, f"came_home is {stats['came_home']}")
    script.call("run", *on, "--trace", "echo", "hello", err=r"\bwrite\(")
    script.call("run", *on, "--trace=trace.txt", "echo", "hello", err=r"\A\Z")
    ctx.expect("write(" in script.report("trace.txt"), "--trace=FILE does not show the write")


def case_interface_of_ps_migrate_and_detach(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job = script.job("--on", alpha)
    pid = job.pid
    script.call("ps", out=r"\A +PID +PLACE +SINCE +MOVES +CPU +MIB +CALLS/S +PROGRAM$")
    script.call("ps", out=rf"^ *{pid} +alpha ")
    script.has(script.row_of(pid), PS_ROW)
    script.call("migrate", pid, "home", out=rf"\A{pid} is home: stood still [\d.]+ ms, [\d.]+ MiB travelled$")
    script.is_at(pid, "home")
    ctx.expect(tracer_of(pid), "migrate has detached it")
    for target, name in ("alpha", "alpha"), (beta, "beta"):
        script.call("migrate", pid, target, out=rf"\A{pid} is on {target}")
        script.is_at(pid, name)
    script.call("detach", pid, out=rf"\A{pid} is let go")
    script.is_untraced(pid)
    script.fails("detach", pid)
    script.call("migrate", pid, alpha, out=rf"\A{pid} is on ")
    job.terminate()
    script.ends(job, -signal.SIGTERM)
    script.fails("migrate", 999999999, "home")
    ctx.complaints += ctx.stage.leftover_processes()
    rows = json.loads(script.call("ps", "--json")[0])
    ctx.expect(rows == [] if isolation.is_private() else type(rows) is list, f"without a job ps prints {rows}")
    for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
        job = script.job("--on", alpha)
        os.kill(supervisor_of(job.pid), number)
        script.is_untraced(job.pid)
        script.ends(job, 7, given=b"\n")


def case_interface_of_attach(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    shell = ctx.start(["sh", "-c", "sh -c 'echo $$; read line'; exit 7"])
    child = int(script.says(shell, r"\d+"))

    def attach(*options, **how):
        command = script.start("attach", shell.pid, *options, **how)
        script.says(command, rf"({shell.pid}|{child}) is away")
        return command

    command = attach("--to", alpha, "--grace", 5)
    script.is_at(shell.pid, "alpha")
    command.send_signal(signal.SIGINT)
    script.ends(command, 0)
    script.is_untraced(shell.pid)
    command = attach("--local-node")
    script.call("detach", shell.pid)
    script.ends(command, 0)
    command = attach("--family", env={"OMXSUP_ON": beta})
    script.is_at(shell.pid, "beta")
    script.is_at(child, "beta")
    script.ends(shell, 7, given=b"\n")
    script.ends(command, 0)
    script.fails("attach", 999999999, "--to", alpha)


def case_interface_of_save_and_restore(ctx):
    script = Script(ctx)
    path, log = (os.path.join(ctx.stage.work, name) for name in ("job.omx", "log"))

    def start(*options):
        job = script.start("run", "--local-node", "--name=sweep", *options, "--", "sh", "-c",
                           "exec 3>log; echo text >&3; echo ready; read line; exit 7")
        script.says(job, "ready")
        return job

    def describe(job, **wanted):
        job.wait(ctx.stage.timeout_s)
        script.ends(job, -signal.SIGKILL)
        ctx.complaints += ctx.stage.leftover_processes()
        info = json.loads(script.call("restore", "--info", "--json", "job.omx")[0])
        script.has(info, SAVE)
        script.has(info["processes"][0], SAVE_PROCESS)
        script.has(info["files"][0], SAVE_FILE)
        wanted |= {"version": 2, "name": "sweep", "bytes": os.path.getsize(path), "kernel": os.uname().release,
                   "files": [{"path": log, "bytes": 5, "output": True}]}
        seen = [(each["pid"], each["threads"], each["directory"]) for each in info["processes"]]
        ctx.expect(info | wanted == info and seen == [(job.pid, 1, ctx.stage.work)], f"--info gives {info}")
    job = start()
    script.call("save", "sweep", "job.omx", out=r"\Ajob sweep is saved in job.omx \(1 process, .*\), and runs on$")
    script.call("save", "--exit", job.pid, "job.omx", out=", and has ended$")
    describe(job, saves_itself=False, save_every_s=0)
    script.call("jobs", "--all", out=r" sweep .* saved ")
    script.call("restore", "--info", "job.omx", out=rf"(?s)\(sweep\).*^ *{job.pid} .*^output +5 +{log}$")
    for options in [], ["--home"], ["--local-node", "--name=other"]:
        script.call("restore", *options, "job.omx", status=7, given=b"\n")
        ctx.complaints += ctx.stage.leftover_processes()
    job = start("--save-to=job.omx", "--save-every=1.5h")
    job.terminate()
    describe(job, saves_itself=True, save_every_s=5400)
    for line in ("save", "save sweep", "save unknown job.omx", "restore", "restore none.omx", "restore --json job.omx",
                 "restore --no-save --save-to=x job.omx", "run --save-every=30m true",
                 "run --save-to=x --save-every=30 true", "run --save-to=missing/x true", "run --save-to=log true"):
        script.fails(*line.split())


def policy_path(ctx, directory):
    path = os.path.join(ctx.stage.work, directory, "omxsup", "policy.toml")
    os.makedirs(os.path.dirname(path))
    with open(path, "w") as file:
        file.write("this is = = no TOML\n")
    os.chmod(path, 0o644)
    ctx.stage.user.give(path)
    return path


def case_interface_of_the_policy_file(ctx):
    script = Script(ctx)
    script.call("ps", err=re.escape(policy_path(ctx, ".config")) + ", line 1")
    path = policy_path(ctx, "elsewhere")
    script.call("ps", env={"XDG_CONFIG_HOME": os.path.join(ctx.stage.work, "elsewhere")}, err=re.escape(path))


def case_interface_between_users(ctx):
    if os.getuid() != 0:
        ctx.skip("only root can act as two users")
    script = Script(ctx)
    ctx.stage.omxsup = shutil.copy(ctx.stage.omxsup, os.path.join(ctx.stage.directory, "for-all"))
    other = {"before": ["setpriv", "--reuid=64002", "--regid=64002", "--groups=64010"], "preexec_fn": None}
    node = script.node("alpha")
    script.fails("run", "--on", node.address, "true", **other)
    job = script.job("--on", node.address)
    script.call("ps", out=rf"^ *{job.pid} +alpha ", preexec_fn=None)  # Root sees every job.
    script.fails("migrate", job.pid, "home", **other)
    shutil.copyfile(POLICY_V1, policy_path(ctx, ".config"))
    script.call("ps", out=rf"^ *{job.pid} +alpha ", **other)
    script.call("migrate", job.pid, "home", out=rf"\A{job.pid} is home", **other)
    script.call("migrate", job.pid, "alpha", out=rf"\A{job.pid} is on alpha", **other)
    script.ends(job, 7, given=b"\n")

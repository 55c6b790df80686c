"""A user's rules for programs, each refusing and allowing, and the commands that check them."""
import ctypes
import json
import os
import pathlib
import re
import shutil
import tomllib

import holders
from checkpoints import checkpoint_files
from context import read_line, wait_until
from control_guards import write_policy
from harness import processes
from harness.machine import Machine
from interface import FLAGS, Script
from secure_links import hosts
from system_service import FIRST, ROOT, SECOND, add_ssh, finish, start_echo

SOURCE = pathlib.Path(__file__).resolve().parents[2]
LANDLOCK_VERSION = ctypes.CDLL(None).syscall(444, None, ctypes.c_size_t(0), 1)


def rule(ctx, *lines):
    write_policy(ctx, "\n".join(["[[program]]", *lines]).encode())


def ask(ctx, process, line):
    process.stdin.write(line.encode() + b"\n")
    process.stdin.flush()
    return read_line(process.stdout.fileno(), ctx.stage.timeout_s).decode().strip()


class Evaluator:
    """A job that evaluates each line of Python that it gets (programs/evaluates.py)."""

    def __init__(self, script, *options, **how):
        self.ctx, program = script.ctx, script.ctx.stage.reachable(SOURCE / "tests/programs/evaluates.py")
        self.process = script.start("run", *options, "--", "/usr/bin/python3", program, **how)
        self.pid = int(ask(self.ctx, self.process, "os.getpid()"))

    def gives(self, expression, wanted):
        answer = ask(self.ctx, self.process, expression)
        self.ctx.expect(answer == str(wanted), f"{expression} gives {answer!r}, not {wanted!r}")


def case_policy_keeps_programs_at_home_and_off_nodes(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    rule(ctx, "leave = false", "[[program]]", "match = 'sh'", "leave = true", "deny-nodes = 'b*'")
    stays = script.stats("--on", alpha, "sh", "-c", "cat /dev/null; true")[0]["processes"]
    places = {os.path.basename(stay["program"]): (stay["where"], "line 2" in stay["reason"]) for stay in stays}
    ctx.expect(places.pop("cat") == ("home", True) and set(places.values()) == {("away", False)}, stays)
    job = script.job("--on", alpha)
    script.fails("migrate", job.pid, beta, naming="does not allow node beta")
    script.is_at(job.pid, "alpha")
    rule(ctx, "nodes = ['beta']")
    script.is_at(job.pid, "home")
    script.fails("migrate", job.pid, "alpha", naming="does not allow node alpha")
    script.call("migrate", job.pid, beta)
    script.ends(job, 7, err=r"\A\Z", given=b"\n")


def case_policy_limits_what_a_pinned_job_has_away(ctx):
    script = Script(ctx)
    alpha = script.node("alpha").address
    rule(ctx, "match = 'cat'", "max-processes-away = 2", "[[program]]", "match = 'python3'", "max-memory-away = '60M'")
    job = script.start("run", "--on", alpha, "sh", "-c", "cat | cat | cat")
    ask(ctx, job, "all have started")

    def places():
        rows = json.loads(script.call("ps", "--json")[0])
        return sorted(row["place"] for row in rows if row["pid"] in processes.descendants(job.pid))
    wait_until(ctx, lambda: places() == ["alpha", "alpha", "home"], "not exactly two are away")
    script.ends(job, 0, given=b"")
    holder = holders.Holder(ctx, ctx.start(holders.command(ctx))).do("grow 10")
    for place in alpha, "home":
        script.call("migrate", holder.pid, place)
    script.fails("migrate", holder.do("grow 60").pid, alpha, naming="no more processes or memory")
    holder.expect_whole(70)


def case_denied_paths_hold_wherever_a_process_is(ctx):
    if LANDLOCK_VERSION < 2:
        ctx.skip("this kernel has no Landlock")
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    ctx.run(["sh", "-c", "mkdir .ssh data data/sub; echo secret >.ssh/key; printf plain >data/file; "
             "ln -s ../.ssh data/link"])
    rule(ctx, "match = 'python3'", "deny-paths = ['~/.ssh/', '/etc/passwd']")
    # The node must not answer from what an unconfined process has opened.
    reads = "for i in $(seq 9); do cat /etc/passwd .ssh/key; done; /usr/bin/python3 -c 'open(\"/etc/passwd\")'"
    script.call("run", "--on", alpha, "sh", "-c", reads, status=1, out="secret", err="PermissionError")
    job = Evaluator(script, "--on", alpha)
    script.is_at(job.pid, "alpha")
    for place in "alpha", beta, "home", alpha:
        script.call("migrate", job.pid, place)
        for path in ".ssh/key", "data/../.ssh/key", "data/link/key", "/proc/self/cwd/.ssh/key":
            job.gives(f"open('{path}')", "EACCES")
        job.gives("open('/proc/self/fd/%d' % os.open('.ssh/key', os.O_PATH))", "EACCES")
        job.gives("mmap.mmap(os.open('.ssh/key', os.O_PATH), 0, mmap.MAP_PRIVATE)", "EBADF")
        for change in "open('.ssh/new', 'w')", "os.rename('.ssh', 'data/ssh')", "os.unlink('.ssh/key')":
            job.gives(change, "EACCES")
        job.gives("os.link('.ssh/key', 'data/key')", "EXDEV")
        job.gives("subprocess.run(['cat', '.ssh/key'], capture_output=True).returncode", 1)
        job.gives("open('data/new', 'w').close() or os.rename('data/new', 'data/sub/new') or open('data/file').read()",
                  "plain")
    script.ends(job.process, 0, err=r"\A\Z", given=b"")
    write_policy(ctx, b"")
    unconfined = Evaluator(script, "--home")
    rule(ctx, "match = 'python3'", "deny-paths = '~/.ssh'")
    script.fails("migrate", unconfined.pid, alpha, naming="was not started under these rules")
    script.ends(unconfined.process, 0, given=b"")


def case_denied_calls_fail_with_eacces(ctx):
    if LANDLOCK_VERSION < 2:
        ctx.skip("this kernel has no Landlock")
    script = Script(ctx)
    for denied, of_network, of_exec in ("network", "EACCES", 0), ("exec", None, "EACCES"):
        rule(ctx, f"deny-calls = ['{denied}']")
        job = Evaluator(script, "--local-node")
        job.gives("socket.socket(type=socket.SOCK_DGRAM).close()", of_network)
        for place in "local", "home":
            script.call("migrate", job.pid, place)
            if place != "home" or LANDLOCK_VERSION >= 4:
                job.gives("socket.socket().bind(('127.0.0.1', 0))", of_network)
            job.gives("socket.socket(socket.AF_UNIX).close()", None)
            job.gives("subprocess.call('/bin/true')", of_exec)
        script.ends(job.process, 0, err=r"\A\Z", given=b"")


def case_a_mistake_in_the_policy_is_reported_and_opens_nothing(ctx):
    script = Script(ctx)
    alpha = script.node("alpha").address
    rule(ctx, "match = 'cat'", "leave = false")
    older = script.start("run", "--on", alpha, "sh", "-c", "echo ready; read line; exec cat")
    script.says(older, "ready")
    rule(ctx, "match = 'cat'", "laeve = false")
    mistake = r"policy\.toml, line 3, column 1: there is no key laeve; did you mean leave\?"
    script.call("policy", "check", status=1, err=mistake)
    script.call("doctor", out="degraded +policy: .*" + mistake)
    script.fails("node", "--listen=127.0.0.1:0", naming="laeve")
    for place in "home", "alpha":
        script.call("migrate", older.pid, place)
    ask(ctx, older, "\nit is cat now")
    ctx.expect("keeps it at home" in script.row_of(older.pid)["why"], "the job has lost its last good policy")
    newer = script.job("--on", alpha)
    script.is_at(newer.pid, "home")
    write_policy(ctx, b"movers = [")
    script.ends(older, 0, err=r"\A\Z", given=b"")
    script.ends(newer, 7, err=mistake, given=b"\n")
    stats = script.stats("--on", alpha, "true", err="line 1")
    ctx.expect(stats[0]["processes"][0]["where"] == "away", "a file with only movers has kept a job at home")


def case_policy_commands_show_and_explain(ctx):
    script = Script(ctx)
    script.call("policy", "check", out="no policy file")
    script.call("policy", "check", "missing.toml", status=1, err="No such file")
    for example in (SOURCE / "examples/policy").iterdir() if LANDLOCK_VERSION >= 2 else ():
        script.call("policy", "check", ctx.stage.reachable(example), out=": ok$")
    write_policy(ctx, (SOURCE / "examples/policy/laptop.toml").read_bytes())
    os.mkdir(os.path.join(ctx.stage.work, ".ssh"))
    script.call("run", "python3", "-c", "import pathlib; (pathlib.Path.home() / 'result').touch()")
    write_policy(ctx, b"movers = ['gmaes']\n[[program]]\nmatch = 'python3*'\nleave = false\n[node]\nmax_memory = '1G'")
    script.call("policy", "check", status=1, err=r"line 1, column 10: .*did you mean games\?")
    shown = tomllib.loads(script.call("policy", "show")[0])
    ctx.expect(shown["node"] == {"max-memory": 1 << 30} and shown["program"][0]["leave"] is False, shown)
    setting = json.loads(script.call("policy", "show", "--json")[0])["user"]["node"][0]
    script.has(setting, {"key": str, "value": int, "file": str, "line": int})
    pathlib.Path(ctx.stage.work, "sweep").write_text("#!/usr/bin/env python3\n")
    script.call("policy", "explain", "./sweep", "--fast", "1", out="stays at home.*\nleave = false .*line 4")
    said = json.loads(script.call("policy", "explain", "--json", "cat")[0])
    ctx.expect(said["may_leave"] and said["settings"] == [], said)
    page = script.call("policy", "keys")[0]
    ctx.expect(page == (SOURCE / "docs/reference/policy-keys.md").read_text(),
               "run: omxsup policy keys >docs/reference/policy-keys.md")
    missing = set(FLAGS["node"].replace("--", "").split()) - set(re.findall(r"`([a-z-]+) =", page))
    ctx.expect(not missing, f"these flags of a node cannot stand in a file: {missing}")


def put_file(root, path, text):
    file = pathlib.Path(f"/proc/{root.pid}/root{path}")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(0o644)
    return file


def case_two_users_with_different_policies_share_three_hosts(ctx):
    with hosts(ctx) as cluster:
        here, there, far = (Machine(cluster, name) for name in ("here", "there", "far"))
        here.omxsup(ROOT, "cluster", "init", "--system")
        for machine in there, far:
            server = add_ssh(here, machine)
            here.omxsup(ROOT, "cluster", "add", "--system", "root@" + machine.address)
            processes.kill_all(processes.descendants(server.pid))
            server.communicate()
            os.unlink(os.path.join(ctx.stage.directory, "relay"))
        put_file(here, "/etc/omxsup/policy.toml", "[[program]]\nnodes = 'there'")
        put_file(here, f"/etc/omxsup/policy.d/{SECOND}.toml", "[[program]]\nnodes = '*'")
        put_file(here, f"/run/{FIRST}/.config/omxsup/policy.toml", "[[program]]\nnodes = ['there', 'far']")
        put_file(here, f"/run/{SECOND}/.config/omxsup/policy.toml",
                 f"movers = ['{FIRST}']\n[[program]]\ndeny-nodes = 'there'")

        def refused(machine, user, naming, *words):
            status, _, err = machine.call(user, "omxsup", *words)
            ctx.expect(status == 125 and naming in err, f"{words} of {user}: {status} {err}")

        def places():
            return [row["place"] for row in here.json(ROOT, "ps")]

        (first, first_pid), (second, second_pid) = (start_echo(ctx, here, user, there.address)
                                                    for user in (FIRST, SECOND))
        ctx.expect(places() == ["there", "home"], places())
        refused(here, FIRST, "does not allow node far", "migrate", first_pid, "far")
        here.omxsup(SECOND, "migrate", second_pid, "far")
        for user in FIRST, SECOND, ROOT:
            here.omxsup(user, "lock", second_pid)
        refused(here, SECOND, "another user's", "lock", first_pid)
        ctx.expect(json.loads(here.omxsup(SECOND, "events", "--json"))["pid"] == second_pid,
                   "a user sees others' moves")

        guests = [(row["owner"], row["home_pid"]) for row in far.json(ROOT, "ps", "--guests")]
        ctx.expect(guests == [(f"{SECOND}@here", second_pid)]
                   and far.json(FIRST, "ctl", "status")["guests"] == 1, guests)
        for words in ("ps", "--guests"), ("ctl", "expel"):
            refused(far, FIRST, "only root", *words)
        for machine in there, far:
            put_file(machine, "/etc/omxsup/policy.toml", f"[node]\nallow = 'here'\ndeny = '{SECOND}@*'")
            machine.omxsup(ROOT, "ctl", "reload")
        wait_until(ctx, lambda: sorted(places()) == ["home", "there"],
                   "the reload has not sent away exactly the denied user")
        refused(here, SECOND, f"does not admit {SECOND}@here", "run", "--on", far.address, "true")
        refused(far, FIRST, f"does not admit {FIRST}@far", "run", "--on", there.address, "true")
        here.omxsup(FIRST, "run", "--on", there.address, "true")
        ctx.expect(b"sends its guests away" in read_line(second.stderr.fileno()), "its user is not told")
        for job in first, second:
            finish(ctx, job)


def case_every_path_in_a_policy_takes_a_tilde(ctx):
    script, work = Script(ctx), pathlib.Path(ctx.stage.work)
    # The home directory is reached through a link, and its name looks like a pattern.
    for directory in "h[1]", "h[1]/data":
        (work / directory).mkdir()
        ctx.stage.user.give(work / directory)
    (work / "link").symlink_to("h[1]")
    shutil.copy("/bin/true", work / "h[1]/data/tool")
    write_policy(ctx, b"checkpoint-directory = '~/data'\n[[program]]\nmatch = '~/data/*'\nleave = false\n"
                      b"[node]\nexport = 'data=~/data:ro'\nlisten = 'unix:~/node'")
    env = {"HOME": str(work / "link"), "XDG_CONFIG_HOME": str(work / ".config")}
    script.call("policy", "check", out=": ok$", env=env)
    script.call("policy", "explain", "link/data/tool", out="stays at home", env=env)
    node = script.start("node", env=env)
    script.says(node, f".* listening on unix:{work}/link/node")
    node.terminate()
    node.communicate(timeout=ctx.stage.timeout_s)
    job = script.start("run", "--local-node", "--recover=auto", "sh", "-c", "echo ready; read line; exit 7", env=env)
    script.says(job, "ready")
    script.call("checkpoint", job.pid)
    ctx.expect(checkpoint_files(job.pid, (work / "h[1]/data").resolve()), "the checkpoint is elsewhere")
    script.ends(job, 7, err=r"\A\Z", given=b"\n")


def case_a_setting_that_cannot_take_effect_is_reported(ctx):
    script, work = Script(ctx), pathlib.Path(ctx.stage.work).resolve()
    (work / "real").touch()
    (work / "alias").symlink_to("real")
    for_jobs = {"checkpoint-directory = '~/missing'": "no checkpoint can be stored in .*/missing",
                "checkpoint-directory = '~nobody/x'": "write a path that begins with",
                "movers = ['4294968299']": "is ignored",
                "[[program]]\nmatch = 'bin/tool'": "bin/tool matches no program",
                "[[program]]\nmatch = '~/alias'": f"links are resolved first; write {work}/real"}
    for_nodes = {"[node]\nexport = 'data=~/missing'": "can't use the directory",
                 "[node]\ncpus = '1000'": "may not use all of 1000",
                 "[node]\nlisten = 'unix:~/missing/node'": "can't listen on"}
    for text, problem in (for_jobs | for_nodes).items():
        write_policy(ctx, text.encode())
        script.call("policy", "check", status=1, err=r"policy\.toml, line \d, column \d+: .*" + problem)
    write_policy(ctx, b"checkpoint-directory = '~/missing'\n[node]\ncpus = '1000'")
    script.call("doctor", out="degraded +policy: .*no checkpoint can be stored.*all of 1000")
    nodes = script.node("alpha", "--cpus", str(min(os.sched_getaffinity(0)))).address
    for text, problem in for_jobs.items():
        write_policy(ctx, text.encode())
        script.call("run", "--on", nodes, "--recover=auto", "sh", "-c", "/bin/true; /bin/true",
                    err=rf"\Aomxsup: .*{problem}.*\n\Z")
    write_policy(ctx, b"[[program]]\nmatch = ['~/alias', '~/re*']")
    script.call("policy", "check", out=": ok$")

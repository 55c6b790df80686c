"""What a newcomer mistypes or forgets is understood, or answered with its remedy."""
import json
import pathlib
import shutil
import subprocess

from context import read_line
from harness import processes
from harness.cluster import await_value
from harness.member import Member
from one_seat import echo_on, has_survived, two_members
from saving import ANSWERS, PYTHON, QUIET, Saves
from ssh_nodes import start_echo
from terminal import Terminal
from whole_cluster import asleep, await_exit, lab

OVERRIDE = "\N{RIGHT-TO-LEFT OVERRIDE}"
# A save cannot stop the parent of a vfork, whose child here waits for a writer of the FIFO.
WAITS_IN_VFORK = """if not (child := os.fork()):
    actions = [(os.POSIX_SPAWN_OPEN, 9, 'gate', 0, 0), (os.POSIX_SPAWN_CLOSE, 9)]
    os.waitpid(os.posix_spawn('/bin/true', ['true'], {}, file_actions=actions), 0)
    os._exit(0)
while not open(f'/proc/{child}/task/{child}/children').read(): time.sleep(0.002)
import atexit; atexit.register(os.wait)
"""


def expect_refusal(ctx, member, words, text):
    status, _, err = member.call(*words)
    ctx.expect(status == 125 and text in err and err.count("\n") == 1, f"{words} has given {status}: {err}")


def without_name_service(ctx, *members):
    """No host has a name then, whatever the network of the machine."""
    getent = pathlib.Path(ctx.stage.directory, "getent")
    getent.write_text("#!/bin/sh\nexit 2\n")
    getent.chmod(0o755)
    for member in members:
        member.environment["PATH"] = f"{getent.parent}:{member.environment['PATH']}"
    return members


def place_of(member, job):
    return next((row["place"] for row in member.json("ps") if row["pid"] == job.pid), "home")


def case_this_machines_name_means_home_for_migrate(ctx):
    head, _ = two_members(ctx)
    job = echo_on(ctx, head, "far")
    said = head.omxsup("migrate", job.pid, "HEAD")
    ctx.expect(" is home" in said and place_of(head, job) == "home", said)
    ctx.expect(head.json("ps", "--guests") == [], "it is a guest of its own home")
    has_survived(ctx, job)


def case_this_members_name_means_home_although_another_node_calls_itself_so(ctx):
    head = Member(ctx.stage, "head").found()
    twin = Member(ctx.stage, "twin")
    twin.name = "head"
    twin.join(head)
    await_value(head.usable_nodes, ["head", "head"].__eq__, "both nodes")
    job = echo_on(ctx, head, twin.node.address)
    said = head.omxsup("migrate", job.pid, "head")
    ctx.expect(" is home" in said and twin.json("ps", "--guests") == [], said)
    has_survived(ctx, job)


def case_a_mistyped_node_gets_a_suggestion(ctx):
    head, _ = without_name_service(ctx, *two_members(ctx))
    job = echo_on(ctx, head, "far")
    for words in (("run", "--on", "fra", "true"), ("attach", job.pid, "--to", "fra"), ("migrate", job.pid, "fra"),
                  ("ctl", "--node", "fra"), ("cluster", "stop", "fra"), ("cluster", "logs", "fra")):
        expect_refusal(ctx, head, words, "'fra'; did you mean far?")
    expect_refusal(ctx, head, ("migrate", job.pid, "hmoe"), "did you mean home?")
    for option, nodes in ("--on", "fra,far"), ("--nodes", "fra"):
        status, out, err = head.call("run", option, nodes, "echo", "ran")
        ctx.expect((status, out) == (0, "ran\n") and "did you mean far?" in err, f"with {option}: {status} {err}")
    ctx.expect("did you mean far?" in head.call("doctor", "fra")[2], "doctor suggests nothing")
    ctx.expect(head.call("run", "--nodes", "fa?", "true")[2] == "", "a pattern is taken for a slip")
    has_survived(ctx, job)


def case_a_stopped_member_is_answered_with_cluster_start(ctx):
    head, far = without_name_service(ctx, *two_members(ctx))
    job = echo_on(ctx, far, "head")
    far.omxsup("migrate", job.pid, "home")
    head.stop_node()
    await_value(lambda: far.omxsup("nodes"), lambda table: "cluster start" in table, "the remedy in the table")
    for member, words in ((far, ("run", "--on", "head", "true")), (far, ("migrate", job.pid, "head")),
                          (head, ("ctl", "status")), (head, ("nodes",)), (head, ("ctl", "--node", "far")),
                          (head, ("run", "--on", "far", "true"))):
        expect_refusal(ctx, member, words, "omxsup cluster start")
    status, _, err = far.call("run", "--nodes", "head", "true")
    ctx.expect(status == 0 and "omxsup cluster start" in err, f"with --nodes: {status} {err}")
    has_survived(ctx, job)


def case_nodes_names_a_member_that_has_stopped_long_ago(ctx):
    head, far = two_members(ctx)
    ctx.expect(head.call("nodes")[2] == "", "a member is missed although all run")
    far.stop_node()
    await_value(lambda: head.call("nodes")[2], lambda err: "from far; `omxsup cluster start`" in err, "the remedy")


def case_leaving_ends_the_guest_of_a_sleeping_home_only_with_consent(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, head, "far", "--grace=0")
    ctx.stage.timeout_s *= 2  # The command first waits for the guest.
    with asleep(job):
        # From another network namespace it does not see head's jobs, as on a machine of its own.
        leave = ctx.start(["unshare", "--map-current-user", "--net", *far.words("cluster", "leave")])
        err = leave.communicate(timeout=ctx.stage.timeout_s)[1]
    ctx.expect(leave.returncode == 125 and b"1 of head" in err and far.json("cluster", "list"), err)
    ctx.expect(not far.json("ctl")["lstay"], "the refusal has left lstay set")
    has_survived(ctx, job)


def case_a_member_that_leaves_and_is_removed_keeps_its_own_processes(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, far, "head")
    said = far.omxsup("cluster", "leave")
    await_exit(ctx, far)
    ctx.expect(f"{job.pid} is home" in said, said)
    head.omxsup("cluster", "remove", "far")
    has_survived(ctx, job)


def answerer_on(ctx, member, place, setup):
    job = ctx.start(member.words("run", "--on", place, "--", *PYTHON, "-c", ANSWERS, setup))
    return Saves(ctx).ready(job)


def case_leaving_keeps_the_children_of_a_process_that_is_at_home_already(ctx):
    head, far = two_members(ctx)
    saves = Saves(ctx)
    # No process can use io_uring on a node.
    job = answerer_on(ctx, far, "head", "import subprocess; libc.syscall(425, 1, ctypes.create_string_buffer(256))")
    await_value(lambda: head.json("ctl")["guests"], lambda count: count == 0, "the process to come home")
    far.omxsup("cluster", "leave")
    await_exit(ctx, far)
    saves.answers(job, "(cat := subprocess.Popen(['cat'], bufsize=0, stdin=-1, stdout=-1)).stdin.write(b'x')", 1)
    saves.answers(job, "cat.stdout.read(1)", b"x")
    ctx.expect(head.json("ctl")["guests"] == 0, "its child has left")
    head.omxsup("cluster", "remove", "far")
    saves.answers(job, "cat.communicate() and cat.returncode", 0)
    saves.finish(job, QUIET)


def case_bring_waits_for_a_save_that_would_send_a_process_back(ctx):
    head, far = two_members(ctx)
    saves = Saves(ctx)
    subprocess.run(["mkfifo", "-m", "666", saves.work / "gate"], check=True)
    job = answerer_on(ctx, far, "head", WAITS_IN_VFORK)
    saver = ctx.start(far.words("save", job.pid, saves.file))
    await_value(lambda: far.json("why", job.pid)["place"], "home".__eq__, "the save to call it home")
    bringer = ctx.start(far.words("ctl", "bring"))
    ctx.expect("waiting for the save of job" in (said := saves.error_line_of(bringer)), f"bring says {said!r}")
    (saves.work / "gate").write_text("")
    saves.ends(saver, 0, err=QUIET)
    saves.ends(bringer, 0, err=QUIET)
    # A move that is called off may leave a stub, which the node keeps for the next one.
    await_value(lambda: {row["program"] for row in head.json("ps", "--guests")}, {"stub"}.issuperset, "no guest")
    ctx.expect(far.json("why", job.pid)["place"] == "home", "it is away again")
    saves.finish(job, QUIET)


def case_a_machine_whose_process_stays_away_leaves_only_with_consent(ctx):
    head, far = two_members(ctx)
    job = echo_on(ctx, far, "head", "--grace=0")
    with asleep(job):
        expect_refusal(ctx, far, ("cluster", "leave"), "stays a member")
        ctx.expect(far.json("cluster", "list") and not far.json("ctl")["lstay"], "the refusal has changed something")
        far.omxsup("cluster", "leave", "--end-guests")
    await_exit(ctx, far)
    has_survived(ctx, job)


def case_a_job_within_a_job_is_started_by_a_members_copy_of_the_program(ctx):
    head, _ = two_members(ctx)
    copy = shutil.copy(ctx.stage.omxsup, pathlib.Path(ctx.stage.directory, "omxsup-" + 4 * "0123456789abcdef"))
    said = head.omxsup("run", "--wide", "sh", "-c", f"{copy} run --name inner sh -c '{copy} jobs --json; true'; true")
    ctx.expect("inner" in [job["name"] for job in json.loads(said)], said)


def case_a_hung_machine_is_not_asked_for_a_password(ctx):
    with lab(ctx, "ws1") as (head, _):
        head.omxsup("cluster", "stop", "ws1")
        ssh = pathlib.Path(ctx.stage.directory, "ssh")
        script = ssh.read_text()
        ssh.write_text("#!/bin/sh\nexec sleep infinity\n")
        terminal = Terminal(ctx.stage, ["/usr/bin/env", *head.words("cluster", "start", "ws1")], patience_s=100)
        ctx.expect(terminal.wait_for("is not started: ssh has been silent"), terminal.transcript())
        terminal.close()
        ssh.write_text(script)


def case_a_change_of_the_cluster_names_the_machine_that_it_waits_for(ctx):
    with lab(ctx, "ws1", "ws2") as (head, _, _):
        name, = (row["name"] for row in head.json("cluster", "list") if row["login"] == "ssh://ws1")
        head.omxsup("cluster", "stop", "ws1")
        ssh, gate = pathlib.Path(ctx.stage.directory, "ssh"), pathlib.Path(ctx.stage.directory, "gate")
        subprocess.run(["mkfifo", "-m", "666", gate], check=True)
        script = ssh.read_text()
        ssh.write_text(script.replace("\n", f'\n[[ "$*" != *ws1* ]] || read -r <{gate}\n', 1))
        command = ctx.stage.start(head.words("cluster", "start"), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                  stderr=subprocess.PIPE)
        await_value(lambda: read_line(command.stderr.fileno(), ctx.stage.timeout_s).strip(),
                    f"omxsup: waiting for {name}".encode().__eq__, "a notice of that machine alone")
        gate.write_text("\n")
        ctx.expect(command.wait(ctx.stage.timeout_s) == 0, "the command has failed")
        ssh.write_text(script)


def case_options_take_a_time_with_or_without_its_unit(ctx):
    head = Member(ctx.stage, "head")
    for time in "5", "5s", "5m", "1.5h":
        head.omxsup("run", "--grace", time, "true")
        expect_refusal(ctx, head, ("cancel", "--kill-after", time, "nothing"), "no job is called")
    for words in (("run", "--grace", "25h", "true"), ("cancel", "--kill-after", "5ms", "x"),
                  ("node", "--orphan-seconds", "31d"), ("run", "--save-to", "f", "--save-every", "5", "true")):
        expect_refusal(ctx, head, words, "is not a time between")
    head.found()
    far = Member(ctx.stage, "far")
    far.start_node("--orphan-seconds=1.5h", "--join", head.node.address, "--token", head.omxsup("cluster", "token"))
    ctx.expect("--orphan-seconds=5400\n" in (far.keys / "options").read_text(), "it is not stored in seconds")


def case_help_describes_a_verb_of_a_command(ctx):
    head = Member(ctx.stage, "head")
    ctx.expect("--end-guests" in head.omxsup("help", "cluster", "stop"), "it lacks the options of `cluster stop`")
    for words in ("policy", "explain"), ("ctl", "expel"):
        ctx.expect(f"Usage: omxsup {' '.join(words)}" in head.omxsup("help", *words), f"{words} are not described")
    ctx.expect("Usage: omxsup run" in head.omxsup("help", "run", "false"), "the word after `run` counts")


def case_expellers_in_a_users_policy_are_reported(ctx):
    head = Member(ctx.stage, "head")
    head.keys.mkdir(0o700)
    own, draft = head.keys / "policy.toml", head.directory / "draft.toml"
    for path in own, draft:
        path.write_text('[node]\nexpellers = ["root"]\n')
    for path in head.keys, own:
        ctx.stage.user.give(path)
    for file in (), (own,):
        status, _, err = head.call("policy", "check", *file)
        ctx.expect(status == 1 and "line 2" in err and "administrator's policy" in err, f"{status}: {err}")
    ctx.expect(head.call("policy", "check", draft)[::2] == (0, ""), "a draft of the administrator's is blamed")
    for path, text in (own, "administrator's policy"), (draft, '"ann, bob" is no user'):
        path.write_text('[node]\nexpellers = ["ann, bob"]\n')
        status, _, err = head.call("policy", "check", path)
        ctx.expect(status == 0 and text in err, f"with no user of this machine: {status} {err}")


def case_a_timeline_with_the_ending_of_another_format_is_explained(ctx):
    head = Member(ctx.stage, "head")
    for name, warns in ("x.PNG", True), ("x.svg", False):
        status, _, err = head.call("run", "--timeline", head.directory / name, "true")
        ctx.expect(status == 0 and ("writes only SVG" in err) == warns, f"for {name}: {status} {err}")


def case_the_record_of_a_job_keeps_the_path_of_its_save(ctx):
    head = Member(ctx.stage, "head")
    file = str(head.directory / f"a{OVERRIDE}b.omx")
    job = start_echo(ctx, head.words("run", "--name=kept", "--save-to", file))[0]
    job.terminate()
    job.wait(ctx.stage.timeout_s)
    await_value(lambda: head.json("jobs", "kept").get("save_file"), lambda path: path == file, "the record")
    ctx.expect("a???b.omx" in head.omxsup("jobs", "kept"), "the text has the control")


def case_an_error_repeats_no_control_of_an_argument(ctx):
    head = Member(ctx.stage, "head")
    for words in ("run", "no\x1b[msuch"), ("run", "--stats=/no\x1b[msuch/file", "true"):
        ctx.expect("no?[msuch" in (err := head.call(*words)[2]), f"{words} has given {err!r}")


def case_no_view_shows_a_control_of_direction(ctx):
    head, far = two_members(ctx)
    program = head.directory / f"ca{OVERRIDE}t"
    shutil.copy(shutil.which("cat"), program)
    job = ctx.stage.start(head.words("run", "--summary", "--", program), stdin=subprocess.PIPE, stderr=subprocess.PIPE)
    await_value(lambda: head.omxsup("ps"), lambda table: "ca???t" in table, "the program")
    said = head.omxsup("migrate", job.pid, "far") + head.omxsup("checkpoint", job.pid)
    for words in (("ps",), ("ps", "--long"), ("ps", "--guests", "--all"), ("top", "--once"), ("why", job.pid),
                  ("events",), ("jobs",), ("jobs", job.pid)):
        said += head.omxsup(*words) + head.omxsup(*words, "--json")
    said += far.omxsup("ps", "--guests") + far.node.log()
    processes.kill_all([far.node.process.pid, *processes.descendants(far.node.process.pid)])
    ctx.stage.forget(far.node)
    said += read_line(job.stderr.fileno(), ctx.stage.timeout_s).decode()
    said += job.communicate(timeout=ctx.stage.timeout_s)[1].decode() + head.omxsup("jobs", "--all")
    ctx.expect(OVERRIDE not in said, "\n".join(ascii(line) for line in said.splitlines() if OVERRIDE in line))
    policy = head.keys / "policy.toml"
    policy.write_text(f'[[program]]\nmatch = ["ca{OVERRIDE}t"]\nleave = false\n')
    ctx.stage.user.give(policy)
    shown = head.omxsup("policy", "show", "--json")
    ctx.expect(OVERRIDE not in shown and OVERRIDE in str(json.loads(shown)["user"]["program"][0][0]["value"][0]), shown)
    ctx.expect("stays at home" in head.omxsup("policy", "explain", program), "its rule does not apply")

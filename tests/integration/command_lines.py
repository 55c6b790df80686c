"""Command lines as people type them: other spellings work, and a slip gets one line that names the remedy."""
import os
import pty
import re
import shlex

from context import read_line
from harness import isolation
from interface import FLAGS, Script


def case_help_and_version_have_several_spellings(ctx):
    script = Script(ctx)
    for line, same_as in (("help", "--help"), ("help help", "--help"), ("help run", "run --help"),
                          ("-h node", "node --help"), ("-V", "--version"), ("version", "--version")):
        ctx.expect(script.call(*line.split()) == script.call(*same_as.split()), f"{line} differs from {same_as}")


def case_help_and_refusals_lead_to_the_next_step(ctx):
    script = Script(ctx)
    text = script.call("--help")[0]
    examples = re.findall(r"^    omxsup (\w+)", text[:text.index("Usage:")], re.MULTILINE)
    groups = re.findall(r"^(.*):\n  [a-z]", text, re.MULTILINE)
    ctx.expect(len(examples) == 3 and len(groups) > 3, f"the help has the examples {examples} and the groups {groups}")
    for command in FLAGS:
        text = script.call(command, "--help")[0]
        ctx.expect(not re.search("Excludes:|REQUIRED|INT in", text), f"the help of {command} is {text}")
    script.call("run", "--help", out=r"^Usage: omxsup run .* COMMAND \[ARG")
    script.fails("nodes", naming="omxsup cluster init")
    if isolation.is_private():
        script.fails("run", "--on", "localhost", "true", naming="ssh://localhost")


def case_slips_in_a_command_line_are_named(ctx):
    script = Script(ctx)
    for line, naming in {
        "": "a command is missing",
        "rnu true": "did you mean 'run'?",
        "migarte 1 home": "did you mean 'migrate'?",
        "help atach": "did you mean 'attach'?",
        "make -j4": "omxsup run make",
        "--on there run true": "must come before --on",
        "run --stat true": "did you mean --stats?",
        "node --lisen 127.0.0.1:0": "did you mean --listen?",
        "ps --jsno": "did you mean --json? (see omxsup ps --help)",
        "run --on 'a b' true": "commas",
        "run --on --stats true": "--on needs an address",
        "attach 1 --on a,b": "one node",
        "migrate 1": "a PLACE is missing",
        "migrate 1 home --to=there": "excludes",
        "run --limit queue-bytes=-1 true": "queue-bytes=1G",
        "run --limit files true": "files=N",
        "node --cache-bytes -1": "'-1' is not a size",
        "node --lazy-bytes 99999999T": "is not a size",
        "node --lazy-above 1X": "is not a size",
        "node --max-jobs 0": "--max-jobs",
        "node --name home": "another name",
        "node --name balance": "another name",
        "node --name --discover": "a name is missing",
    }.items():
        script.fails(*shlex.split(line), naming=naming)


def case_a_wrong_word_as_the_command_gets_a_hint(ctx):
    script = Script(ctx)
    for place in "--home", "--local-node":
        for line, hint in (("--stats out.json true", "--stats=out.json"), ("--trace calls true", "--trace=calls"),
                           ("COLOUR=red true", "env COLOUR=red"), ("'ls -l'", "sh -c")):
            script.call("run", place, *shlex.split(line), status=127, err=f"^omxsup: .*not found; .*{hint}")
        script.call("run", place, "--stats", "/etc/passwd", "true", status=126, err="--stats=/etc/passwd")
        script.call("run", place, "missing", "argument", status=127, err="not found$")


def case_nodes_can_be_named_in_several_ways(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    for words, variable in ((["--on", f"{alpha}, {beta}"], ""), (["--to", alpha, "--on", beta], ""),
                            ([], f" {alpha} , {beta},")):
        names = sorted(stats["node"] for stats in script.stats(*words, "true", env={"OMXSUP_ON": variable}))
        ctx.expect(names == ["alpha", "beta"], f"{words} with OMXSUP_ON={variable!r} uses {names}")
    script.call("run", "--to", alpha, "--limit", "queue-bytes=1G, files=2k", "true")
    shell = ctx.start(["sh", "-c", "echo ready; read line; exit 7"])
    script.says(shell, "ready")
    attach = script.start("attach", shell.pid, "--on", alpha)
    script.says(attach, f"{shell.pid} is away")
    script.call("migrate", shell.pid, "--to", beta)
    script.is_at(shell.pid, "beta")
    script.ends(shell, 7, given=b"\n")
    script.ends(attach, 0)


def case_run_without_a_node_says_so_on_a_terminal(ctx):
    script = Script(ctx)
    script.call("run", "true", err=r"\A\Z")
    for options, first_line in ((), b"omxsup: the command runs at home: "), (("--home",), b"own"):
        master, terminal = pty.openpty()
        status = script.start("run", *options, "sh", "-c", "echo own >&2", stderr=terminal).wait(ctx.stage.timeout_s)
        said = read_line(master, ctx.stage.timeout_s)
        ctx.expect(status == 0 and said.startswith(first_line), f"{options}: status {status}, {said!r}")
        os.close(master)
        os.close(terminal)

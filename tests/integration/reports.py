"""What omxsup reports is valid, safe for a terminal, there in time, and keeps no caller waiting."""
import json
import os
import pathlib
import select
import shutil
import socket

from interface import Script
from several_nodes import reports

# Leaves a process behind that has no standard streams, and that calls chdir and exits when the FIFO `go` is opened.
LEAVES_A_DAEMON = "mkfifo go; (read line <go; cd /) </dev/null >/dev/null 2>&1 & echo started"


def in_work(ctx, name):
    return os.path.join(ctx.stage.work, name)


def end_daemon(ctx):
    with open(in_work(ctx, "go"), "w") as fifo:  # This waits for the daemon, and so shows that it is alive.
        fifo.write("\n")
    ctx.complaints += ctx.stage.leftover_processes()
    os.remove(in_work(ctx, "go"))


def reaches_its_end(ctx, fd):
    while select.select([fd], [], [], ctx.stage.timeout_s)[0]:
        if not os.read(fd, 4096):
            return True
    return False


def two_nodes(script):
    return "--on=" + ",".join(script.node(name).address for name in ("alpha", "beta"))


def case_daemon_does_not_keep_the_callers_stderr_open(ctx):
    script = Script(ctx)
    for where in "--local-node", two_nodes(script):
        for ours, theirs in os.pipe(), [end.detach() for end in socket.socketpair()]:
            job = script.start("run", where, "sh", "-c", LEAVES_A_DAEMON, stdout=theirs, stderr=theirs)
            os.close(theirs)
            ctx.expect(reaches_its_end(ctx, ours), f"{where}: the caller's stderr stays open")
            os.close(ours)
            job.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect(job.returncode == 0, f"{where}: status {job.returncode}")
            end_daemon(ctx)


def case_stats_are_there_when_the_command_returns(ctx):
    script = Script(ctx)
    for where, count in ("--local-node", 1), (two_nodes(script), 2):
        script.call("run", where, "--stats=stats.json", "sh", "-c", LEAVES_A_DAEMON)
        interim = reports(in_work(ctx, "stats.json"))
        ctx.expect([each["complete"] for each in interim] == [False] * count, f"{where}: at first {interim}")
        end_daemon(ctx)
        final = reports(in_work(ctx, "stats.json"))
        ctx.expect([each["complete"] for each in final] == [True] * count, f"{where}: at last {final}")
        before, after = (sum(len(each["processes"]) for each in some) for some in (interim, final))
        ctx.expect(after > before > 0, f"{where}: {before} processes at first, {after} with the daemon")
        ctx.expect(os.listdir(ctx.stage.work) == ["stats.json"], f"{where}: left {os.listdir(ctx.stage.work)}")


def case_odd_program_names_are_reported_safely(ctx):
    script = Script(ctx)
    for name, shown, in_stats in ((b"caf\xe9", "caf?", "caf?"),
                                  (b"\x1b[2J\xc3\xa9\n\xed\xa0\x80", "?[2Jé????", "\x1b[2Jé\n???")):
        program = os.fsdecode(os.path.join(os.fsencode(ctx.stage.work), name))
        shutil.copy("/bin/sh", program)
        job = script.start("run", "--local-node", "--stats=stats.json", program, "-c", "echo ready; read line")
        script.says(job, "ready")
        for words in ["ps", "--json"], ["why", job.pid, "--json"], ["ps"], ["why", job.pid]:
            out = script.call(*words)[0]
            ctx.expect(f"/{shown}" in out, f"{words}: {out!r}")
            ctx.expect("--json" not in words or json.loads(out), f"{words}: {out!r}")
        script.ends(job, 0, given=b"\n")
        named = json.loads(script.report("stats.json"))["processes"][0]["program"]
        ctx.expect(named.endswith("/" + in_stats), f"--stats names it {named!r}")


def case_write_errors_are_reported(ctx):
    script = Script(ctx)
    no_space = r"\Aomxsup: [^\n]*{}[^\n]*: No space left on device\n\Z".format
    for where in "--local-node", "--home":
        script.call("run", where, "--stats=/dev/full", "sh", "-c", "exit 3", status=3, err=no_space("--stats"))
    script.call("run", "--local-node", "--trace=/dev/full", "sh", "-c", "exit 3", status=3, err=no_space("trace"))
    job = script.job("--local-node")
    to_full = ["sh", "-c", 'exec "$@" >/dev/full', "sh"]
    for words in ["ps"], ["ps", "--json"], ["why", job.pid], ["syscalls"]:
        script.call(*words, before=to_full, status=125, err=r"\Aomxsup: can't write to standard output")
    script.ends(job, 7, given=b"\n")


def case_a_report_replaces_only_an_earlier_report(ctx):
    script = Script(ctx)

    def write(name, text, mode=0o644):
        path = pathlib.Path(in_work(ctx, name))
        path.write_text(text)
        path.chmod(mode)
        ctx.stage.user.give(path)
        return path

    others = {"simulate": "#!/bin/sh\necho result\n", "input.json": '{"steps": 3}\n', "table": "1 2 3\n",
              "logo.svg": '<svg xmlns="http://www.w3.org/2000/svg"><circle r="4"/></svg>\n'}
    for name, text in others.items():
        path = write(name, text, 0o755 if name == "simulate" else 0o644)
        for words in ["--timeline", name], ["--stats=" + name], ["--local-node", "--trace=" + name]:
            script.fails("run", *words, "true", naming="would overwrite " + name)
        ctx.expect(path.read_text() == text, f"{name} has changed")

    files = {option: write(option, "") for option in ("stats", "trace", "timeline")}
    for word in "first-run", "second-run":
        script.call("run", "--local-node", *(f"--{option}={option}" for option in files), "echo", word, err=r"\A\Z")
        ctx.complaints += ctx.stage.leftover_processes()
    texts = {option: path.read_text() for option, path in files.items()}
    ctx.expect(texts["stats"].count("round_trips") == texts["timeline"].count("<svg") == 1 and
               "second-run" in texts["trace"] and "first-run" not in texts["trace"], texts)
    script.fails("run", "--stats=stats", "--timeline=simulate", "true", naming="simulate")
    ctx.expect(files["stats"].read_text() == texts["stats"], "a refused command has emptied a report")

    for name, redirection in ("/dev/stdout", ">>log"), ("/dev/fd/7", "7>>log"):
        log = write("log", "earlier\n")
        script.call("run", "--home", "--stats=" + name, "true", before=["sh", "-c", f'exec "$@" {redirection}', "sh"])
        ctx.expect(log.read_text().startswith("earlier\n{"), f"{name} leaves {log.read_text()[:40]!r}")

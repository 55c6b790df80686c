"""What a job learns about itself, and what --summary and --timeline tell its user."""
import json
import os
import re
import shlex
from xml.etree import ElementTree

from interface import Script
from policy_rules import SOURCE
from refused_moves import cluster_of_two

BURN = "perl -e '$x++ until $x % 9999 == 0 && (times)[0] >= 0.3'"


def case_a_job_sees_what_its_processes_use_wherever_they_are(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    gamma = script.node("gamma").address
    program = ctx.stage.reachable(SOURCE / "tests/programs/watches_children.py")
    for parents, childs in ctx.sample([("home", "beta"), (gamma, "beta"), ("beta", "beta"), ("beta", "home")]):
        job = script.start("run", "--io-bound", "/usr/bin/python3", program)
        script.call("migrate", int(script.says(job, r"\d+")), childs)
        if parents != "home":
            script.call("migrate", job.pid, parents)
        seen = json.loads(script.ends(job, 0, given=b"\n")[0])
        wrong = [(name, value) for name, value in seen["cpu_s"].items() if not 0.45 < value < 0.9]
        wrong += [(name, value) for name, value in seen["mib"].items() if not 100 <= value < 160]
        ctx.expect(not wrong, f"a parent at {parents} sees {wrong} of a child at {childs}")


def case_the_summary_and_the_timeline_tell_where_a_job_ran(ctx):
    script = Script(ctx)
    cluster_of_two(ctx, script)
    name = "a<b>&\"c'\x01"
    work = f"ln -s $(command -v perl) \"$0\"; {BURN}; echo ready; read line; \"./$0\" {BURN[5:]}; exit 7"
    job = script.start("run", "--summary", "--timeline=picture.svg", "--io-bound", "sh", "-c", work, name)
    script.says(job, "ready")
    script.call("migrate", job.pid, "beta")
    _, err = script.ends(job, 7, out=r"\A\Z", given=b"\n")
    lines = re.fullmatch(r"omxsup: ([\d.]+) s of CPU time .*\nomxsup: 2 machines: (.*)\nomxsup: main reason .*\n"
                         r"(omxsup: bottleneck: .*\n)?", err)
    shares = dict(re.findall(r"(\w+) (\d+) %", lines[2])) if lines else {}
    ctx.expect(lines and 0.6 <= float(lines[1]) < 1.2 and all(30 < int(shares[at]) for at in ("home", "beta")), err)
    texts = "\n".join(ElementTree.parse(os.path.join(ctx.stage.work, "picture.svg")).getroot().itertext())
    ctx.expect(all(word in texts for word in ("home", "beta", "perl", name[:-1])), f"the picture says {texts}")


def case_a_summary_comes_when_a_thread_exits_but_not_when_it_executes(ctx):
    in_thread = "import os, sys, threading; threading.Thread(target=lambda: {}).start(); threading.Event().wait()"
    for act in "os.execlp('sh', 'sh', '-c', sys.argv[1])", "os._exit(os.system(sys.argv[1]))":
        for place in [], ["--local-node"]:
            command = shlex.join([str(ctx.stage.omxsup), "run", "--summary", *place, "/usr/bin/python3", "-c",
                                  in_thread.format(act), "echo work >&2"])
            err = ctx.start(["sh", "-c", f"{command}; echo after >&2"]).communicate(timeout=ctx.stage.timeout_s)[1]
            ctx.expect(re.fullmatch(rb"work\n(omxsup: .*\n)+after\n", err), err)


def case_a_summary_needs_no_cluster_and_a_timeline_needs_a_file(ctx):
    script = Script(ctx)
    script.call("run", "--summary", "sh", "-c", BURN, err=r"1 machine: home 100 %\n.*names a node")
    script.fails("run", "--timeline=/nonexistent/picture.svg", "true", naming="/nonexistent/picture.svg")
    script.fails("run", "--timeline=", "true", naming="--timeline")

"""One job on several nodes."""
import json
import os
import re
import signal

from context import guest_of, read_line, wait_until
from harness import mover, processes

BUSY = "awk 'BEGIN { for (i = 0; i < 3e6; i++) s += i }'"


def small_nodes(ctx, count):
    """With one CPU each, so that a second program finds it crowded. All are this machine: what that says of its load would count
    each program on each of them."""
    return [ctx.stage.node(("--without=load",), under=("taskset", "--cpu-list", "0", *["env"] * i)) for i in range(count)]


def on(nodes):
    return "--on=" + ",".join(node.address for node in nodes)


def reports(path):
    """One JSON object for each node."""
    with open(path) as file:
        text, at, all_of_them = file.read().rstrip(), 0, []
    while at < len(text):
        report, at = json.JSONDecoder().raw_decode(text, at)
        all_of_them.append(report)
        at += 1
    return all_of_them


def case_programs_begin_where_there_is_room(ctx):
    """Each computes until all have begun. One that had ended would rightly leave its room to the next."""
    job = "for i in 1 2 3 4 5 6; do $0 compute & done; wait"
    process = ctx.start([ctx.stage.omxsup, "run", "--stats=stats", on(small_nodes(ctx, 3)), "--", "sh", "-c", job,
                         ctx.guest("outsider")])
    lines = [read_line(process.stdout.fileno(), ctx.stage.timeout_s) for _ in range(6)]
    for line in lines:
        os.kill(int(line.removeprefix(b"ready ")), signal.SIGUSR2)
    got = ctx.end(process)
    ctx.expect(got == (0, b"USR2\n" * 6, b""), f"{got}")
    told = reports(os.path.join(ctx.stage.work, "stats"))
    each = [sum("outsider" in p["program"] for p in report["processes"]) for report in told]
    ctx.expect(len(each) == 3 and sum(each) == 6 and all(1 <= n <= 3 for n in each), f"so many on each node: {each}")


def case_a_parent_is_told_what_its_child_used_on_another_node(ctx):
    code = ("import resource, subprocess, sys\n"
            "subprocess.run(sys.argv[1], shell=True)\n"
            "print(0.05 < resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime < 3)")
    python = ["/usr/bin/python3", "-c", code, BUSY]
    got = ctx.run([ctx.stage.omxsup, "run", "--spread", on(small_nodes(ctx, 2)), "--", *python])
    ctx.expect(got == (0, b"True\n", b""), f"{got}")


def case_a_job_does_without_a_node_that_is_not_there(ctx):
    nodes = [ctx.stage.node().address, "unix:/none"]
    for addresses in nodes, reversed(nodes):
        status, out, err = ctx.run([ctx.stage.omxsup, "run", "--on=" + ",".join(addresses), "--", "echo", "done"])
        ctx.expect((status, out) == (0, b"done\n") and b"/none" in err and err.count(b"\n") == 1, f"{status} {out!r} {err!r}")
    ctx.expect(b"/none" in ctx.run([ctx.stage.omxsup, "run", "--on=unix:/none,unix:/none", "--", "true"])[2], "no reason")


def case_a_node_that_fails_takes_only_its_own_processes(ctx):
    """The shell is on one node, what it starts on the other one, as soon as that one has taken the job."""
    nodes = small_nodes(ctx, 2)
    job = "while read go; do $0 compute & wait $!; echo $?; done"
    run = [ctx.stage.omxsup, "run", "--spread", "--lost=exit", on(nodes)]
    process = ctx.start([*run, "--", "sh", "-c", job, ctx.guest("outsider")])
    for _ in range(100):
        process.stdin.write(b"go\n")
        process.stdin.flush()
        line = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
        pid = int(line.partition(b" ")[2])
        elsewhere = [node for node in nodes if guest_of(pid) in processes.descendants(node.pid)
                     and guest_of(process.pid) not in processes.descendants(node.pid)]
        if elsewhere:
            break
        processes.kill_all([pid])
        read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    else:
        return [f"nothing begins on the other node: {ctx.end(process, b'')}"]
    processes.kill_all([elsewhere[0].pid, *processes.descendants(elsewhere[0].pid)])
    said = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(said == b"125\n", f"it ended with {said!r}")
    ctx.stage.lose(elsewhere[0])
    process.stdin.write(b"go\n")
    process.stdin.flush()
    pid = int(read_line(process.stdout.fileno(), ctx.stage.timeout_s).partition(b" ")[2])
    processes.kill_all([pid])
    status, out, err = ctx.end(process, b"")
    ctx.expect((status, out) == (0, b"137\n") and err.count(b"omxsup:") == 1, f"the shell: {status} {out!r} {err!r}")


def case_a_process_moves_to_another_node_of_its_job_by_name(ctx):
    nodes = [ctx.stage.node(under=("env", f"NUMBER={i}"), name=f"number{i}") for i in range(2)]
    process = ctx.start([ctx.stage.omxsup, "run", "--spread", on(nodes), "--", ctx.guest("outsider")])
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)

    def place():
        return {p["pid"]: p["place"] for p in json.loads(ctx.run_beside([ctx.stage.omxsup, "ps", "--json"])[1])}[process.pid]

    def has_joined(node):
        supervisor = re.search(r"job (\d+) of", node.log())
        return supervisor and mover.move(int(supervisor[1]), process.pid, mover.WHOSE, ctx.stage.timeout_s) is not None

    wait_until(ctx, lambda: all(map(has_joined, nodes)), "a node does not join the job")
    other = {"number0": "number1", "number1": "number0"}[place()]
    status, out, err = ctx.run_beside([ctx.stage.omxsup, "migrate", str(process.pid), other])
    ctx.expect(status == 0 and place() == other, f"to {other}: {status} {out!r} {err!r}, it is at {place()}")
    status, out, err = ctx.end(process, b"x")
    ctx.expect((status, out, err) == (5, b"read 1\n", b""), f"{status} {out!r} {err!r}")

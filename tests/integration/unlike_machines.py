"""Nodes whose CPUs differ from home's in features or in number. --test-cpu changes what a node says of its CPU."""
import json
import os
import subprocess

from context import guest_of, read_line, wait_until
from harness.member import Member
from harness import isolation
from harness.cluster import Cluster, await_value
from hosts import as_user

RICHER = "--test-cpu=+avx512er,-cpuid_fault"
RSEQ_LIBRARY = b'void abort_handler(void) { __asm__(".byte 0x0f, 0xb9, 0x3d; .long 0x53053053"); }'


def ask(ctx, process, letter):
    process.stdin.write(letter.encode())
    process.stdin.flush()
    return read_line(process.stdout.fileno(), ctx.stage.timeout_s).decode().strip()


def expect_answer(ctx, process, letter, wanted):
    answer = ask(ctx, process, letter)
    ctx.expect(answer == wanted, f"'{letter}' was answered by '{answer}', not '{wanted}'")


def migrate(ctx, process, place, *options):
    status, _, err = ctx.run_beside([ctx.stage.omxsup, "migrate", *options, str(process.pid), place])
    return status, err.decode()


def case_a_richer_node_serves_with_consent(ctx):
    node = ctx.stage.node((RICHER,))
    process = ctx.start([ctx.stage.omxsup, "run", "--allow-richer-cpus", "--on=" + node.address, ctx.guest("outsider")])
    read_line(process.stdout.fileno())
    wait_until(ctx, lambda: f"process {process.pid} of" in node.log(), "it has not started at home and left later")
    ctx.expect(ctx.end(process, b"x") == (5, b"read 1\n", b""), "it has not ended well")
    process = ctx.outsider("native")
    status, err = migrate(ctx, process, node.address)
    ctx.expect(status == 125 and "--allow-richer-cpus" in err, f"without consent: {status} {err}")
    ctx.expect(migrate(ctx, process, node.address, "--allow-richer-cpus")[0] == 0, "with consent it has not moved")
    ctx.end(process, b"x")


def case_a_policy_allows_richer_nodes_and_libraries_are_loaded_at_home(ctx):
    node, member = ctx.stage.node((RICHER,)), Member(ctx.stage, "user")
    member.keys.mkdir()
    (member.keys / "policy.toml").write_text("allow-richer-cpus = true\n")
    script = "print(flush=True); input(); import _sqlite3; input()"
    process = ctx.start(member.words("run", "--on=" + node.address, "python3", "-c", script))
    read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    wait_until(ctx, lambda: "arrives" in node.log(), "it has not left")
    process.stdin.write(b"\n")
    process.stdin.flush()
    wait_until(ctx, lambda: "arrives" in node.log().partition("a library chooses its code")[2],
               "it has not loaded the library at home and left again")
    ctx.expect(ctx.end(process, b"\n") == (0, b"", b""), "it has not ended well")


def case_a_richer_node_answers_cpuid(ctx):
    """Where the CPU cannot fault CPUID, another privileged instruction stands in for it."""
    with open("/proc/cpuinfo") as file:
        flags = file.read().split()
    node = ctx.stage.node((RICHER + ",+cpuid_fault",))
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, ctx.guest("asks_about_its_cpu")])
    for _ in range(2):
        expect_answer(ctx, process, "c" if "cpuid_fault" in flags else "C",
                      f"avx2 {int('avx2' in flags)}, blocked 1, handled 1")
    ctx.expect(guest_of(process.pid) != process.pid, "it has come home")
    ctx.expect(ctx.end(process, b"")[0] == 0, "it has not ended well")


def case_a_process_does_not_move_to_a_cpu_that_would_compute_wrongly(ctx):
    node = ctx.stage.node(("--test-cpu=-abm",))
    process = ctx.outsider("native")
    status, err = migrate(ctx, process, node.address)
    ctx.expect(status == 125 and "may rely on (abm)" in err, f"{status} {err}")
    ctx.end(process, b"x")
    # A program that starts there has never seen that feature.
    process = ctx.start([ctx.stage.omxsup, "run", "--on=" + node.address, ctx.guest("asks_about_its_cpu")])
    ask(ctx, process, "h")
    ctx.expect(migrate(ctx, process, node.address) == (0, ""), "it may not return to where it started")
    ctx.end(process, b"")


# It steps over an instruction that no CPU knows, each time it reads a byte.
MEETS_UNKNOWN = b"""#define _GNU_SOURCE
#include <signal.h>
#include <ucontext.h>
#include <unistd.h>
static void step(int n, siginfo_t *i, void *c) { ((ucontext_t *)c)->uc_mcontext.gregs[REG_RIP]++; }
int main(void) {
    struct sigaction action = {.sa_sigaction = step, .sa_flags = SA_SIGINFO};
    sigaction(SIGILL, &action, 0);
    for (char c; read(0, &c, 1) == 1; write(1, "met\\n", 4)) __asm__(".byte 6");
}"""


def compiled(ctx, name, source, *options):
    path = os.path.join(ctx.stage.work, name)
    subprocess.run(["gcc", "-w", *options, "-x", "c", "-o", path, "-"], input=source, check=True)
    return path


def case_the_balancer_knows_which_cpus_suit_a_process(ctx):
    if not isolation.is_private():
        ctx.skip("hosts need root")
    program, cpus = compiled(ctx, "meets_unknown", MEETS_UNKNOWN), len(os.sched_getaffinity(0))
    with Cluster(ctx.stage) as cluster:
        ctx.expect(cluster.omxsup("nodes", "--cpus") == f"{cpus}\n", "without a daemon it is not this machine's CPUs")
        cluster.daemon("--name=here")
        for name, cpu in ("poor", "--test-cpu=-sse4_2"), ("rich", RICHER):
            cluster.host(name).daemon(cpu)
        await_value(lambda: sorted(node["name"] for node in cluster.json("nodes")),
                    ["here", "poor", "rich"].__eq__, "all nodes")
        counts = [int(cluster.omxsup("nodes", "--cpus", *more)) for more in ([], ["--allow-richer-cpus"])]
        ctx.expect(counts == [2 * cpus, 3 * cpus], f"nodes --cpus says {counts}")
        jobs = [cluster.start(ctx.stage.omxsup, "run", *more, program) for more in ([], ["--allow-richer-cpus"])]
        for job in jobs:
            ask(ctx, job, "x")
        cluster.omxsup("migrate", jobs[0].pid, "poor")
        cluster.omxsup("migrate", jobs[0].pid, "balance")
        expect_answer(ctx, jobs[0], "x", "met")

        def reasons(job):
            return {row["node"]: row["why"] for row in cluster.json("why", job.pid)["passed_over"]}
        barred = await_value(lambda: reasons(jobs[0]),
                             lambda why: "has used an instruction" in why.get("poor", ""), "a bar")
        free = await_value(lambda: reasons(jobs[1]), bool, "reasons")
        ctx.expect("--allow-richer-cpus" in barred["rich"] and "CPU" not in json.dumps(free), f"{barred} {free}")
        again = cluster.start(ctx.stage.omxsup, "migrate", jobs[0].pid, "poor")
        said = again.communicate()
        ctx.expect(b"has used an instruction" in said[1], f"migrate takes it there again: {said}")
        for job in jobs:
            job.communicate(b"")


def case_guests_use_cpus_whose_numbers_home_lacks(ctx):
    if os.getuid() != 0 or not {0, 1} <= os.sched_getaffinity(0):
        ctx.skip("a home with fewer CPUs needs root and two CPUs")
    online = os.path.join(ctx.stage.directory, "online")
    with open(online, "w") as file:
        file.write("0\n")
    small_home = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /sys/devices/system/cpu/online && exec "$@"',
                  online, "taskset", "-c", "0", *as_user(ctx.user)]
    node, library = ctx.stage.node(), compiled(ctx, "rseq.so", RSEQ_LIBRARY, "-shared", "-fPIC")
    process = ctx.start([*small_home, ctx.stage.omxsup, "run", "--on=" + node.address, ctx.guest("asks_about_its_cpu"),
                         library], preexec_fn=None)
    for _ in range(2):
        expect_answer(ctx, process, "n", "sees 0, ran on several")
        expect_answer(ctx, process, "h", "registered 1")
        ctx.expect(migrate(ctx, process, node.address) == (0, ""), "it has not left again")
    expect_answer(ctx, process, "l", "loaded 1")
    ctx.expect("restartable sequences" in node.log(), f"it has not come home for the library:\n{node.log()}")
    ctx.expect(migrate(ctx, process, node.address) == (0, ""), "it has not left with the library")
    ctx.expect(os.sched_getaffinity(guest_of(process.pid)) == {0}, "it is not confined to home's CPU numbers")
    ctx.end(process, b"")

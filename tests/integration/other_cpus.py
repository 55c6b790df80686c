"""Cases of nodes whose CPU can do more or less than home's. They only say so: --test-cpu changes the description."""
import json
import os

# Features that no CPU of these tests has, or that each has.
MORE, LESS = "+avx512pf,+avx512er", "-avx2,-sse4_2"


def case_node_with_more_cpu_features_refuses(ctx):
    """A guest would take what it finds there, and could not come home. The line names features and remedy."""
    node = ctx.stage.node((f"--test-cpu=-cpuid_fault,{MORE}",))
    err = ctx.expect_failure([ctx.stage.omxsup, "run", "--on=" + node.address, "--", "true"], 125)
    ctx.expect(b"(avx512pf, avx512er)" in err and b"Run from the newer machine" in err, f"it doesn't say which: {err!r}")
    status, out, _ = ctx.run([ctx.stage.omxsup, "doctor", node.address])
    ctx.expect(status == 1 and b"avx512pf, avx512er" in out, f"doctor says {status} {out!r}")


def case_node_with_fewer_cpu_features_serves(ctx):
    """What its CPU doesn't know is tried again at home, which knows better, or dies of it there."""
    node = ctx.stage.node((f"--test-cpu={LESS}",))
    for arguments, came_home in ([], 1), (["dies"], 1), (["trap"], 0):
        command = [ctx.guest("runs_what_no_cpu_knows"), *arguments]
        native = ctx.run(command)
        far = ctx.run([ctx.stage.omxsup, "run", "--stats=stats", "--on=" + node.address, "--", *command])
        ctx.expect(far == native, f"{arguments}: {far}, natively {native}")
        with open(os.path.join(ctx.stage.work, "stats")) as f:
            stats = json.load(f)
        ctx.expect(stats.get("came_home", {}).get("SIGILL", 0) == came_home, f"{arguments}: {stats}")
        told = [p["reason"] for p in stats["processes"] if "avx2" in p["reason"] and "sse4_2" in p["reason"]]
        ctx.expect(len(told) == came_home, f"{arguments}: {stats['processes']}")


def case_only_features_that_libraries_select_bar_a_node(ctx):
    harmless = ctx.stage.node(("--test-cpu=+sse4a,+mmxext,+3dnow,+clzero,+prefetchwt1,-cpuid_fault",))
    for word, stays in ("-O2", False), ("-march=native", True):
        got = ctx.run([ctx.stage.omxsup, "run", "--stats=stats", "--on=" + harmless.address, "--", "true", word])
        with open(os.path.join(ctx.stage.work, "stats")) as f:
            reason = json.load(f)["processes"][0]["reason"]
        ctx.expect(got == (0, b"", b"") and ("builds for the CPU" in reason) == stays, f"with {word}: {got} {reason}")

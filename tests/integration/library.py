"""libomxsup, called through ctypes from inside and outside of jobs."""
import os

from interface import Script
from policy_rules import Evaluator, rule
from ushering import tight_home


def caller(script, *options, **variables):
    library = script.ctx.stage.reachable(os.path.join(script.ctx.options.build, "supervisor/library/libomxsup.so.0"))
    return Evaluator(script, *options, env={"LIBRARY": library, **variables})


def case_the_library_steers_from_inside_a_guest(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    job, outside = caller(script, "--on", alpha), caller(script, "--home")
    outside.gives("where()", "ENOTCONN")
    job.gives("where()", "alpha")
    for place, name in (beta, "beta"), ("home", "home"), (alpha, "alpha"):
        job.gives(f"call('migrate', 0, b'{place}') or where()", name)
    for verb in "lock", "unlock":
        job.gives(f"call('{verb}', 0)", 0)
        ctx.expect(script.row_of(job.pid)["locked"] == (verb == "lock"), f"{verb} has no effect")
    job.gives(f"call('migrate', {outside.pid}, b'{beta}') or where({outside.pid})", "beta")
    outside.gives("where()", "beta")
    for expression, error in (("where(0, 5)", "ERANGE"), ("where(999999999)", "ESRCH"), ("where(-1)", "EINVAL"),
                              ("call('hint', 0, 3)", "EINVAL"), ("call('migrate', 0, b'x' * 999)", "EINVAL"),
                              ("call('nodes', None, None)", "ENETDOWN"),
                              ("call('migrate', 0, b'unix:/nonexistent')", "EIO")):
        job.gives(expression, error)
    if ctx.user.uid != os.getuid():
        job.gives(f"call('lock', {os.getpid()})", "EPERM")
    for each in job, outside:
        script.ends(each.process, 0, err=r"\A\Z", given=b"")


def case_the_library_is_no_way_out_of_a_confinement(ctx):
    script = Script(ctx)
    rule(ctx, "match = 'python3'", "deny-calls = 'network'")
    job, other = caller(script, "--local-node"), script.job("--local-node")
    job.gives("call('migrate', 0, b'home') or where()", "home")
    job.gives(f"call('migrate', {other.pid}, b'home')", "EPERM")
    script.ends(job.process, 0, given=b"")
    script.ends(other, 7, given=b"\n")


def case_the_balancer_follows_the_librarys_hints(ctx):
    script = Script(ctx)
    with tight_home(ctx, 200, there=()) as site:
        job = caller(script, OMXSUP_DAEMON="")
        (site.cluster.home_cgroups.paths["memory"] / "cgroup.procs").write_text(str(job.pid))
        job.gives("call('nodes', None, None), where()", (2, "home"))
        job.gives("call('expect_memory', 0, ctypes.c_uint64(400 << 20))", 0)
        site.await_place(job, ["there"])
        job.gives("len(b'x' * (350 << 20))", 350 << 20)
        job.gives("call('expect_memory', 0, ctypes.c_uint64(0)) or call('hint', 0, 2)", 0)
        site.await_place(job, ["home"])
        script.ends(job.process, 0, given=b"")

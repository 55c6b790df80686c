"""A policy's denials hold without a node and for users from a name service, and cost a guest no result."""
import contextlib
import ctypes
import os
import pathlib
import subprocess

from control_guards import write_policy
from delegations import let_age, users_file
from harness import isolation
from interface import Script
from policy_rules import LANDLOCK_VERSION, Evaluator, rule

# Landlock's calls, for a ruleset that only forbids making block devices.
CONFINE_ITSELF = ("(c := ctypes.CDLL(None)).prctl(38, 1, 0, 0, 0) or "
                  "c.syscall(446, c.syscall(444, ctypes.byref(ctypes.c_uint64(1 << 11)), ctypes.c_size_t(8), 0), 0)")


def need_landlock(ctx):
    if LANDLOCK_VERSION < 2:
        ctx.skip("this kernel has no Landlock")


def case_denials_hold_without_a_node(ctx):
    need_landlock(ctx)
    script = Script(ctx)
    ctx.run(["sh", "-c", "mkdir private; echo secret >private/file"])
    for place, reason in ([], "neither --on nor $OMXSUP_ON names a node"), (["--home"], "--home"):
        rule(ctx, "match = 'cat'", "deny-paths = '~/private'", "[[program]]", "match = 'env'", "deny-calls = 'exec'")
        script.call("run", *place, "cat", "private/file", status=1, out=r"\A\Z", err="Permission denied")
        script.call("run", *place, "env", "true", status=126, err="Permission denied")
        stats = script.stats(*place, "sh", "-c", "head private/file; cat private/file; true", out=r"\Asecret\n\Z")
        stays = {(stay["where"], stay["reason"]) for stay in stats[0]["processes"]}
        ctx.expect(stays == {("home", reason)}, stays)
        rule(ctx, "deny-paths = '~/private'", "laeve = false")
        script.fails("run", *place, "cat", "private/file", naming="there is no key laeve")
    rule(ctx, "match = 'cat'", "deny-paths = '~/private'")
    trace_me = "import ctypes, os, sys; ctypes.CDLL(None).ptrace(0, 0, 0, 0); os.execv(sys.argv[1], sys.argv[1:])"
    traced = script.start("run", "cat", "private/file", before=["python3", "-c", trace_me])
    while os.waitid(os.P_PID, traced.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT).si_code == os.CLD_TRAPPED:
        ctypes.CDLL(None).ptrace(7, traced.pid, None, None)  # PTRACE_CONT
    script.ends(traced, 125, out=r"\A\Z", err="can't be enforced: it is traced already")


def case_denials_hold_for_what_a_process_starts_after_it_came_home(ctx):
    need_landlock(ctx)
    script = Script(ctx)
    ctx.run(["sh", "-c", "mkdir private; echo secret >private/file"])
    rule(ctx, "match = 'cat'", "deny-paths = '~/private'")
    job = script.start("run", "--local-node", "sh", "-c", "echo ready; read line; cat private/file")
    script.says(job, "ready")
    script.call("migrate", job.pid, "home")
    script.ends(job, 1, out=r"\A\Z", err="Permission denied", given=b"\n")


def case_a_confined_guest_opens_a_file_again_and_again(ctx):
    need_landlock(ctx)
    script = Script(ctx)
    let_age(users_file(ctx, "data", b"hello\n"), 2)
    reads = "sum(len(open('data').read()) for _ in range(100))"
    job = Evaluator(script, "--home")
    job.gives(CONFINE_ITSELF, 0)
    script.call("migrate", job.pid, script.node("alpha").address)
    job.gives(reads, 600)
    script.ends(job.process, 0, err=r"\A\Z", given=b"")
    for denied in "network", "exec":
        rule(ctx, f"deny-calls = '{denied}'")
        script.call("run", "--local-node", "/usr/bin/python3", "-c", f"print({reads})", out="^600$", err=r"\A\Z")


@contextlib.contextmanager
def name_service(ctx):
    """Takes the test's user out of /etc/passwd. Yields a file whose lines a stand-in for getent answers from."""
    if not isolation.enter_private_mounts():
        ctx.skip("only root can replace /etc/passwd")
    etc, accounts, getent = (pathlib.Path(ctx.stage.directory, name) for name in ("etc", "accounts", "getent"))
    for directory in "upper/omxsup/policy.d", "work":
        (etc / directory).mkdir(parents=True)
    (etc / "upper/passwd").write_text("local:x:4711:4711::/:/bin/sh\n")
    accounts.write_text("")
    getent.write_text(f'#!/bin/sh\nexec /bin/grep -E "^$3:|^[^:]*:x:$3:" {accounts}\n')
    for path in accounts, getent, *etc.rglob("*"):
        path.chmod(0o755)
    layers = f"lowerdir=/etc,upperdir={etc}/upper,workdir={etc}/work"
    if subprocess.run(["mount", "-t", "overlay", "-o", layers, "none", "/etc"]).returncode != 0:
        ctx.skip("no overlay can be mounted here")
    subprocess.run(["mount", "--bind", getent, "/usr/bin/getent"], check=True)
    try:
        yield accounts
    finally:
        subprocess.run(["umount", "--lazy", "/usr/bin/getent", "/etc"], check=True)


def case_rules_for_users_ask_the_name_service_and_refuse_in_doubt(ctx):
    script, uid = Script(ctx), ctx.user.uid
    alice, bob = f"alice:x:{uid}:1::/:/bin/sh\n", "bob:x:4712:1::/:/bin/sh\n"
    with name_service(ctx) as accounts:
        doubt = 'no name for that uid, so deny = "%s" may mean it'
        for number, (known, denied, refusal) in enumerate((
                (alice, "alice@*", "does not admit alice@"), (alice, "b*@*", None), (bob, "bob@*", None),
                ("", "local@*", None), ("", "4712@*", None), ("", "alice@elsewhere", None),
                ("", "alice@*", doubt % "alice@*"), (bob, "b*@*", doubt % "b*@*"))):
            accounts.write_text(known)
            write_policy(ctx, f"[node]\ndeny = '{denied}'".encode())
            words = "run", "--on", script.node(f"node{number}").address, "true"
            script.fails(*words, naming=refusal) if refusal else script.call(*words, err=r"\A\Z")
        own = pathlib.Path("/etc/omxsup/policy.d/alice.toml")
        own.write_text("[[program]]\nleave = false")
        own.chmod(0o644)
        script.call("policy", "check", status=1, err=r"alice\.toml may be meant for you")
        accounts.write_text(alice)
        script.call("policy", "explain", "cat", out=r"stays at home.*\n.*alice\.toml")

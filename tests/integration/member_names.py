"""Policies grant rights by a member's name, so no two keys get the same one."""
import re

from harness.member import Member
from secure_links import SAMPLES, expect_job, expect_refusal

NAMED_TOKENS = SAMPLES.parent / "named-tokens-v1"
SECRET_OF_SAMPLE = bytes(range(32))


def admitted_as(member):
    return next(each["name"] for each in member.json("cluster", "list") if each["home"])


def join(ctx, head, directory, name, token=None):
    member = Member(ctx.stage, directory)
    member.name = name
    return member.start_node("--join", head.node.address, "--token", token or head.omxsup("cluster", "token"))


def case_a_new_member_gets_a_name_that_no_other_key_has(ctx):
    head = Member(ctx.stage, "head")
    head.omxsup("cluster", "init", "--no-start", "--name", "head")
    policy = head.keys / "policy.toml"
    policy.write_text("[node]\nallow = 'office'")
    policy.chmod(0o644)
    head.start_node()
    first, second = join(ctx, head, "first", "office"), join(ctx, head, "second", "OFFICE")
    ctx.expect(re.fullmatch("OFFICE-[0-9a-f]{8}", admitted_as(second)), admitted_as(second))
    ctx.expect(f"admitted as {admitted_as(second)}" in second.node.log(), "it is not told its name")
    expect_job(ctx, first, head.node.address)
    expect_refusal(ctx, second, head.node.address, "does not admit OFFICE-")
    first.stop_node()
    head.omxsup("cluster", "remove", "office")
    expect_job(ctx, join(ctx, head, "successor", "office"), head.node.address)


def case_a_token_fixes_and_reserves_a_name(ctx):
    head = Member(ctx.stage, "head").found()
    for name, why in ("HEAD", "is called HEAD already"), ("my pc", "try my-pc"), ("", "empty"):
        status, out, err = head.call("cluster", "token", "--name", name)
        ctx.expect((status, out) == (125, "") and why in err, f"--name '{name}': {status} {out!r} {err!r}")
    token, spare = (head.omxsup("cluster", "token", "--name", "lab") for _ in range(2))
    ctx.expect(admitted_as(join(ctx, head, "early", "lab")).startswith("lab-"), "a reserved name is given away")
    ctx.expect(admitted_as(join(ctx, head, "invited", "other", token)) == "lab", "the token has not fixed the name")
    for used, why in (token, "the token is used"), (spare, "is called lab already"):
        status, _, err = Member(ctx.stage, "late" + used[-9:-1]).call(
            "node", "--listen=127.0.0.1:0", "--join", head.node.address, "--token", used)
        ctx.expect(status == 125 and why in err, f"{status} {err!r}")
    sample = NAMED_TOKENS.read_text()
    (head.keys / "named-tokens").write_text(sample)
    of_sample = token.strip()[:-64] + SECRET_OF_SAMPLE.hex()
    ctx.expect(admitted_as(join(ctx, head, "old", "other", of_sample)) == "sample", "the first format is not read")

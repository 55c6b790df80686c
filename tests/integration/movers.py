"""Whom the owner of a process lets move it."""
import json
import os
import shutil
import subprocess


def case_others_move_what_its_owner_lets_them(ctx):
    if os.getuid() != 0:
        ctx.skip("only root can be somebody else")
    process = ctx.outsider("remote")
    omxsup = shutil.copy(ctx.stage.omxsup, os.path.join(ctx.stage.directory, "omxsup-of-others"))
    config = ctx.stage.config_directory()
    path = os.path.join(config, "policy.toml")
    os.makedirs(config, exist_ok=True)

    def policy(text, mode=0o644):
        with open(path, "w") as file:
            file.write(text)
        os.chmod(path, mode)
        ctx.stage.user.give(path)

    def somebody(*words):
        asked = subprocess.run([omxsup, *map(str, words)], user="daemon", group="daemon", extra_groups=["games"],
                               stdin=subprocess.DEVNULL, capture_output=True, timeout=ctx.stage.timeout_s)
        return asked.returncode, asked.stdout + asked.stderr

    def refused(why, *words):
        status, said = somebody(*words)
        ctx.expect(status == 125 and why in said, f"{words}: {status} {said!r}")

    def sees():
        return {p["pid"]: p["place"] for p in json.loads(somebody("ps", "--json")[1])}.get(process.pid)

    refused(b"another user's", "migrate", process.pid, "home")
    policy('movers = ["users"]')
    refused(b"another user's", "migrate", process.pid, "home")
    ctx.expect(sees() is None, "who may not move it sees it")
    policy('movers = ["users", "games"]', 0o664)
    refused(b"policy file is wrong", "migrate", process.pid, "home")
    policy('movers = ["users", "games"]')
    for place in "home", "testnode":
        status, said = somebody("migrate", process.pid, place)
        ctx.expect(status == 0 and sees() == place, f"to {place}: {status} {said!r}")
    refused(b"only its owner", "detach", process.pid)
    refused(b"only its owner", "migrate", process.pid, "elsewhere:7000")
    policy('\nmovers = "games"')
    refused(b"policy file is wrong", "migrate", process.pid, "home")
    _, _, said = ctx.run_beside([ctx.stage.omxsup, "ps"])
    ctx.expect(b"policy.toml, line 2" in said, f"its owner isn't told: {said!r}")
    status, out, err = ctx.end(process, b"x")
    ctx.expect((status, err) == (5, b""), f"it noticed: {status} {out!r} {err!r}")

"""Locks, hints, rules and modes as the balancer follows them, and the events that tell of it."""
import json
import subprocess

from balancing import two_hosts
from context import read_line
from harness.cluster import await_value
from interface import Script, typed
from policy_rules import ask, rule
from ushering import tight_home


def computers(hosts, count, *options):
    script = f"for i in $(seq {count}); do {hosts.compute} $i & done; wait"
    job = hosts.cluster.start(hosts.ctx.stage.omxsup, "run", *options, "--", "bash", "-c", script)
    return job, [hosts.pids_from(job)[0] for _ in range(count)]


def case_a_lock_is_inherited_and_follows_its_process(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    shell = script.start("run", "--lock", "--on", alpha, "sh")

    def child_is_locked():
        child = int(ask(ctx, shell, "sleep 100 & echo $!"))
        is_locked = script.row_of(child)["locked"]
        ask(ctx, shell, "kill $!; wait; echo")
        return is_locked

    ctx.expect(child_is_locked(), "--lock is not inherited")
    for place in beta, "home", alpha:
        script.call("migrate", shell.pid, place)
        ctx.expect(child_is_locked(), f"the lock is lost at {place}")
    script.call("unlock", shell.pid, out="is unlocked")
    ctx.expect(not child_is_locked(), "it is still locked")
    script.call("migrate", shell.pid, "home")
    script.call("lock", shell.pid, out="is locked")
    ctx.expect(child_is_locked(), "a process at home takes no lock")
    script.ends(shell, 0, given=b"")
    script.fails("lock", 1, naming="in no job")


def case_the_balancer_obeys_locks_and_modes(ctx):
    with two_hosts(ctx) as hosts:
        cluster = hosts.cluster

        def ctl_there(verb):
            subprocess.run(hosts.there.inside("/omxsup", "ctl", verb), check=True, capture_output=True)

        follower = cluster.start(ctx.stage.omxsup, "events", "--follow", "--json")
        job, pids = computers(hosts, 2, "--lock", "--cpu-bound", "--nodes", "th*")
        hosts.await_reason(pids[0], "it is locked")
        cluster.omxsup("ctl", "lstay")
        cluster.omxsup("unlock", pids[0])
        hosts.await_reason(pids[0], "wants no process moved")
        ctl_there("quiet")
        hosts.await_reason(pids[0], "does not tell its load")
        cluster.omxsup("ctl", "nolstay")
        hosts.stays_still(pids, 2)
        ctl_there("stay")
        ctl_there("noquiet")
        ctx.expect(hosts.await_away(pids, 1)[0] == pids[:1], "the locked one has moved")
        event = json.loads(read_line(follower.stdout.fileno(), ctx.stage.timeout_s))
        Script(ctx).has(event, typed(int, "time_ms pid uid") | typed(str, "program from to why error command")
                        | {"lost": bool})
        ctx.expect((event["pid"], event["from"], event["to"]) == (pids[0], "home", "there"), event)
        hosts.await_reason(pids[0], "on there: the owner of that machine wants no process moved")
        cluster.omxsup("lock", pids[0])
        cluster.omxsup("ctl", "bring")
        ctx.expect(cluster.places(pids) == ["home"] * 2 and cluster.json("why", pids[0])["balanced"],
                   "bring has failed")
        await_value(lambda: cluster.omxsup("events"), lambda said: "moved from there to home" in said, "the event")
        follower.terminate()
        follower.communicate()
        hosts.finish(job, pids, 2)


def case_the_balancer_obeys_options_and_rules(ctx):
    with two_hosts(ctx) as hosts:
        for option, reason in ("--io-bound", "too much I/O"), ("--nodes=far,wide", "does not allow that node"):
            job, pids = computers(hosts, 2, option)
            hosts.await_reason(pids[0], reason)
            hosts.finish(job, pids, 2)
        rule(ctx, "leave = false")
        job, pids = computers(hosts, 4)
        hosts.await_reason(pids[0], "keeps it at home")
        rule(ctx, "bound = 'io'")
        hosts.await_reason(pids[0], "too much I/O")
        ctx.expect(hosts.cluster.omxsup("events") == "", "a process has moved")
        rule(ctx, "bound = 'cpu'", "max-processes-away = 1")
        hosts.await_reason(hosts.await_away(pids, 1)[1][0], "no more processes")
        rule(ctx, "max-memory-away = '1G'")
        hosts.await_away(pids, 2)
        rule(ctx, "max-memory-away = '1M'")
        hosts.await_away(pids, 0)
        hosts.finish(job, pids, 4)


def case_a_process_goes_to_its_preferred_node_under_the_last_good_policy(ctx):
    with tight_home(ctx, 200, big=(), small=["--max-memory=1G"]) as site:
        for preferred in "small", "big":
            rule(ctx, f"prefer-nodes = '{preferred}'")
            holder = site.holder().do("grow 0")
            rule(ctx, "prefer-nodes = ")
            place = site.await_place(holder.do("grow 150 100"), ["big", "small"])
            ctx.expect(place == preferred, f"it prefers {preferred}, and went to {place}")
            holder.expect_whole(150)


def case_a_rule_finds_room_before_a_program_grows(ctx):
    with tight_home(ctx, 200, there=()) as site:
        holder = site.holder().do("grow 0")
        rule(ctx, "memory = '400M'")
        site.await_place(holder, ["there"])
        holder.do("grow 350").expect_whole(350)


def case_a_memory_need_is_checked(ctx):
    script = Script(ctx)
    script.fails("run", "--memory", "true", naming="--memory")
    script.fails("run", "--memory=lots", "true", naming="not a size")
    script.fails("run", "--memory=2000", "true", naming="500M or 2G")
    script.fails("run", "--memory=2G", "--local-node", "true", naming="--memory")
    script.ends(script.start("run", "--memory", "1.5G", "true", env={"OMXSUP_ON": "unix:/nonexistent"}), 0)
    rule(ctx, "memory = 2000")
    status, out, err = ctx.run_beside([ctx.stage.omxsup, "policy", "check"])
    ctx.expect(status == 1 and b"1M or more" in out + err, f"policy check: {status} {out} {err}")

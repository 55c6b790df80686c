"""What users see of checkpoints, where those are stored, and what the policy says about them.

See docs/reference/recovery.md.
"""
import json
import os
import pathlib
import re
import signal
import stat
import subprocess
import zlib

from context import read_line, supervisor_of, wait_until
from harness import isolation
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from interface import Script
from recovering import finish, in_work

MIB = 1 << 20
# It makes no call with an effect until its end. Each of its arguments is run when the file of that number exists.
STEPS = """
import mmap, os, signal, sys, time, zlib
kept = []
for number, step in enumerate(sys.argv[1:], 1):
    while not os.path.exists(str(number)):
        time.sleep(0.01)
    exec(step)"""
# After this step it earns credit for checkpoints, which a guest that only sleeps does not.
COMPUTES_WHILE_WAITING = "time.sleep = lambda _: sum(range(500_000))"


class Steps:
    def __init__(self, ctx, site, *steps, options=(), node="lab7"):
        self.ctx, self.site, self.done = ctx, site, 0
        self.job = site.run(*options, "/usr/bin/python3", "-uSc", "print()" + STEPS, *steps)
        self.pid = self.job.pid
        read_line(self.job.stdout.fileno(), ctx.stage.timeout_s)
        if node:
            site.send(self.pid, node)

    def next(self):
        self.done += 1
        in_work(self.ctx, str(self.done)).touch()

    def grow_to(self, mib):
        self.next()
        await_value(lambda: self.site.rows()[self.pid]["resident_bytes"], lambda used: used >= mib * MIB, "it to grow")

    def is_now(self, protection):
        return self.site.await_row(self.pid, f"it to be {protection}", protection=protection)


def refusal(ctx, site, *words):
    command = site.cluster.start(ctx.stage.omxsup, *words)
    err = command.communicate(timeout=ctx.stage.timeout_s)[1].decode()
    ctx.expect(command.returncode != 0, f"{words} has succeeded")
    return err


def shows(ctx, site, words, pattern):
    text = site.cluster.omxsup(*words)
    ctx.expect(re.search(pattern, text), f"{words} does not show {pattern}:\n{text}")


def await_metrics(site, **wanted):
    await_value(site.metrics, lambda now: all(now.get("omxsup_" + name) == value for name, value in wanted.items()),
                f"the metrics {wanted}")


def case_commands_show_a_checkpoint_and_a_recovery(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Steps(ctx, site, "kept.append(b'x' * (40 << 20))", "print(zlib.crc32(kept[0]))")
        guest.grow_to(40)
        site.cluster.omxsup("checkpoint", guest.pid)
        again = site.cluster.json("checkpoint", guest.pid)
        ctx.expect(again["taken"] and again["bytes"] < 2 * MIB, f"the second checkpoint is no increment: {again}")
        row = guest.is_now("protected")
        ctx.expect(row["recover"] == "auto" and row["checkpoint_bytes"] > 40 * MIB and row["checkpoint_age_ms"] >= 0,
                   row)
        shows(ctx, site, ["ps", "--long"], rf"{guest.pid} .*\(protected by a checkpoint of \d+s ago\)")
        shows(ctx, site, ["why", guest.pid], r"It is protected by a checkpoint of \d+ s ago")
        shows(ctx, site, ["top", "--once"], rf"CKPT.*\n *{guest.pid} .* \d+s ")
        await_metrics(site, protected_processes=1, exposed_processes=0, recoveries_total=0)
        ctx.expect(site.metrics()["omxsup_checkpoint_bytes"] > 40 * MIB, "the metrics do not count its checkpoint")

        site.nodes["lab7"].kill()
        line = read_line(guest.job.stderr.fileno(), ctx.stage.timeout_s).decode()
        said = (rf"omxsup: node lab7 is gone; python3\S* \({guest.pid}\) continues at home "
                r"from its checkpoint of [\d.]+ s ago\n")
        ctx.expect(re.fullmatch(said, line), line)
        site.await_row(guest.pid, "the recovery", place="home", recoveries=1)
        shows(ctx, site, ["ps", "--long"], "recovered once")
        shows(ctx, site, ["why", guest.pid], "It has been recovered once")
        shows(ctx, site, ["checkpoint", guest.pid], "is at home")
        await_metrics(site, protected_processes=0, recoveries_total=1, lost_processes_total=0)
        shows(ctx, site, ["events"], rf"{guest.pid} \(python3\S*\) was recovered: node lab7 is gone")
        event = json.loads(site.cluster.omxsup("events", "--json").splitlines()[-1])
        ctx.expect((event["recovered"], event["lost"], event["from"], event["to"]) == (True, False, "lab7", "home"),
                   event)
        guest.next()
        ctx.expect(finish(ctx, guest.job, 0) == b"%d\n" % zlib.crc32(b"x" * 40 * MIB), "its memory has changed")


def case_an_exposed_process_is_lost_with_the_reason(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        guest = Steps(ctx, site, "kept.append(mmap.mmap(-1, 1 << 25)); os.mkfifo('made')", "", options=["--grace=0"])
        guest.next()
        wait_until(ctx, in_work(ctx, "made").exists, "it has not made its FIFO")
        ctx.expect("shared memory" in refusal(ctx, site, "checkpoint", guest.pid), "the obstacle is not named")
        why = guest.is_now("exposed")["exposed_by"]
        ctx.expect(why == "it has made mknodat() since its checkpoint, and it has shared memory beyond 512 KiB", why)
        shows(ctx, site, ["ps", "--long"], re.escape(f"(exposed: {why})"))
        shows(ctx, site, ["why", guest.pid], re.escape(f"would be lost with its node: {why}"))
        shows(ctx, site, ["top", "--once"], rf"{guest.pid} .* EXP ")
        await_metrics(site, exposed_processes=1, **{'exposing_calls{call="mknodat"}': 1})
        site.nodes["lab7"].kill()
        err = guest.job.communicate(timeout=ctx.stage.timeout_s)[1].decode()
        ctx.expect(guest.job.returncode == 125 and f"no rollback is possible, because {why}" in err, err)
        await_metrics(site, lost_processes_total=1, recoveries_total=0)


def checkpoint_files(pid, directory):
    links = pathlib.Path(f"/proc/{supervisor_of(pid)}/fd").iterdir()
    return [link for link in links if os.path.realpath(link).startswith(f"{directory}/")]


def case_a_full_disk_leaves_the_previous_checkpoint_whole(ctx):
    if not isolation.enter_private_mounts():
        ctx.skip("only root can mount a small disk")
    with mortal_cluster(ctx, lab7=()) as site:
        disk = in_work(ctx, "disk")
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200M,mode=1777", "disk", disk], check=True)
        try:
            site.write_policy(f"checkpoint-directory = '{disk}'")
            survives_a_full_disk(ctx, site, disk)
        finally:
            subprocess.run(["umount", "--lazy", disk], check=True)


def survives_a_full_disk(ctx, site, disk):
    guest = Steps(ctx, site, "kept.append(b'x' * (30 << 20))", "print(zlib.crc32(kept[0]))")
    guest.is_now("protected")
    site.cluster.omxsup("checkpoint", guest.pid)
    facts = [link.stat() for link in checkpoint_files(guest.pid, disk)]
    ctx.expect([(stat.S_IMODE(each.st_mode), each.st_nlink, each.st_uid) for each in facts] == [(0o600, 0,
                                                                                                 ctx.user.uid)],
               f"the checkpoint is not one private file without a name: {facts}")
    guest.grow_to(30)
    ctx.expect("a tenth of the free disk" in refusal(ctx, site, "checkpoint", guest.pid), "the budget is not named")
    subprocess.run(["dd", "if=/dev/zero", f"of={disk}/filler", "bs=1M"], check=False, capture_output=True)
    ctx.expect("is full" in refusal(ctx, site, "checkpoint", guest.pid), "the full disk is not named")
    guest.is_now("protected")
    site.crash("lab7")
    guest.next()
    ctx.expect(finish(ctx, guest.job) == b"%d\n" % zlib.crc32(b"x" * 30 * MIB), "its memory has changed")
    (disk / "filler").unlink()
    wait_until(ctx, lambda: os.statvfs(disk).f_bfree == os.statvfs(disk).f_blocks,
               "the checkpoint has outlived its process")


def case_the_policy_and_the_flag_choose_the_recovery(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        def mode_of(*options, node="lab7"):
            guests.append(guest := Steps(ctx, site, "", options=options, node=node))
            row = site.await_row(guest.pid, "its move", place="lab7")
            return row["recover"], row["protection"]

        guests = []
        ctx.expect(mode_of("--on=lab7", node=None) == ("off", "off"), "a job with --on is not off")
        site.cluster.omxsup("checkpoint", guests[0].pid)
        guests[0].is_now("protected")
        site.write_policy("recover = 'off'")
        ctx.expect(mode_of() == ("off", "off"), "the policy is not obeyed")
        ctx.expect(mode_of("--recover=always") == ("always", "protected"), "the flag does not beat the policy")
        site.write_policy("recover = 'off'\n[[program]]\nmatch = 'python3*'\nrecover = 'always'")
        ctx.expect(mode_of() == ("always", "protected"), "the program's rule is not obeyed")
        guests[0].next()
        for guest in guests:
            finish(ctx, guest.job, 0)
        ctx.expect("auto" in refusal(ctx, site, "run", "--recover=sometimes", "true"), "the modes are not named")


def case_what_cannot_be_protected_runs_at_home_under_always(ctx):
    with mortal_cluster(ctx, lab7=(), old=["--without=checkpoints"]) as site:
        guest = Steps(ctx, site, "kept.append(mmap.mmap(-1, 1 << 25)); os.mkdir('made')", "",
                      options=["--recover=always"], node=None)
        ctx.expect("always be recoverable" in refusal(ctx, site, "migrate", guest.pid, "old"), "it goes to an old node")
        site.send(guest.pid, "lab7")
        guest.next()
        wait_until(ctx, in_work(ctx, "made").exists, "it has not made its directory")
        row = site.await_row(guest.pid, "its return", place="home")
        ctx.expect("always be recoverable, and it has shared memory" in row["why"], row)
        ctx.expect("shared memory" in refusal(ctx, site, "migrate", guest.pid, "lab7"), "it leaves again")
        guest.next()
        finish(ctx, guest.job, 0)


def case_a_node_without_checkpoints_leaves_the_first_one(ctx):
    with mortal_cluster(ctx, old=["--without=checkpoints"]) as site:
        guest = Steps(ctx, site, "print('done')", node="old")
        ctx.expect("takes no checkpoints" in refusal(ctx, site, "checkpoint", guest.pid), "the obstacle is not named")
        guest.is_now("protected")
        site.crash("old")
        guest.next()
        ctx.expect(finish(ctx, guest.job) == b"done\n", "its output has changed")


def case_an_attached_process_survives_its_node(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        job = site.cluster.start(ctx.guest("outsider"))
        read_line(job.stdout.fileno(), ctx.stage.timeout_s)
        attached = site.cluster.start(ctx.stage.omxsup, "attach", "--recover=always", "--on=lab7", job.pid)
        site.await_row(job.pid, "its move", place="lab7", recover="always", protection="protected")
        site.nodes["lab7"].kill()
        site.await_row(job.pid, "the recovery", place="home", recoveries=1)
        job.send_signal(signal.SIGUSR1)
        ctx.expect(read_line(job.stdout.fileno(), ctx.stage.timeout_s) == b"USR1\n", "it does not go on")
        job.terminate()
        attached.communicate(timeout=ctx.stage.timeout_s)
        job.communicate(timeout=ctx.stage.timeout_s)


def keeps_its_secrets(ctx, secret, why, before=(), under=()):
    script = Script(ctx)
    program = ("import ctypes, os, sys; libc = ctypes.CDLL(None); print('ready'); sys.stdin.readline(); "
               f"{secret}; print('secret'); sys.stdin.readline()")
    how = {"before": before, "preexec_fn": None} if before else {}
    job = script.start("run", "--local-node", "--recover=auto", *under, "/usr/bin/python3", "-uSc", program, **how)
    script.says(job, "ready")
    script.call("checkpoint", job.pid, **how)

    def stored_bytes():
        row, = (row for row in json.loads(script.call("ps", "--json", **how)[0]) if row["pid"] == job.pid)
        return row["checkpoint_bytes"]

    ctx.expect(stored_bytes() > 0, f"nothing is stored before {secret}")
    job.stdin.write(b"\n")
    job.stdin.flush()
    script.says(job, "secret")
    wait_until(ctx, lambda: stored_bytes() == 0, f"its checkpoint is kept after {secret}")
    script.fails("checkpoint", job.pid, naming=why, **how)
    ctx.expect(stored_bytes() == 0, f"it is stored again after {secret}")
    script.ends(job, 0, given=b"\n")


def case_a_process_that_begins_to_keep_secrets_loses_its_checkpoint(ctx):
    keeps_its_secrets(ctx, "libc.prctl(4, 0)", "not dumpable")
    keeps_its_secrets(ctx, "keys = ctypes.create_string_buffer(2 << 20); libc.mlock(keys, 2 << 20)", "locked memory")
    keeps_its_secrets(ctx, "import mmap; keys = mmap.mmap(-1, 2 << 20, mmap.MAP_PRIVATE | 0x2000)", "locked memory")


def case_a_lock_that_fails_does_not_cost_the_checkpoint(ctx):
    script = Script(ctx)
    program = ("import ctypes, sys, time; print('ready'); sys.stdin.readline(); "
               "print('gives', ctypes.CDLL(None).mlock(ctypes.c_long(4096), 2 << 20))\n"
               "while time.process_time() < 1.5: pass\nprint('done'); sys.stdin.readline()")
    job = script.start("run", "--local-node", "--recover=auto", "/usr/bin/python3", "-uSc", program)
    script.says(job, "ready")
    script.call("checkpoint", job.pid)
    job.stdin.write(b"\n")
    job.stdin.flush()
    script.says(job, "gives -1")
    script.says(job, "done")
    said = script.call("why", job.pid)[0]
    ctx.expect("locked" not in said and "deleted" not in said, f"why says {said!r}")
    script.ends(job, 0, given=b"\n")


def case_privilege_does_not_put_secrets_on_the_disk(ctx):
    if os.getuid() != 0:
        ctx.skip("it needs root")
    keeps_its_secrets(ctx, "libc.prctl(4, 0)", "not dumpable", before=["env"])
    keeps_its_secrets(ctx, "os.seteuid(64010); os.seteuid(0)", "not dumpable", before=["env"])
    keeps_its_secrets(ctx, "libc.prctl(4, 0)", "not dumpable", under=["unshare", "--map-root-user"])

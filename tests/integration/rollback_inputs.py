"""A rollback must not let a process read other input than its first run did (docs/internals/checkpoints.md#inputs)."""
import os

from checkpoints import COMPUTES_WHILE_WAITING, Steps
from context import read_line, wait_until
from delegations import users_file
from harness.mortal_nodes import mortal_cluster
from recovering import finish

READ = "open('rate').read()"
# Fortran opens its inputs in this way.
READ_WRITABLE = "os.read(os.open('rate', os.O_RDWR), 9).decode()"


def rewrite(path):
    path.write_text("3")


def replace(path):
    path.with_name("new").write_text("3")
    os.rename(path.with_name("new"), path)


def start_reader(ctx, site, mode, warm_up, reading, afterwards="pass"):
    """It has read its input since its checkpoint. After a warm-up the node opens the file by itself."""
    rate = users_file(ctx, "rate", b"2")
    guest = Steps(ctx, site, f"[open('rate').read() for _ in range({warm_up})]; {afterwards}; print()",
                  f"kept.append({reading}); os.stat('/proc/self'); kept.append(bytearray(b'x') * (30 << 20))",
                  "print(kept[0])", options=[f"--recover={mode}"])
    guest.next()
    read_line(guest.job.stdout.fileno(), ctx.stage.timeout_s)
    site.cluster.omxsup("checkpoint", guest.pid)
    guest.grow_to(30)
    return guest, rate


def each_way(ctx, story, **more):
    for mode, warm_up, reading, change in (("auto", 0, READ, rewrite), ("always", 3, READ, replace),
                                           ("auto", 3, READ, rewrite), ("auto", 0, READ_WRITABLE, rewrite),
                                           ("repeat", 0, READ_WRITABLE, rewrite)):
        ctx.stage.fresh_work()
        with mortal_cluster(ctx, lab7=()) as site:
            guest, rate = start_reader(ctx, site, mode, warm_up, reading, **more)
            story(site, guest, lambda rate=rate, change=change: change(rate))


def case_a_rollback_is_refused_if_an_input_has_changed(ctx):
    def story(site, guest, change):
        site.nodes["lab7"].freeze()
        change()
        site.crash("lab7")
        guest.next()
        out, err = guest.job.communicate(b"", timeout=ctx.stage.timeout_s)
        ctx.expect(guest.job.returncode != 0 and out == b"" and b"rate has changed since it was read" in err,
                   f"it has ended with {guest.job.returncode}: {out} {err}")
    each_way(ctx, story)


def case_a_changed_input_brings_the_next_checkpoint_forward(ctx):
    def story(site, guest, change):
        change()
        wait_until(ctx, lambda: site.rows()[guest.pid]["protection"] == "protected", "it stays exposed")
        site.crash("lab7")
        guest.next()
        ctx.expect((got := finish(ctx, guest.job)) == b"2\n", f"it has computed with {got}")
    each_way(ctx, story, afterwards=COMPUTES_WHILE_WAITING)


def case_the_follower_of_a_log_comes_home_under_always(ctx):
    log = users_file(ctx, "log", b"")

    def has_come_home():
        with open(log, "ab") as file:
            file.write(b"line\n")
        return site.rows()[guest.pid]["place"] == "home"
    with mortal_cluster(ctx, lab7=()) as site:
        follow = "import time; log = open('log')\nwhile not os.path.exists('2'): log.read(); time.sleep(.01)"
        guest = Steps(ctx, site, follow, "print('done')", options=["--recover=always"])
        guest.next()
        wait_until(ctx, has_come_home, "it stays on its node")
        ctx.expect("keep changing" in (why := site.rows()[guest.pid]["why"]), f"it is at home because {why}")
        guest.next()
        ctx.expect((got := finish(ctx, guest.job, 0)) == b"done\n", f"it has printed {got}")

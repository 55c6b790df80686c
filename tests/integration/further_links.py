"""A job gets further links to a node while its links there are full. The test binary pretends that node's size."""
import os

from context import read_line
from harness import processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from spreading import links_to

TABLE_MIB = 64
# For each line of input it grows by so many MiB and forks.
# In the end each child in turn adds to a file that all have cached before.
PARENT = """
import os, sys
open("turns", "w").close()
children, tables = [], []
for mib in sys.stdin:
    tables.append(os.urandom(int(mib) << 20))
    wait, go = os.pipe()
    if not (child := os.fork()):
        open("turns").read()
        os.read(wait, 1)
        seen = len(open("turns").read().split())
        with open("turns", "a") as turns:
            print(seen, file=turns)
        os._exit(0)
    children.append((child, go))
    print(child, flush=True)
for child, go in children:
    os.write(go, b"!")
    assert os.waitpid(child, 0)[1] == 0
print(*open("turns").read().split())"""


class Guests:
    def __init__(self, ctx, site):
        self.ctx, self.site, self.pids = ctx, site, []
        self.daemon = site.cluster.host("large", None).daemon(OMXSUP_TEST_CPUS="8", OMXSUP_TEST_BUSY="1")
        await_value(site.cluster.usable_nodes, ["head", "large"].__eq__, "the node")
        self.job = site.run("--recover=off", "/usr/bin/python3", "-BSc", PARENT)

    def add(self, more_mib=0):
        """Returns how many of the node's workers have a guest now."""
        os.write(self.job.stdin.fileno(), b"%d\n" % more_mib)
        self.pids.append(int(read_line(self.job.stdout.fileno(), self.ctx.stage.timeout_s)))
        self.site.send(self.pids[-1], "large")
        return len({processes.tracer_of(pid) for pid in processes.descendants(self.daemon.pid)
                    if processes.name_of(pid) == "python3"})

    def end(self):
        out, err = self.job.communicate(b"", timeout=self.ctx.stage.timeout_s)
        turns = " ".join(map(str, range(len(self.pids))))
        self.ctx.expect((self.job.returncode, out.decode().strip(), err) == (0, turns, b""), f"{out!r}, {err!r}")


def case_a_full_link_gets_a_second_one_but_no_more_than_the_node_can_use(ctx):
    with ctx.stage.with_hold_points(), mortal_cluster(ctx) as site:
        guests = Guests(ctx, site)
        await_value(guests.add, (2).__eq__, "a guest on a second link")
        for _ in range(20):
            guests.add()
        ctx.expect(links_to(guests.daemon) == 2, guests.daemon.log())
        guests.end()


def case_a_big_family_stays_on_one_link(ctx):
    with ctx.stage.with_hold_points(), mortal_cluster(ctx) as site:
        guests = Guests(ctx, site)
        await_value(guests.add, (2).__eq__, "a guest on a second link")
        # Others would now take the link with fewer guests, and so each in turn.
        for _ in range(len(guests.pids)):
            guests.add()
        guests.add(TABLE_MIB)
        for _ in range(5):
            guests.add()
        links = {processes.tracer_of(pid) for pid in guests.pids[-6:]}
        ctx.expect(len(links) == 1, f"the family has the supervisors {links}")
        guests.end()

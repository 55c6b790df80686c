"""Processes that share small mappings move one by one, and that memory stays at home."""
import errno
import os
import signal

from balancing import two_hosts, uses_both_hosts
from context import read_line, wait_until
from harness import processes
from harness.cluster import await_value
from harness.random_mover import move_until_it_ends
from interface import Script
from policy_rules import SOURCE, Evaluator, ask
from secure_links import hosts

PREPARE = """
import signal, time
libc = ctypes.CDLL(None, use_errno=True)
file = os.open("shared", os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 4096)
m = mmap.mmap(file, 0)
sem, mutex, pi_mutex = (ctypes.byref(ctypes.c_char.from_buffer(m, at)) for at in (1024, 2048, 3072))
libc.sem_init(sem, 1, 0)
for inherits, each in enumerate([mutex, pi_mutex]):
    kind = ctypes.byref(ctypes.c_int())
    libc.pthread_mutexattr_setpshared(kind, 1), libc.pthread_mutexattr_setrobust(kind, 1)
    libc.pthread_mutexattr_setprotocol(kind, inherits)
    libc.pthread_mutex_init(each, kind)
signal.signal(signal.SIGUSR1, lambda *_: None)
"""


class Sharer(Evaluator):
    """A job that has the file `shared` mapped as `m`, with a semaphore and two robust mutexes in it."""

    def __init__(self, script, *options):
        super().__init__(script, *options or ["--home"])
        self.script = script
        self.gives(f"exec({PREPARE!r})", None)

    def move(self, place):
        self.script.call("migrate", self.pid, place)

    def waits_in(self, expression):
        self.process.stdin.write(expression.encode() + b"\n")
        self.process.stdin.flush()
        self.await_wait()

    def await_wait(self):
        def is_at_a_lock():
            with open(f"/proc/{self.pid}/syscall") as file:
                words = file.read().split()
            return words[0] == "202" and int(words[1], 16) % 4096 in (1024, 2048, 3072)
        wait_until(self.ctx, is_at_a_lock, "it does not wait")

    def wakes_with(self, wanted):
        answer = read_line(self.process.stdout.fileno(), self.ctx.stage.timeout_s).decode().strip()
        self.ctx.expect(answer == str(wanted), f"its wait gives {answer!r}, not {wanted!r}")


def end(*sharers):
    for each in sharers:
        each.process.communicate(timeout=processes.PATIENCE_S)


def case_waits_on_remote_memory_end_as_they_do_natively(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha").address, script.node("beta").address
    away, here = Sharer(script), Sharer(script)
    away.move(alpha)
    away.gives("libc.sem_timedwait(sem, (ctypes.c_long * 2)(*divmod(due := time.time_ns() + 10**8, 10**9))), "
               "ctypes.get_errno(), time.time_ns() > due - 10**7", (-1, errno.ETIMEDOUT, True))
    away.waits_in("libc.sem_wait(sem), ctypes.get_errno()")
    os.kill(away.pid, signal.SIGUSR1)
    away.wakes_with((-1, errno.EINTR))
    away.waits_in("libc.sem_wait(sem)")
    for place in beta, "home", alpha:
        away.move(place)
        away.await_wait()
    os.kill(away.pid, signal.SIGSTOP)
    away.move("home"), away.move(alpha)
    os.kill(away.pid, signal.SIGCONT)
    here.gives("libc.sem_post(sem)", 0)
    away.wakes_with(0)
    here.waits_in("libc.sem_wait(sem)")
    away.gives("os.waitpid(os.fork() or os._exit(libc.sem_post(sem)), 0)[1]", 0)
    here.wakes_with(0)
    for mutex in "mutex", "pi_mutex":
        here.gives(f"libc.pthread_mutex_lock({mutex})", 0)
        for holder, waiter in (here, away), (away, here):
            waiter.waits_in(f"libc.pthread_mutex_lock({mutex})")
            away.move(beta), away.move(alpha)
            holder.gives(f"libc.pthread_mutex_unlock({mutex})", 0)
            waiter.wakes_with(0)
    script.is_at(away.pid, "alpha")
    end(away, here)


def case_a_lost_node_leaves_no_waiter_on_shared_memory_behind(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    here = Sharer(script)
    early, late, waiter = [Sharer(script, "--grace=0", "--on", node.address) for _ in range(3)]
    early.gives("libc.pthread_mutex_lock(pi_mutex)", 0)
    for each in early, late, waiter:
        each.move(node.address)
    late.gives("libc.pthread_mutex_lock(mutex)", 0)
    waiter.waits_in("libc.sem_wait(sem)")
    here.waits_in("libc.sem_wait(sem), libc.pthread_mutex_lock(mutex), libc.pthread_mutex_lock(pi_mutex)")
    # The wake-up goes to the first waiter, which will never hear of it.
    for pid in processes.descendants(node.process.pid):
        os.kill(pid, signal.SIGSTOP)
    ctx.run_beside(["python3", "-c", "import ctypes, mmap, os" + PREPARE.partition("_init")[0] + "_post(sem)"])
    ctx.stage.lose(node)
    here.wakes_with((0, errno.EOWNERDEAD, errno.EOWNERDEAD))
    end(here, early, late, waiter)


def case_what_remote_memory_cannot_do_is_done_at_home(ctx):
    script = Script(ctx)
    alpha = script.node("alpha").address
    away, here = Sharer(script), Sharer(script)
    away.move(alpha)
    for at in 3, 61:  # The second one crosses a cache line.
        away.gives(f"setattr(n := ctypes.c_long.from_buffer(m, {at}), 'value', 0x3132333435363738) or hex(n.value)",
                   "0x3132333435363738")
        here.gives(f"m[{at - 1}:{at + 9}]", b"\x0087654321\x00")
    script.is_at(away.pid, "alpha")
    for expression, wanted in (("libc.strlen(ctypes.byref(n))", 8),
                               ("os.pwrite(file, memoryview(m)[3:5], 200), m[200]", (2, 56)),
                               ("os.preadv(file, [memoryview(m)[300:302]], 3), m[300]", (2, 56)),
                               ("m.flush()", None),
                               ("m.madvise(mmap.MADV_REMOVE), m[3]", (None, 0))):
        away.move(alpha)
        away.gives(expression, wanted)
        script.is_at(away.pid, "home")
    away.move(alpha)
    here.gives("os.ftruncate(file, 0)", None)
    ask(ctx, away.process, "m[0]")
    end(away, here)
    ctx.expect(away.process.returncode == -signal.SIGBUS, f"behind the file's end it gets {away.process.returncode}")


def case_four_processes_on_three_hosts_count_exactly(ctx, each=2000):
    with hosts(ctx) as cluster:
        places = ["home"]
        cluster.daemon("--name=here")
        for host in map(cluster.host, ["alpha", "beta"]):
            host.daemon()
            places.append(f"{host.address}:7117")
        job = cluster.start(ctx.guest("counts_under_shared_locks"), each)
        await_value(lambda: len(processes.descendants(job.pid)), (4).__eq__, "the workers")
        # At home they might be done before the first random move.
        for pid, place in zip(processes.descendants(job.pid), 2 * places[1:], strict=True):
            cluster.omxsup("migrate", pid, place)
        os.write(job.stdin.fileno(), bytes(4))
        print(moves := move_until_it_ends(cluster, job, places))
        said = job.communicate()
        ctx.expect(said == (b"worker exited with 0\n" * 4 + b"%d\n" % (4 * each), b""), f"it prints {said}")
        ctx.expect(all(map(moves.get, places)), f"the moves were {moves}")


def case_four_processes_on_three_hosts_count_to_forty_thousand(ctx):
    case_four_processes_on_three_hosts_count_exactly(ctx, 10_000)


def spreads(ctx, *kinds):
    sweep = f"exec /usr/bin/python3 {ctx.stage.reachable(SOURCE / 'tests/programs/sweep.py')}"
    with two_hosts(ctx) as both:
        for kind in kinds:
            native = both.cluster.start("sh", "-c", f"{sweep} {kind} 1").communicate()
            job = both.run(f"{sweep} {kind}")

            def has_spread(rows):
                busy = [row for row in rows if row["place"] == "there" and row["calls"] > 30]
                return len(busy) >= 2 and len(rows) - len(busy) > 2 and both.cluster.places([job.pid]) == ["home"]
            await_value(lambda: both.cluster.json("ps"), has_spread, f"{kind} to spread")
            said = job.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect(said == native and job.returncode == 0, f"{kind} prints {said}, and natively {native}")
        ctx.expect("kept together" not in both.node.log(), both.node.log())


def case_python_pools_spread_over_both_hosts(ctx):
    spreads(ctx, "fork", "spawn", "forkserver", "executor")


def case_joblib_spreads_over_both_hosts(ctx):
    if ctx.run(["/usr/bin/python3", "-c", "import joblib, numpy"])[0] != 0:
        ctx.skip("joblib or numpy is not installed")
    spreads(ctx, "joblib")


def case_mclapply_uses_both_hosts(ctx):
    task = "function(n) { set.seed(n); s <- 0; for (i in 1:2000) s <- s + sum(sort(rnorm(2e4))^2); s }"
    uses_both_hosts(ctx, "Rscript", "", f"Rscript -e 'unlist(parallel::mclapply(1:4, {task}, mc.cores = 4))'")


def case_heavy_users_of_shared_memory_are_kept_together(ctx):
    code = ("import mmap, os; m = mmap.mmap(-1, 1); os.fork(); os.write(1, b'%d\\n' % os.getpid())\n"
            "while not m[0]: pass")
    with two_hosts(ctx) as both:
        job = both.run(f'exec python3 -c "{code}"')
        pids = both.pids_from(job) + both.pids_from(job)
        await_value(lambda: "".join(both.cluster.omxsup("why", pid) for pid in pids),
                    lambda said: "uses shared memory heavily, so it is kept together" in said, "why to say so")
        await_value(lambda: both.cluster.json("why", pids[0])["moves_with"], pids[1:].__eq__, "a group", 60)
        processes.kill_all(pids)
        job.communicate()

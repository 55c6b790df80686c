"""Processes in containers keep their pids and their view of the files wherever they run.

See docs/reference/containers.md.
"""
import contextlib
import json
import os
import pathlib
import signal
import subprocess

from context import read_line, wait_until
from delegations import let_age, stats_of, users_file, write_back
from file_cache import make_tree
from harness import file_server, killer, processes
from harness.containers import CONTAINERS, outer_pid, with_image
from interface import Script
from policy_rules import SOURCE, Evaluator, ask

HELPERS = """
import ctypes, threading, concurrent.futures
libc, pool = ctypes.CDLL(None), concurrent.futures.ThreadPoolExecutor(1)
def cat(path):
    try: return open(path).read()
    except OSError as error: return error.strerror
def often(look): return {look() for _ in range(200)}
def ids(): return os.getpid(), os.getppid(), pool.submit(threading.get_native_id).result()
"""


class Contained(Evaluator):
    def __init__(self, script, container, node, *options):
        self.script, self.ctx = script, script.ctx
        program = self.ctx.stage.reachable(SOURCE / "tests/programs/evaluates.py")
        self.process = script.start("run", "--on", node.address, "--stats=stats", *options, "--", *container,
                                    "/usr/bin/python3", program)
        self.pid = outer_pid(int(ask(self.ctx, self.process, "os.getpid()")), "python")
        self.does(HELPERS)

    def does(self, statements):
        self.gives(f"exec({statements!r})", None)

    def always_gives(self, expression, wanted):
        """It is asked often enough for the node to answer."""
        self.gives(f"often(lambda: {expression})", {wanted})

    def has_opened_on_its_node(self):
        """Ends it."""
        self.ctx.expect(self.ctx.end(self.process, b"") == (0, b"", b""), "the job has not ended well")
        opens = json.loads(pathlib.Path(self.ctx.stage.work, "stats").read_text())["calls"]["openat"]
        self.ctx.expect(opens["served_on_node"] >= 100, f"its opens: {opens}")


def case_a_container_keeps_its_pids_through_moves_and_a_recovery(ctx):
    script = Script(ctx)
    alpha, beta = script.node("alpha"), script.node("beta")
    for kind, ids in ("pids", (2, 1, 3)), ("init", (1, 0, 2)):
        job = Contained(script, CONTAINERS[kind], alpha)
        job.does("big = bytearray(b'x') * (64 << 20)")
        for place, address in ("alpha", None), ("beta", beta.address), ("home", "home"), ("alpha", alpha.address):
            if address:
                script.call("migrate", job.pid, address)
            script.is_at(job.pid, place)
            job.gives("ids()", ids)
            job.gives("(stat := cat('/proc/self/stat').split())[0], int(stat[23]) > 16000", (str(ids[0]), True))
        job.gives("libc.syscall(317, 0, 1, 0)", -1)  # Apptainer's test for seccomp must not bring it home.
        script.call("checkpoint", job.pid)
        os.kill(*killer.tasks_on(alpha)[job.pid], signal.SIGKILL)
        ctx.expect(killer.RECOVERY_LINE.match(read_line(job.process.stderr.fileno())), "it was not recovered")
        job.gives("ids(), big.count(b'x') >> 20", (ids, 64))
        script.ends(job.process, 0, given=b"")


def case_a_task_in_an_image_is_recovered_with_the_files_that_it_reads_and_appends_to(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    for name in "input", "log", "other":
        users_file(ctx, name, b"12")
    container = [*CONTAINERS["image"], "--bind", ".", "/mnt"]
    job = Contained(script, container, node, "--recover=auto")
    job.does("big = bytearray(os.urandom(64 << 20)); source, log = open('input', 'rb', 0), open('log', 'ab', 0)")
    job.does("def wait(name):\n while not os.path.exists(name): libc.usleep(10000)")
    job.process.stdin.write(b"[os.mkdir('ready'), wait('go'), big.reverse(), log.write(source.read(1)), "
                            b"open('/mnt/other', 'ab', 0).write(b'3'), wait('stop')] and cat('log') + cat('other')\n")
    job.process.stdin.flush()
    work = pathlib.Path(ctx.stage.work)
    wait_until(ctx, (work / "ready").exists, "it does not begin")
    script.call("checkpoint", job.pid)
    (work / "go").touch()
    wait_until(ctx, lambda: (work / "other").stat().st_size == 3, "it does not append")
    os.kill(*killer.tasks_on(node)[job.pid], signal.SIGKILL)
    line = read_line(job.process.stderr.fileno())
    ctx.expect(killer.RECOVERY_LINE.match(line), line)
    (work / "stop").touch()
    script.says(job.process, "121123")
    script.ends(job.process, 0, given=b"")


def case_containers_with_equal_pids_share_a_node_and_leave_nothing_there(ctx):
    script = Script(ctx)
    node = script.node("alpha")
    stage = " ".join([*CONTAINERS["pids"], "sh -c 'read line; echo $line $$; read line; echo $line'"])
    job = script.start("run", "--on", node.address, "sh", "-c", f"{stage} | {stage} | {stage}; read line")

    def count(name):
        return list(map(processes.name_of, processes.descendants(node.pid))).count(name)
    ctx.expect(ask(ctx, job, "pids") == "pids 2 2 2", "they have other pids")
    ctx.expect((count("sh"), count("stub")) == (4, 3), f"{count('sh')} shells, {count('stub')} inits on the node")
    ask(ctx, job, "the end")
    wait_until(ctx, lambda: count("stub") == 0, "an idle init outlives its container")
    script.ends(job, 0, err=r"\A\Z", given=b"\n")


def case_a_container_that_cannot_leave_runs_at_home(ctx):
    pids = CONTAINERS["pids"]
    for container, options, why in (pids, ["--without=containers"], "--without"), (pids * 2, [], "another container"):
        stays = stats_of(ctx, [*container, "/usr/bin/readlink", "/proc/self"], *options)["processes"]
        seen = [(stay["where"], why in stay["reason"]) for stay in stays if "readlink" in stay["program"]]
        ctx.expect(seen == [("home", True)], stays)


def case_imports_in_a_container_do_not_cost_a_round_trip_each(ctx):
    count = 600
    make_tree(ctx, "image", ["0.py"], lambda name: 0)
    for number in range(count):
        last = users_file(ctx, f"image/{number}.py", b"value = %d" % number)
    image = last.parent
    ctx.run(["/usr/bin/python3", "-m", "compileall", "-q", str(image)])
    write_back(image.rglob("*.py*"))
    let_age(image / "__pycache__", 1.1)
    code = f"import sys; sys.path[0] = '{image}'; print(sum(__import__(str(n)).value for n in range({{}})))"

    def cost(container):
        few, many = (stats_of(ctx, [*container, "/usr/bin/python3", "-SBc", code.format(imports)])["round_trips"]
                     for imports in (1, count))
        return many - few
    in_image, in_mounts = map(cost, (with_image(image), CONTAINERS["pids"]))
    ctx.expect(in_image < count, f"{count} imports from an image cost {in_image} round trips")
    # Three of an import's twelve calls reach home.
    ctx.expect(in_mounts < 4 * count, f"{count} imports from a local mount cost {in_mounts} round trips")


def case_a_containers_cache_shows_its_own_files_owners_and_mounts(ctx):
    script, work = Script(ctx), pathlib.Path(ctx.stage.work)
    make_tree(ctx, "inside", ["file", "below/file"], lambda name: 0)
    (work / "inside/link").symlink_to("/../mnt/file")
    let_age(path := users_file(ctx, "inside/file", b"old"), 0.05)
    container = [*CONTAINERS["pids"], "--bind", "inside", "/mnt", "--uid", "7", "--gid", "8"]
    job = Contained(script, container, ctx.stage.node())
    job.always_gives("cat('/mnt/link')", "old")
    job.always_gives("(os.stat('/mnt/file')[4:6], os.fstat((f := open('/mnt/file')).fileno())[4:6])", ((7, 8),) * 2)
    job.does("os.chdir('/mnt/below')")
    job.always_gives("(os.getcwd(), cat('../../../mnt/file'))", ("/mnt/below", "old"))
    job.does("f = os.open('/mnt/file', 0); os.rename('file', '/mnt/file')")
    job.gives("cat(f'/proc/self/fd/{f}'), os.readlink(f'/proc/self/fd/{f}')", ("old", "/mnt/file (deleted)"))
    path.write_text("new")
    job.always_gives("cat('/mnt/file')", "new")
    path.chmod(0)
    job.always_gives("cat('/mnt/file')", "Permission denied")
    if os.getuid() == 0:
        subprocess.run(["nsenter", "--mount", f"--target={job.pid}", "mount", "-t", "tmpfs", "x", "/mnt"], check=True)
        job.always_gives("os.path.exists('/mnt/file')", False)
    job.has_opened_on_its_node()


def case_a_script_can_unmount_what_its_unprivileged_guest_has_read(ctx):
    steps = ("mount -t tmpfs x /mnt; echo -n text >/mnt/file; mkfifo go back; (<go; umount /mnt; echo -n $? >back) & "
             'setpriv --inh-caps=-all --ambient-caps=-all "$@"; wait')
    job = Contained(Script(ctx), ["unshare", "-cmpf", "--keep-caps", "sh", "-c", steps, "sh"], ctx.stage.node())
    job.always_gives("cat('/mnt/file')", "text")
    job.gives("open('go', 'w').close() or cat('back')", "0")
    job.script.ends(job.process, 0, given=b"")


def case_a_container_reads_files_on_its_node_under_recover_always(ctx):
    script = Script(ctx)
    path = users_file(ctx, "file", b"text")
    job = Contained(script, CONTAINERS["pids"], script.node("alpha"), "--recover=always")
    job.gives(f"cat('file') + cat('{path}')", "texttext")
    script.is_at(job.pid, "alpha")
    script.ends(job.process, 0, given=b"")


def case_a_container_gets_no_cached_file_that_landlock_denies(ctx):
    script = Script(ctx)
    let_age(users_file(ctx, "secret", b"secret"), 0.05)
    job = Contained(script, CONTAINERS["pids"], ctx.stage.node())
    job.always_gives("cat('secret')", "secret")
    # Its child keeps the container's cache alive, and home does not see the call that confines it.
    job.does("if not os.fork(): libc.pause()")
    script.call("migrate", job.pid, "home")
    confine = "libc.syscall(446, libc.syscall(444, ctypes.byref(ctypes.c_long(4)), 8, 0), 0)"
    if ask(ctx, job.process, confine) != "0":
        ctx.skip("this kernel has no Landlock")
    script.call("migrate", job.pid, ctx.stage.node().address)
    job.always_gives("(os.stat('secret').st_size, cat('secret'))", (6, "Permission denied"))
    job.gives("os.kill(3, 9)", None)
    job.has_opened_on_its_node()


def case_an_image_whose_server_hangs_holds_up_only_its_user(ctx):
    if not file_server.prepare(ctx.stage.directory):
        ctx.skip("a private /dev/fuse needs root")
    script, work = Script(ctx), pathlib.Path(ctx.stage.work)
    for top in "source", "m":
        make_tree(ctx, top, ["file"], lambda name: 0).write_text(top)
    server = file_server.FileServer(ctx.stage.directory, work / "source", work / "m")
    with contextlib.closing(server):
        serving = ctx.start(server.words)
        wait_until(ctx, lambda: server.pid, "nothing is mounted")
        ctx.run_beside(["ls", "-ld", "m"])  # The overlay takes the mode that the kernel has learnt by then.
        job = Contained(script, with_image(work / "m"), script.node("alpha"))
        job.gives("ids()", (2, 1, 3))
        job.always_gives("cat('m/file')", "source")
        server.thaw(lambda request: request.operation == "open")
        job.process.stdin.write(b"pool.submit(cat, f'/proc/self/fd/{os.open(\"m/file\", 0)}').result()\n")
        job.process.stdin.flush()
        wait_until(ctx, lambda: server.held, "the deputy does not open the file")
        script.is_at(job.pid, "alpha")
        server.thaw()
        script.says(job.process, "source")
        script.ends(job.process, 0, given=b"")
        server.unmount()
        serving.wait()

"""Exports, `omxsup mount`, and guests that use files on the node that holds them."""
import hashlib
import json
import os
import signal

from harness import processes
from harness.cluster import await_value
from harness.exporting import exporting, give_fuse_device, run
from harness.random_mover import move_until_it_ends
from policy_rules import SOURCE, ask
from secure_links import Member

MIB = 1 << 20


def need_fuse(ctx, mode=0o666):
    if not give_fuse_device(mode):
        ctx.skip("a /dev/fuse of the test's own needs root, and a kernel with FUSE")


def three_hosts(ctx, *options):
    need_fuse(ctx)
    return exporting(ctx.stage, *options)


def prints(ctx, hosts, script, wanted):
    said = hosts.shell(script)
    ctx.expect(" ".join(said.split()) == wanted, f"`{script}` prints {said!r}, not {wanted!r}")


class Python:
    """Evaluates lines (programs/evaluates.py), in a job if it has options for `omxsup run`."""

    def __init__(self, ctx, hosts, *options):
        self.ctx, self.cluster = ctx, hosts.cluster
        program = ctx.stage.reachable(SOURCE / "tests/programs/evaluates.py")
        self.process = self.cluster.start(*([ctx.stage.omxsup, "run", *options] if options else []), "python3", program)

    def __enter__(self):
        self.does("import fcntl, hashlib")
        return self

    def __exit__(self, *_):
        _, err = self.process.communicate(timeout=self.ctx.stage.timeout_s)
        self.ctx.expect(self.process.returncode == 0, f"python has said {err!r}")

    def gives(self, expression, wanted):
        answer = ask(self.ctx, self.process, expression)
        self.ctx.expect(answer == str(wanted), f"{expression} gives {answer!r}, not {wanted!r}")

    def does(self, statements):
        self.gives(f"exec({statements!r})", None)

    def move(self, place):
        self.cluster.omxsup("migrate", self.process.pid, place)


def case_programs_work_in_the_mount_while_they_are_moved(ctx):
    work = ctx.stage.reachable(SOURCE / "tests/programs/file_work.sh")
    with three_hosts(ctx) as hosts:
        native = hosts.shell(f"mkdir local; bash {work} local")
        ctx.expect("80|1640\nok" in native, f"on a local disk it prints {native}")
        places = [hosts.alpha.address, hosts.beta.address, "home"]
        for name in "direct", "moved":
            job = hosts.cluster.start(ctx.stage.omxsup, "run", "--on", places[0], "sh", "-c",
                                      f"mkdir $0; exec bash {work} $0 2>&1", f"mfs/alpha/scratch/{name}")
            if name == "moved":
                print(moves := move_until_it_ends(hosts.cluster, job, places))
                ctx.expect(all(map(moves.get, places)), f"the moves were {moves}")
            said = job.communicate(timeout=2 * processes.PATIENCE_S)[0].decode().strip()
            ctx.expect(said == native, f"{name}, it prints\n{said}\nand not\n{native}")


def case_two_mounts_and_the_node_see_one_copy(ctx):
    with three_hosts(ctx) as hosts, hosts.mounted("second"), Python(ctx, hosts) as one, Python(ctx, hosts) as other:
        prints(ctx, hosts, "ls mfs; ls mfs/alpha; readlink mfs/here", "alpha beta desk here genomes scratch desk")
        for python, mount in (one, "mfs"), (other, "second"):
            python.does(f"os.chdir('{mount}/alpha/scratch'); f = os.open('f', os.O_RDWR | os.O_CREAT | os.O_APPEND)")
        for python, letter in (one, b"a"), (other, b"b"), (one, b"c"):
            python.gives(f"os.write(f, {letter})", 1)
        other.gives("os.pread(f, 9, 0)", b"abc")
        (hosts.alpha.disk / "scratch/f").write_text("xyz")
        other.gives("os.pread(f, 9, 0)", b"xyz")
        for lock in "lockf", "flock":
            one.does(f"fcntl.{lock}(f, fcntl.LOCK_EX)")
            other.gives(f"fcntl.{lock}(f, fcntl.LOCK_SH | fcntl.LOCK_NB)", "EAGAIN")
        one.does("os.link('f', 'g'); os.rename('f', 'h'); os.close(f)")
        other.does("fcntl.lockf(f, fcntl.LOCK_EX); fcntl.flock(f, fcntl.LOCK_EX)")
        other.gives("sorted(os.listdir()), os.fstat(f).st_nlink, os.path.samefile('g', 'h')", (["g", "h"], 2, True))
        one.does("os.unlink('g'); os.unlink('h')")
        other.gives("os.pread(f, 9, 0), os.fstat(f).st_nlink", (b"xyz", 0))
        run("nsenter", f"--target={hosts.alpha.host.pid}", "--mount", "--pid", "/busybox", "mount", "-o",
            "remount,size=100m", "/")
        other.gives(f"[os.write(f, bytes({MIB})) for _ in range(101)]", "ENOSPC")


def case_nothing_leads_out_of_an_export(ctx):
    options = "--export=mine=/scratch:allow=*@*", "--export=theirs=/scratch:allow=someone@elsewhere"
    with three_hosts(ctx, *options) as hosts, Python(ctx, hosts, "--on", hosts.alpha.address) as guest:
        disk = hosts.alpha.disk
        for path in "secret", "genomes/g":
            (disk / path).write_text("text")
            ctx.user.give(disk / path)
        (disk / "scratch/up").symlink_to("../secret")
        (disk / "scratch/absolute").symlink_to("/secret")
        guest.does("os.chdir('mfs/alpha/scratch'); os.mkdir('d'); d = os.open('d', os.O_RDONLY)")
        guest.gives("sorted(os.listdir('..'))", ["genomes", "mine", "scratch"])
        for path in "up", "absolute", "../secret", "../theirs/d", "/genomes/g":
            guest.gives(f"open('{path}')", "ENOENT")
        (disk / "scratch/d").rename(disk / "outside")
        (disk / "scratch/d").symlink_to("/")
        guest.gives("os.open('secret', os.O_RDONLY, dir_fd=d)", "ESTALE")
        guest.does("os.chdir('../genomes'); g = os.open('g', os.O_RDONLY)")
        for change in ("open('g', 'a')", "open('new', 'w')", "os.open('g', os.O_TRUNC)", "os.unlink('g')",
                       "os.rename('g', 'h')", "os.fchmod(g, 0)", "os.truncate('g', 0)", "os.mkdir('d')",
                       "open(f'/proc/self/fd/{g}', 'w')"):
            guest.gives(change, "EROFS")
        guest.gives("os.link('g', '../scratch/g')", "EXDEV")
        guest.gives("os.write(g, b'x')", "EBADF")
        guest.gives("mmap.mmap(g, 0)", "EACCES")
        guest.gives("os.read(g, 9)", b"text")


def case_a_guest_uses_files_on_their_node_and_takes_descriptors_along(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts, "--on", hosts.alpha.address) as guest:
        data = os.urandom(32 * MIB)
        for name in "g", "h":
            (hosts.alpha.disk / "genomes" / name).write_bytes(data)
        before = hosts.alpha.bytes_on_link()
        guest.does("g = open('mfs/alpha/genomes/g', 'rb', 0); f = open('mfs/here/scratch/f', 'w+b', 0)")
        guest.gives("sum(map(f.write, iter(lambda: g.read(65536), b''))), os.fstat(f.fileno()).st_size",
                    (len(data),) * 2)
        # A shared mapping would keep the process at home later, so it has a file of its own.
        guest.does("h = open('mfs/alpha/genomes/h', 'rb', 0)")
        for file, flags in ("h", "MAP_SHARED"), ("g", "MAP_PRIVATE"):
            guest.gives(f"hashlib.sha1(m := mmap.mmap({file}.fileno(), 0, mmap.{flags}, mmap.PROT_READ)).hexdigest()",
                        hashlib.sha1(data).hexdigest())
        crossed = hosts.alpha.bytes_on_link() - before
        ctx.expect(crossed < 4 * MIB, f"{crossed} bytes have crossed the link")
        ctx.expect((hosts.alpha.disk / "scratch/f").read_bytes() == data, "the copy differs")
        guest.does("f.seek(0); fcntl.flock(f, fcntl.LOCK_EX); log = open('mfs/alpha/scratch/log', 'ab', 0)")
        places = {"alpha": hosts.alpha.address, "beta": hosts.beta.address, "desk": "home"}
        for step, name in enumerate(["beta", "alpha", "desk", "alpha", "beta"]):
            guest.move(places[name])
            guest.gives(f"os.readlink('mfs/here'), f.read(4), m[{step * MIB}], log.write(b'g')",
                        (name, data[4 * step:4 * step + 4], data[step * MIB], 1))
            prints(ctx, hosts, "cd mfs/alpha/scratch; printf h >>log; flock -n f true; echo $?", "1")
        prints(ctx, hosts, "cat mfs/alpha/scratch/log", "gh" * 5)
        before = hosts.alpha.bytes_on_link()
        prints(ctx, hosts, f"cd mfs/alpha/scratch; {ctx.stage.omxsup} run --on {hosts.alpha.address} "
                           "sh -c '(head -c 5; dd bs=64k status=none; cat f) <f >copy; cp copy again'", "")
        ctx.expect((hosts.alpha.disk / "scratch/again").read_bytes() == 2 * data, "shared offsets have gone wrong")
        ctx.expect(hosts.alpha.bytes_on_link() - before < 16 * MIB, "data at shared offsets has crossed the link")


def case_a_node_that_dies_keeps_what_was_synced_and_comes_back(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts) as python:
        file = hosts.alpha.disk / "scratch/f"
        python.does("os.chdir('mfs/alpha/scratch'); f = open('f', 'wb', 0); r = open('f', 'rb', 0); n = 0")
        python.does("locked = open('f'); fcntl.flock(locked, fcntl.LOCK_SH)")
        python.process.stdin.write(b"""exec("while True: f.write(b'%8d' % n); os.fsync(f.fileno()); n += 1")\n""")
        python.process.stdin.flush()
        await_value(lambda: file.stat().st_size, (800).__lt__, "a hundred records")
        hosts.alpha.node.stop(signal.SIGKILL)
        python.gives("n", "EHOSTDOWN")  # That is the loop's answer.
        synced = int(python.process.stdout.readline())
        ctx.expect(file.read_bytes().startswith(b"".join(b"%8d" % n for n in range(synced))), "records are lost")
        python.gives("r.read(8)", "EHOSTDOWN")
        hosts.alpha.start()
        await_value(lambda: hosts.shell("ls mfs/alpha/scratch"), "f".__eq__, "the node to be back")
        python.gives("int(r.read(8)), os.listdir()", (0, ["f"]))
        python.gives("locked.read(1)", "EIO")
        hosts.alpha.host.cut(True)
        python.gives("r.read(8)", "EHOSTDOWN")
        hosts.alpha.host.cut(False)
        await_value(lambda: ask(ctx, python.process, "int(r.read(8))"), "1".__eq__, "the link to be back")
        hosts.beta.node.stop()
        await_value(lambda: hosts.shell("ls mfs").split(), ["alpha", "desk", "here"].__eq__, "beta to disappear")


def case_a_reader_moves_to_its_data(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts, "--") as job:
        with open(hosts.alpha.disk / "genomes/g", "wb") as file:
            file.truncate(2048 * MIB)
        hosts.alpha.limit_to_a_gigabit()
        job.does("g = open('mfs/alpha/genomes/g', 'rb', 0)")
        half = f"sum(g.read({MIB}).count(0) for _ in range(1024))"
        job.gives(half, 1024 * MIB)
        before = hosts.alpha.bytes_on_link()
        print(f"{before // MIB} MiB have crossed the link")
        job.gives(half, 1024 * MIB)
        why = hosts.cluster.json("why", job.process.pid)
        ctx.expect(why["place"] == "alpha" and [row["node"] for row in why["files_on"]] == ["alpha"], f"{why}")
        # A checkpoint sends the pages that have changed, such as its buffer.
        crossed = hosts.alpha.bytes_on_link() - before
        ctx.expect(before < 1024 * MIB and crossed < 10 * MIB, f"{before} and {crossed} bytes\n{hosts.home.log()}")


def case_only_members_mount_a_cluster_with_keys(ctx):
    need_fuse(ctx)
    first, second, work = Member(ctx.stage, "first"), Member(ctx.stage, "second"), ctx.stage.work
    first.omxsup("cluster", "init", "--no-start", "--name=first")
    ctx.run_beside(["sh", "-c", "mkdir data; echo text >data/f"])
    for export, why in (("x", "NAME=/PATH"), ("x=/none", "No such file"), (f"x={work}:fast", "no option"),
                        (f"x={first.directory}", "keys")):
        status, _, said = first.call("node", "--listen=127.0.0.1:0", "--export", export)
        ctx.expect(status != 0 and why in said, f"--export {export} gives {status} {said!r}")
    policy = f'version = 1\n[node]\nexport = ["data={work}/data"]\n'
    (first.keys / "policy.toml").write_text(policy)
    second.join(first.start_node())
    await_value(second.usable_nodes, ["first", "second"].__eq__, "both nodes")
    second.omxsup("mount", "mfs")
    try:
        ctx.expect("no empty directory" in second.call("mount", "mfs")[2], "a second mount covers the first")
        said = ctx.run_beside(["sh", "-c", "ls mfs/second; cat mfs/first/data/f"])
        ctx.expect(said == (0, b"text\n", b""), f"a member gets {said}")
        said = second.omxsup("run", "--on", first.node.address, "cat", "mfs/here/data/f")
        ctx.expect(said == "text\n", f"its guest gets {said}")
        for more, wanted in ("deny = ['second']", b""), ("", b"text\n"):
            (first.keys / "policy.toml").write_text(policy + more)
            first.omxsup("ctl", "reload")
            await_value(lambda: ctx.run_beside(["cat", "mfs/first/data/f"])[1], wanted.__eq__, f"a policy with {more}")
        first.omxsup("cluster", "remove", "second")
        await_value(lambda: ctx.run_beside(["cat", "mfs/first/data/f"])[1], b"".__eq__, "a refusal")
    finally:
        second.omxsup("mount", "-u", "mfs")
    processes.leftovers(ctx.stage.node_pids())


def case_mount_and_doctor_say_what_to_do_without_fuse(ctx):
    need_fuse(ctx, 0o600)
    run("mount", "-o", "remount,bind,nodev", "/dev/fuse")
    said = ctx.expect_failure([ctx.stage.omxsup, "mount", "mfs"], 125).decode()
    findings = json.loads(ctx.run([ctx.stage.omxsup, "doctor", "--json"])[1])["findings"]
    remedy = next(finding["remedy"] for finding in findings if finding["what"] == "FUSE")
    ctx.expect("/dev/fuse" in remedy and remedy in said, f"doctor says {remedy!r}, and mount {said!r}")

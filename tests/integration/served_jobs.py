"""A job of guests/uses_served_files.c beside a FUSE server, for the cases of served_files.py."""
import json
import os
import pathlib
import random
import signal
import socket
import subprocess
import threading
import time

from context import guest_of
from harness import file_server, mover, processes
from harness.killer import RECOVERY_LINE
from harness.outcome import files_below
from interface import Script

HOME, NODE, LAZY_NODE = "home", "beta", "gamma"
LOADER = "/lib64/ld-linux-x86-64.so.2"
LIBRARIES = pathlib.Path(LOADER).resolve().parent
ENTER_MOUNT = 'cd m && PATH=$PWD/bin:$PATH exec "$@" >>errors 2>&1'
PAGE = 4096
READERS = 8


class Hang(Exception):
    pass


class Site:
    """Home and two nodes. It runs a scenario natively and in jobs, and compares them."""

    def __init__(self, ctx):
        if not file_server.prepare(ctx.stage.directory):
            ctx.skip("a private /dev/fuse needs root")
        self.ctx, self.script, self.program = ctx, Script(ctx), ctx.guest("uses_served_files")
        self.nodes, join = {}, []
        for name, options in {"alpha": [], NODE: [], LAZY_NODE: [f"--lazy-above={1 << 20}", "--lanes=always"]}.items():
            own = {"OMXSUP_DAEMON": os.path.join(ctx.stage.directory, name, "daemon")} if join else {}
            self.nodes[name] = self.script.node(name, *join, *options, env=own)
            join = ["--join", self.nodes["alpha"].address]
        await_true(lambda: all(name in self.script.call("nodes")[0] for name in self.nodes), "the nodes to meet")
        # Nothing moves by itself.
        self.balanced = ["--lock"]
        self.on_node = ["--on", self.nodes[NODE].address]

    def compare(self, scenario, options, **how):
        """`options` are those of `omxsup run`. Without any, the job is started by no supervisor."""
        title = f"{scenario.__name__} with {options} {how}"
        native, got = (self._play(scenario, options, is_native, how, title) for is_native in (True, False))
        wrong = [f"{one}, but natively {other}" for one, other in zip(got, native) if one != other]
        self.ctx.expect(not wrong, "\n    ".join([f"{title}:", *wrong[:5]]))

    def _play(self, scenario, options, is_native, how, title):
        job = Job(self, is_native)
        try:
            job.start(options, **how)
            scenario(job)
            job.finish()
        except (Hang, ConnectionError, TimeoutError) as error:
            job.give_up(str(error))
        finally:
            job.close()
        self.ctx.complaints += [f"{title}{', natively' * is_native}: {text}" for text in job.complaints]
        if job.has_given_up:
            raise RuntimeError("\n".join(self.ctx.complaints))
        return job.results


def await_true(look, what, patience_s=processes.PATIENCE_S):
    end = time.monotonic() + patience_s
    while not (value := look()):
        if time.monotonic() > end:
            raise Hang(f"waited in vain for {what}")
        time.sleep(0.002)
    return value


def make_files(work, program, user):
    """The server shows source/ as m/. The link m/m lets the same paths work in both directories."""
    source, chance = work / "source", random.Random(1)
    for directory in source, source / "bin", source / "lib", source / "system", work / "m":
        directory.mkdir()
    data = {name: chance.randbytes(size) for name, size in
            {"data": 300_000, "small": 16 * PAGE, "big": 1200 << 10, "shared": 2 * PAGE}.items()}
    texts = (b"m/data", b"m/bin/echo", b"LD_PRELOAD=m/lib/small.so")
    data["arguments"] = b"".join(text.ljust(PAGE, b"\0") for text in texts).ljust(16 * PAGE, b"\0")
    actor = pathlib.Path(program).read_bytes()
    programs = {"bin/actor": actor, "bin/echo": pathlib.Path("/bin/echo").read_bytes(),
                "bin/loaded": actor.replace(LOADER.encode(), b"m/lib/loader".ljust(len(LOADER), b"\0")),
                "bin/script": b"#!/bin/sh\necho script $1\n", "../script": b"#!m/bin/echo interpreted\n",
                "bin/damaged": actor[:100], "lib/loader": pathlib.Path(LOADER).read_bytes(),
                "lib/small.so": (LIBRARIES / "libdl.so.2").read_bytes(),
                "system/libc.so.6": (LIBRARIES / "libc.so.6").read_bytes(),
                "bin/enclosed": b"#!/bin/sh\nexec m/lib/loader --library-path m/system m/bin/actor\n",
                **{f"bin/{number}": actor for number in range(READERS)}}
    for name, content in (data | programs).items():
        (source / name).write_bytes(content)
        (source / name).chmod(0o755 if name in programs else 0o644)
    with open(source / "sparse", "wb") as file:
        file.truncate(READERS << 20)
    for link, target in {"source/m": ".", "source/link": "data", "source/true": "/bin/true",
                         "to_data": "m/data", "to_actor": "m/bin/actor", "to_mount": "m", "source/to_data": "data",
                         "source/to_mount": "."}.items():
        (work / link).symlink_to(target)
    for path in work.rglob("*"):
        os.lchown(path, user.uid, user.gid)


class Actor:
    def __init__(self, job):
        self.job, self.parent = job, None
        try:
            self.socket = job.listener.accept()[0]
        except TimeoutError:
            raise Hang("a new process does not connect") from None
        self.socket.settimeout(job.patience_s)
        self.pid = None
        self.pid = int(self.receive())

    def send(self, command):
        self.socket.sendall(f"{command}\n".encode())

    def receive(self):
        text = b""
        while text != b".\n" and not text.endswith(b"\n.\n"):
            try:
                more = self.socket.recv(1 << 16)
            except TimeoutError:
                raise Hang(f"process {self.pid} does not answer") from None
            if not more:
                raise Hang(f"process {self.pid} has ended after {text!r}")
            text += more
        return text[:-2].decode(errors="backslashreplace")

    def ask(self, command):
        self.send(command)
        return self.receive()

    def do(self, *commands):
        """The answers are compared with the native ones."""
        for command in commands:
            self.job.begin(command)
            self.job.results.append((command, self.ask(command)))

    def fork(self):
        self.job.begin("fork")
        self.ask("fork")
        child = Actor(self.job)
        child.parent = self
        self.job.actors.append(child)
        return child

    def exit(self):
        self.job.begin("exit")
        self.send("exit 3")
        self.reap()

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)

    def reap(self):
        self.job.results.append(("wait", self.parent.ask(f"wait {self.pid}")))
        self.job.actors.remove(self)
        self.socket.close()


class Job:
    """A request to the server is held until the supervisors have answered and two bystanders have gone on.

    The server is thus frozen once at each step of every operation, whoever makes that step. Natively nothing moves.
    """

    def __init__(self, site, is_native):
        self.site, self.stage, self.is_native = site, site.ctx.stage, is_native
        self.patience_s = self.stage.timeout_s
        self.results, self.complaints, self.actors, self.bystanders, self.children = [], [], [], [], []
        self.step, self.seen = "the start", set()
        self.has_given_up, self.giving_up = False, threading.Lock()
        self.stage.fresh_work()
        self.work = pathlib.Path(self.stage.work)
        make_files(self.work, site.program, self.stage.user)
        self.server = file_server.FileServer(self.stage.directory, self.work / "source", self.work / "m")
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(str(self.work / "test"))
        (self.work / "test").chmod(0o666)
        self.listener.listen()
        self.listener.settimeout(self.patience_s)

    def spawn(self, words):
        with open(self.work / "errors", "ab") as errors:
            environment = self.stage.environment() | {"TEST_SOCKET": str(self.work / "test")}
            self.children.append(self.stage.start(words, env=environment, stdin=subprocess.DEVNULL, stdout=errors,
                                                  stderr=errors))
        return self.children[-1]

    def start(self, options, server=HOME, under=(), starts_on_mount=False):
        """`server` is the server's place in the job, or "outside". `under` is a command that runs the first process.

        With `starts_on_mount`, omxsup itself has its working directory, its output and the job's program there.
        """
        run = [self.stage.omxsup, "run", *options, "--"] * bool(options and not self.is_native)
        if server == "outside":
            self.spawn(self.server.words)
            await_true(lambda: self.server.pid, "the mount")
        if starts_on_mount:
            self.process = self.spawn(["sh", "-c", ENTER_MOUNT, "sh", *run, "actor", "first"])
        else:
            self.process = self.spawn([*run, *under, self.site.program, "first"])
        self.first = Actor(self)
        self.actors.append(self.first)
        bystanders = [self.first.fork(), self.first.fork()]
        for bystander in bystanders if starts_on_mount else []:
            bystander.ask(f"leave_mount {self.site.program}")
        if server != "outside":
            self.first.ask(f"sh {' '.join(self.server.words)} </dev/null >/dev/null &")
            await_true(lambda: self.server.pid, "the mount")
        if run:
            self.move(bystanders[0], HOME)
            self.move(bystanders[1], NODE)
            if server != "outside":
                self.move(self.server, server)
        self.bystanders = bystanders
        self.server.thaw(self.inspect)

    def begin(self, step):
        if self.has_given_up:
            raise Hang("the job was given up")
        self.step, self.seen = step, set()

    def supervisors(self):
        return {processes.tracer_of(each.pid) for each in (*self.actors, self.server)} - {0}

    def inspect(self, request):
        """Runs in the server's thread, and holds no request beyond its return."""
        if self.is_native or self.has_given_up:
            return False
        is_own = request.is_from_omxsup()
        kind = "omxsup's" if is_own else str(request)
        is_new = kind not in self.seen
        self.seen.add(kind)
        try:
            # Nobody waits for a release.
            if request.operation != "release" and request.caller in self.supervisors():
                raise Hang("that is the thread that traces")
            # Repeated lookups by the job's processes would take most of the time.
            if is_own or is_new:
                self.expect_progress(is_thorough=is_own and is_new)
        except (Hang, OSError, RuntimeError) as error:
            self.give_up(f"while the server holds the {request} for thread {request.caller}: {error}")
        return False

    def expect_progress(self, is_thorough=True):
        for supervisor in self.supervisors():
            try:
                mover.places(supervisor, self.patience_s)
            except TimeoutError:
                raise Hang(f"supervisor {supervisor} does not answer") from None
        for bystander in self.bystanders:
            bystander.send("sh read line </etc/passwd" if is_thorough else "echo here")
        for bystander in self.bystanders:
            if (answer := bystander.receive()) not in ("sh exited with 0\n", "here\n"):
                raise Hang(f"a bystander says {answer!r}")

    def expect_all_else_to_work(self):
        """For a server that stays frozen."""
        with self.server.lock:
            self.expect_progress()
            if not self.is_native:
                await_true(lambda: self.rows().get(self.first.pid, {}).get("place", "?") != "?", "ps to answer")
                for place in HOME, NODE:
                    self.move(self.bystanders[1], place)

    def omxsup(self, *words):
        process = self.site.script.start(*words)
        try:
            out, err = process.communicate(timeout=self.patience_s)
        except subprocess.TimeoutExpired:
            self.children.append(process)
            raise Hang(f"omxsup {words[0]} does not end") from None
        if process.returncode != 0:
            raise Hang(f"omxsup {' '.join(map(str, words))} has failed: {err.decode()}")
        return out

    def rows(self):
        return {row["pid"]: row for row in json.loads(self.omxsup("ps", "--json"))}

    def place_of(self, actor):
        """None while it passes from one supervisor to another."""
        supervisor = processes.tracer_of(actor.pid)
        try:
            return mover.places(supervisor, self.patience_s).get(actor.pid) if supervisor else None
        except TimeoutError:
            raise Hang(f"supervisor {supervisor} does not answer") from None

    def expect_at(self, actor, place):
        if not self.is_native and (found := await_true(lambda: self.place_of(actor), "its place")) != place:
            why = self.rows().get(actor.pid, {}).get("why")
            self.complaints.append(f"after '{self.step}' the process is at {found}, not at {place}: {why}")

    def move(self, actor, place):
        if not self.is_native and self.place_of(actor) != place:
            self.begin(f"move to {place}")
            self.omxsup("migrate", actor.pid, place if place == HOME else self.site.nodes[place].address)
            self.expect_at(actor, place)

    def start_move(self, actor, place):
        """Its outcome does not matter."""
        address = place if place == HOME else self.site.nodes[place].address
        self.children.append(self.site.script.start("migrate", actor.pid, address))
        return self.children[-1]

    def ask_to_move(self, actor, place):
        """Unlike a command, this has reached the supervisor when a later question is answered. Returns the answers."""
        wish, address = (mover.HOME, "") if place == HOME else (mover.AWAY, self.site.nodes[place].address)
        if place != HOME and self.place_of(actor) != HOME:
            wish = mover.NEXT_NODE
        return mover.Question(processes.tracer_of(actor.pid), wish, actor.pid, self.patience_s, address).answers()

    def attach_all(self):
        self.begin("attach")
        self.children.append(self.site.script.start("attach", self.first.pid, "--family", "--to",
                                                    self.site.nodes[NODE].address))
        await_true(lambda: all(self.place_of(actor) == NODE for actor in self.actors), "all to leave", self.patience_s)

    def stop_server(self):
        await_true(lambda: not self.server.count_unanswered(), "the former requests")
        self.server.stop()
        await_true(self.server.is_stopped, "the server to stop")

    def new_actor(self, place):
        actor = self.first.fork()
        self.move(actor, place)
        return actor

    def recover(self, actor):
        """Takes a checkpoint, and kills the guest on its node."""
        if not self.is_native:
            self.begin("checkpoint")
            self.omxsup("checkpoint", actor.pid)
            self.begin("recovery")
            os.kill(guest_of(actor.pid), signal.SIGKILL)
            await_true(lambda: (row := self.rows().get(actor.pid)) and row["place"] == HOME
                       and row["protection"] != "recovering", "the recovery")

    def finish(self):
        for actor in self.actors[:len(self.bystanders):-1]:
            actor.exit()
        self.begin("the end")
        await_true(lambda: not self.server.count_unanswered(), "the last requests")
        self.server.thaw()
        for bystander in self.bystanders:
            bystander.exit()
        self.first.send("exit 0")
        await_true(lambda: self.process.poll() is not None, "the first process to end", self.patience_s)
        self.server.unmount()
        await_true(lambda: all(child.poll() is not None for child in self.children), "the job to end", self.patience_s)
        for path in filter(os.path.exists, (self.work / "errors", self.work / "source/errors")):
            path.write_bytes(RECOVERY_LINE.sub(b"", path.read_bytes()))
        self.results += [("status", self.process.returncode), ("stderr", (self.work / "errors").read_text()),
                         *sorted(files_below(self.work / "source").items())]

    def give_up(self, why):
        """Describes the supervisors, and frees everything that waits for the server."""
        with self.giving_up:
            if self.has_given_up:
                return
            self.has_given_up = True
            supervisors = self.supervisors()
            errors = (self.work / "errors").read_text()
            waits = [file_server.describe_waits(pid) for pid in (*supervisors, *(actor.pid for actor in self.actors))]
            traces = self.server.abort_for_backtraces(supervisors)
            self.complaints.append("\n".join([f"at '{self.step}': {why}", *traces, *waits, f"stderr: {errors}"]))

    def close(self):
        self.server.close()
        if self.has_given_up:
            processes.kill_all(set(processes.descendants()) - set(self.stage.node_pids()))
        for each in self.listener, *(actor.socket for actor in self.actors):
            each.close()
        for child in self.children:
            child.wait()
        self.complaints += self.stage.leftover_processes()

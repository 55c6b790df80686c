"""omxsup's own files and a job's outputs on a file server that is stopped while the job runs."""
import contextlib
import json
import os
import pathlib
import select
import signal
import subprocess

from context import guests_of, state_of, supervisor_of, wait_until
from denials import need_landlock
from exports import Python, need_fuse, three_hosts
from harness import processes
from harness.member import Member
from harness.wiretap import Wiretap
from interface import Script
from policy_rules import Evaluator, ask
from secure_links import expect_job, expect_refusal
from ssh_nodes import expect_echo, start_echo


class ServedHome:
    """bindfs shows `disk` as `path`, and caches nothing. The test itself uses only `disk`."""

    def __init__(self, ctx):
        need_fuse(ctx)
        self.ctx, self.script = ctx, Script(ctx)
        self.disk, self.path = (pathlib.Path(ctx.stage.directory, name) for name in ("disk", "served"))
        for directory in self.disk, self.path, self.disk / ".config", self.disk / ".config/omxsup":
            directory.mkdir()
            ctx.user.give(directory)
        # The directory that stands in for a served cache.
        subprocess.run(["mount", "-t", "tmpfs", "temporary", "/var/tmp"], check=True)
        self.environment = {"HOME": str(self.path), "XDG_CACHE_HOME": ""}

    def __enter__(self):
        options = "attr_timeout=0,entry_timeout=0,negative_timeout=0"
        self.server = subprocess.Popen(["bindfs", "-f", "-o", options, self.disk, self.path])
        wait_until(self.ctx, lambda: os.path.ismount(self.path), "bindfs does not mount")
        return self

    def __exit__(self, *_):
        self.server.send_signal(signal.SIGCONT)
        subprocess.run(["umount", "--force", "--lazy", self.path], check=True)
        self.server.kill()
        self.server.wait()

    @contextlib.contextmanager
    def stopped(self):
        self.server.send_signal(signal.SIGSTOP)
        wait_until(self.ctx, lambda: state_of(self.server.pid) == "T", "bindfs does not stop")
        yield
        self.server.send_signal(signal.SIGCONT)

    def await_request_of(self, pid):
        """Until a thread of that process waits for the server."""
        def waits():
            with contextlib.suppress(OSError):
                return any("request_wait_answer" in (task / "wchan").read_text()
                           for task in pathlib.Path(f"/proc/{pid}/task").iterdir())
        wait_until(self.ctx, waits, f"process {pid} does not wait for the server")

    def write_policy(self, text):
        draft = self.disk / ".config/omxsup/policy.new"
        draft.write_text(text)
        draft.chmod(0o644)
        self.ctx.user.give(draft)
        draft.rename(draft.with_suffix(".toml"))


def copy_keys(member, directory):
    """Its node may be writing a draft of one file."""
    files = [path for path in pathlib.Path(member.keys).iterdir() if path.suffix in ("", ".key")]
    subprocess.run(["cp", "-a", *files, directory], check=True)


def case_a_job_goes_on_while_its_home_directory_hangs(ctx):
    with ServedHome(ctx) as home:
        script = home.script
        here = Member(ctx.stage, "here").found()
        there = Member(ctx.stage, "there").join(here)
        copy_keys(here, home.disk / ".config/omxsup")
        home.write_policy('checkpoint-directory = "~"\n[[program]]\nmatch = "nothing"\nleave = false\n')
        job = Evaluator(script, "--on", here.node.address, "--wide", "--recover=auto", "--stats=/dev/null",
                        env=home.environment | {"PYTHONNOUSERSITE": "1"})
        with home.stopped():
            home.await_request_of(supervisor_of(job.pid))
            job.gives("os.system('nproc >/dev/null')", 0)
            script.call("checkpoint", job.pid)
            ctx.expect(script.row_of(job.pid).get("checkpoint_bytes"), "the process has no checkpoint")
            here.omxsup("migrate", job.pid, there.node.address)
            script.is_at(job.pid, "there")
        home.write_policy("[[program]]\nleave = false\n")
        script.is_at(job.pid, "home")
        script.ends(job.process, 0, err="is on a file server", given=b"")


def case_a_served_revocation_ends_a_link(ctx):
    with ServedHome(ctx) as home:
        here = Member(ctx.stage, "here").found()
        bad = Member(ctx.stage, "bad").join(here)
        keys = home.disk / ".config/omxsup"
        copy_keys(here, keys)
        job = home.script.start("run", "--on", bad.node.address, "sh", "-c", "echo ready; read line",
                                env=home.environment)
        home.script.says(job, "ready")
        home.script.call("cluster", "remove", "--force", "bad", env=home.environment)
        job.wait(ctx.stage.timeout_s)
        home.script.ends(job, 125, err="removed from the cluster")


def case_a_node_goes_on_while_its_home_directory_hangs(ctx):
    with ServedHome(ctx) as home:
        here = Member(ctx.stage, "here").found()
        there = Member(ctx.stage, "there")
        there.environment["XDG_CONFIG_HOME"] = str(home.path / ".config")
        there.join(here)
        bad = Member(ctx.stage, "bad").join(here)
        tap = Wiretap(there.node.address)
        job, _ = start_echo(ctx, here.words("run", "--on", tap.address))
        from_bad, _ = start_echo(ctx, bad.words("run", "--on", there.node.address))
        home.write_policy("[node]\nmax-jobs = 9\n")
        with home.stopped():
            os.kill(there.node.pid, signal.SIGHUP)
            connections = len(tap.connections)
            tap.flips[0] = True
            expect_echo(ctx, job, b"damaged")
            wait_until(ctx, lambda: len(tap.connections) > connections, "the damaged connection is still used")
            expect_echo(ctx, job, b"over a new connection")
            here.omxsup("cluster", "remove", "--force", "bad")
            wait_until(ctx, lambda: from_bad.poll() == 125, "the removed member's job goes on")
            expect_refusal(ctx, bad, there.node.address, "has been removed")
            expect_job(ctx, here, there.node.address)
        wait_until(ctx, lambda: "has reloaded its policy" in there.node.log(), "the policy is not reloaded")
        wait_until(ctx, lambda: any(home.disk.rglob("revoked")), "the revocation is not stored")
        home.write_policy("[node]\nmax-jobs = 1\n")
        there.omxsup("ctl", "reload")
        expect_refusal(ctx, here, there.node.address, "--max-jobs 1")
        job.stdin.close()
        ctx.expect(job.wait(ctx.stage.timeout_s) == 0, "the job has not ended well")
        there.stop_node()


def start_with_served_outputs(home, *options):
    reports = [f"--{name}={home.path}/{name}" for name in ("stats", "trace", "timeline")]
    redirect = ["sh", "-c", f'exec "$@" 2>{home.path}/errors', "sh"]
    job = Evaluator(home.script, *options, *reports, "--summary", before=redirect)
    # Its own descriptor would make its forks and its exit wait.
    job.gives("os.write(2, b'first\\n'), os.dup2(1, 2)", (6, 2))
    return job


def case_served_outputs_are_complete_at_the_exit(ctx):
    with ServedHome(ctx) as home:
        script = home.script
        alpha, beta = script.node("alpha"), script.node("beta")
        job = start_with_served_outputs(home, "--on", alpha.address)
        with home.stopped():
            job.gives("os.system('true')", 0)
            job.gives("(child := os.fork()) and 1 or __import__('time').sleep(1000)", 1)
            script.call("migrate", job.pid, beta.address)
            script.is_at(job.pid, "beta")
            job.gives("os.kill(child, 9), os.wait()[1], os.access('last', 0)", (None, 9, False))
            job.process.stdin.close()
            wait_until(ctx, lambda: not guests_of(job.pid) and state_of(job.pid) in "tZ", "it does not reach its exit")
            script.call("ps")
            ctx.expect(job.process.poll() is None, "the exit is reported before the outputs are written")
        ctx.expect(job.process.wait(ctx.stage.timeout_s) == 0, "the job fails")
        names = "stats", "trace", "timeline", "errors"
        stats, trace, timeline, errors = ((home.disk / name).read_text() for name in names)
        reports = json.loads("[" + stats.replace("}\n{", "},{") + "]")
        ctx.expect({report["node"] for report in reports} == {"alpha", "beta"}, f"the statistics are {stats!r}")
        ctx.expect('"last"' in trace, f"the trace ends with {trace[-300:]!r}")
        ctx.expect(timeline.rstrip().endswith("</svg>"), f"the timeline is {timeline!r}")
        ctx.expect(errors.startswith("first\nomxsup: "), f"standard error has {errors!r}")


def case_sigkill_ends_a_job_whose_outputs_hang(ctx):
    with ServedHome(ctx) as home:
        job = start_with_served_outputs(home, "--local-node")
        supervisor = os.pidfd_open(supervisor_of(job.pid))
        with home.stopped():
            job.gives("os.access('last', 0)", False)
            job.process.kill()
            ctx.expect(job.process.wait(ctx.stage.timeout_s) == -signal.SIGKILL, "the job has not been killed")
        select.select([supervisor], [], [], processes.PATIENCE_S)
        ctx.expect('"last"' in (home.disk / "trace").read_text(), "the end of the trace is lost")


def case_a_job_goes_on_while_omxsup_mount_hangs(ctx):
    with three_hosts(ctx) as hosts, Python(ctx, hosts, "--on", hosts.alpha.address) as guest:
        mount = next(pid for pid in processes.descendants()
                     if b"\0mount\0" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes())
        guest.does("import threading; f = open('mfs/alpha/scratch/f', 'w+b', 0); r = open(f.name, 'rb', 0)")
        os.kill(mount, signal.SIGSTOP)
        try:
            # Direct access needs no mount, but its traffic is reported there, and so is the close.
            guest.gives("sum(f.write(bytes(1 << 20)) for _ in range(16)), len(r.read(100))", (16 << 20, 100))
            guest.does("closing = threading.Thread(target=f.close); closing.start()")
            guest.gives("sum(len(open('/etc/passwd').read(1)) for _ in range(50)), closing.is_alive()", (50, True))
            ctx.expect(str(guest.process.pid) in hosts.cluster.omxsup("ps"), "ps does not list the guest")
        finally:
            os.kill(mount, signal.SIGCONT)
        guest.gives("closing.join(), os.stat('mfs/alpha/scratch/f').st_size", (None, 16 << 20))


def case_only_a_confined_program_waits_for_its_denied_paths(ctx):
    need_landlock(ctx)
    with ServedHome(ctx) as home:
        for name in "secret", "public":
            (home.disk / name).write_text(name)
        home.write_policy("[[program]]\nmatch = 'cat'\ndeny-paths = '~/secret'\n")
        job = Evaluator(home.script, "--local-node", env=home.environment | {"PYTHONNOUSERSITE": "1"})
        with home.stopped():
            child = int(ask(ctx, job.process, "(cat := os.popen('exec cat ~/secret ~/public 2>&1'))._proc.pid"))
            wait_until(ctx, lambda: processes.name_of(child) == "cat", "cat does not start")
            job.gives("os.system('true')", 0)
        job.gives("cat.read().split(': ')[-1].split()", ["Permission", "denied", "public"])
        home.script.ends(job.process, 0, given=b"")

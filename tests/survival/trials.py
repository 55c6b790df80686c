"""Runs one job natively, and then again and again in a cluster whose node is killed."""
import contextlib
import os
import pathlib
import pty
import re
import shlex
import shutil
import subprocess
import termios
import threading
import time
from typing import NamedTuple

from harness import flight_records, processes
from harness.cluster import Cluster
from harness.mortal_nodes import MortalCluster
from harness.outcome import Outcome, files_below

FINISHED, LOST, WRONG, HANGING, MISSED = "finished", "lost", "wrong", "hanging", "missed"
NODE = "lab7"
LOSS = re.compile(r"omxsup: (.*); process \d+ \(.*\) is lost")
RECOVERY = re.compile(r"omxsup: .* continues .* from its checkpoint")
# An exposed guest may be given up only after the grace period of a minute.
PATIENCE_S = 90
BALANCER_PATIENCE_S = 2.5
LOOK_S = 0.1
LOSS_STATUS = 125


class Verdict(NamedTuple):
    kind: str
    detail: str = ""


class Run:
    """A running job and its output."""

    def __init__(self, stage, job, prefix, **how):
        self.stage, self.job, self.began = stage, job, time.monotonic()
        words = [*prefix, *shlex.split(job.command)]
        if job.has_terminal:
            pairs = [pty.openpty()]
            stage.user.give(os.ttyname(pairs[0][1]))
            termios.tcsetwinsize(pairs[0][1], (24, 80))
            words = ["setsid", "--ctty", *words]
            how |= {"stdin": pairs[0][1], "start_new_session": False}
        else:
            pairs = [os.pipe(), os.pipe()]
            how |= {"stdin": subprocess.DEVNULL}
        self.process = stage.start(words, stdout=pairs[0][1], stderr=pairs[-1][1], **how)
        self.outputs = [bytearray() for _ in pairs]
        self.readers = [threading.Thread(target=self._collect, args=(pair[0], output), daemon=True)
                        for pair, output in zip(pairs, self.outputs)]
        for (_, far_end), reader in zip(pairs, self.readers):
            os.close(far_end)
            reader.start()

    @staticmethod
    def _collect(fd, output):
        with open(fd, "rb", 0) as stream, contextlib.suppress(OSError):  # A terminal ends with EIO.
            while more := stream.read(1 << 16):
                output += more

    def ends_within(self, seconds):
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(seconds)
        return self.process.returncode is not None

    def age_s(self):
        return time.monotonic() - self.began

    def errors(self):
        return self.outputs[-1].decode(errors="replace")

    def outcome(self):
        for reader in self.readers:
            reader.join(processes.PATIENCE_S)
        out = bytes(self.outputs[0])
        if self.job.has_terminal:  # There a line may appear again.
            out = b"\n".join(dict.fromkeys(re.findall(rb"result[\w ]*: \d+", out)))
        files = {name: file for name, file in files_below(self.stage.work).items() if name.startswith("out-")}
        return Outcome(out, b"", self.process.returncode, files)


class Trials:
    def __init__(self, stage, job, native_cpus=1):
        self.stage, self.job, self.native_cpus = stage, job, native_cpus
        self.home_cpu, self.node_cpu = sorted(os.sched_getaffinity(0))[:2]
        self.at_home = ["taskset", "-c", str(self.home_cpu)]
        self.sent_by_command = 0
        stage.fresh_work()
        for name, text in job.inputs().items():
            pathlib.Path(stage.work, name).write_text(text)
            stage.user.give(pathlib.Path(stage.work, name))
        self._natively(job._replace(command=job.preparation))
        self.inputs = set(pathlib.Path(stage.work).iterdir())
        self.native, self.native_s = self._natively(job)

    def _natively(self, job):
        cpus = ",".join(map(str, (self.home_cpu, self.node_cpu)[:self.native_cpus]))
        run = Run(self.stage, job, ["taskset", "-c", cpus])
        if not run.ends_within(10 * PATIENCE_S) or run.process.returncode != 0:
            raise RuntimeError(f"{job.command} fails natively:\n{run.errors()[-2000:]}")
        return run.outcome(), run.age_s()

    def _remove_results(self):
        for path in {*pathlib.Path(self.stage.work).iterdir(), *pathlib.Path(self.stage.events).iterdir()}:
            if path not in self.inputs:
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    def spread_once(self):
        """Returns the seconds of an undisturbed run, and the lines of its summary."""
        self._remove_results()
        with Cluster(self.stage, home_cpu=self.home_cpu) as cluster:
            MortalCluster(cluster, {NODE: ()}, self.node_cpu)
            words = [*self.at_home, self.stage.omxsup, "run", "--summary", *self.job.options, "--"]
            run = Run(self.stage, self.job, words, env=cluster.environment)
            has_ended, seconds = run.ends_within(PATIENCE_S + 5 * self.native_s), run.age_s()
            if differences := run.outcome().differences(self.native) if has_ended else ["it hangs"]:
                raise RuntimeError("\n".join([*differences, run.errors()[-1000:]]))
        return seconds, re.findall("omxsup: (.*)", run.errors())

    def kill_once(self, chance):
        self._remove_results()
        with Cluster(self.stage, home_cpu=self.home_cpu) as cluster:
            site = MortalCluster(cluster, {NODE: ()}, self.node_cpu)
            others = set(processes.descendants())
            run = Run(self.stage, self.job, [*self.at_home, self.stage.omxsup, "run", *self.job.options, "--"],
                      env=cluster.environment)
            self._await_guest(site, run, 0 if self.job.is_one_process else BALANCER_PATIENCE_S)
            # On two CPUs, a job of several processes ends in half its time on one.
            one_cpu_s = self.native_s * self.native_cpus
            # A lone process is killed before its last output, which exposes it until it has ended.
            latest_s = max(0.8 * one_cpu_s - run.age_s(), 0) if self.job.is_one_process else 0.35 * one_cpu_s
            run.ends_within(chance.uniform(0, latest_s))
            self._await_guest(site, run, BALANCER_PATIENCE_S / 2)
            # Otherwise the worker could still tell home of its guests' ends.
            site.nodes[NODE].freeze()
            guests = site.nodes[NODE].guest_count()
            site.nodes[NODE].kill()
            verdict = self._judge(run)
            if verdict.kind == FINISHED and guests < self.job.least_guests:
                verdict = Verdict(MISSED, f"only {guests} guests")
            processes.kill_all(set(processes.descendants()) - others)
            run.process.wait()
        processes.reap()
        return verdict

    def _goes_on(self, run):
        return not run.ends_within(LOOK_S) and run.age_s() < PATIENCE_S + 5 * self.native_s

    def _await_guest(self, site, run, balancer_patience_s):
        """The balancer leaves a lone process at home, and any process if the node's CPU is busy with other work."""
        until = time.monotonic() + balancer_patience_s
        least_ms = 100 * self.native_s if self.job.is_one_process else 50
        while self._goes_on(run):
            rows = site.rows()
            away = [pid for pid, row in rows.items() if row["place"] == NODE]
            if min(len(away), site.nodes[NODE].guest_count()) >= self.job.least_guests:
                return
            busy = [pid for pid, row in rows.items()
                    if row["cpu_ms"] >= least_ms and pid not in away and not processes.descendants(pid)]
            if busy and time.monotonic() > until:
                command = site.cluster.start(self.stage.omxsup, "migrate", max(busy), NODE)
                command.communicate(timeout=PATIENCE_S)
                self.sent_by_command += command.returncode == 0

    def _judge(self, run):
        while self._goes_on(run):
            pass
        outcome = run.outcome() if run.ends_within(0) else None
        if violations := flight_records.violations(self.stage.events):
            return Verdict(WRONG, "\n".join(violations))
        if not outcome:
            waiting = map(processes.describe, processes.descendants())
            return Verdict(HANGING, "\n".join([run.errors()[-1000:], *waiting]))
        if loss := LOSS.search(run.errors()):
            if run.process.returncode != LOSS_STATUS:
                return Verdict(WRONG, f"status {run.process.returncode} after {loss[0]}")
            return Verdict(LOST, loss[1].rpartition("no rollback is possible, because ")[2])
        if differences := outcome.differences(self.native):
            return Verdict(WRONG, "\n".join([*differences, run.errors()[-1000:]]))
        return Verdict(FINISHED if RECOVERY.search(run.errors()) else MISSED)

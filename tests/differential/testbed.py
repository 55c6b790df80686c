"""One user's cluster of home and two nodes, and the comparison of a job's run there with its native run."""
import collections
import contextlib
import itertools
import os
import pathlib
import subprocess
import time
from typing import NamedTuple

from harness import flight_records, processes
from harness.cluster import Cluster
from harness.mortal_nodes import MortalCluster
from harness.stage import Stage
from harness.user import User

from .jobs import name_of
from .places import PLACES, Place
from .play import Play
from .waiting import PATIENCE_S, AllowedLoss, Fault, await_true

NODE_OPTIONS = {"one": ("--piece-bytes=64M",),
                "two": ("--lanes=always", "--lazy-above=4M", "--without=write-tracking")}
# The kind of a failure that is the job's own: its native results depend on the order of its unordered turns.
AMBIGUOUS = "ambiguous"


class Failure(NamedTuple):
    step: int
    kind: str
    text: str
    events: list = []


class Testbed:
    def __init__(self, cluster, tools, skipped_places):
        self.cluster, self.stage, self.tools, self.skipped_places = cluster, cluster.stage, tools, skipped_places
        self.site = MortalCluster(cluster, NODE_OPTIONS, None)
        self.numbers = itertools.count()

    def start(self, words, directory, errors):
        return self.stage.start(words, cwd=directory, env=self.cluster.environment, stdin=subprocess.DEVNULL,
                                stdout=errors, stderr=errors)

    def omxsup(self, *words):
        """Returns the command's exit status and its complaint."""
        process = self.cluster.start(self.stage.omxsup, *words)
        try:
            errors = process.communicate(timeout=PATIENCE_S)[1]
        except subprocess.TimeoutExpired:
            process.kill()
            raise Fault("hang", f"omxsup {words[0]} does not end: {process.communicate()[1].decode()}") from None
        return process.returncode, errors.decode().strip()

    def await_supervisors(self, others):
        """Reaps what a job has left to this process. Returns complaints about supervisors that fail or stay."""
        known = {*others, *(daemon.process.pid for daemon in self.cluster.daemons),
                 *(host.init.pid for host in self.cluster.hosts)}
        complaints, left = [], []

        def are_gone():
            left[:] = [pid for pid in processes.descendants() if processes.parent_of(pid) == os.getpid()
                       and pid not in known]
            for pid in left:
                name = processes.name_of(pid)
                if (status := os.waitpid(pid, os.WNOHANG)[1]) and name == "omxsup":
                    complaints.append(f"a supervisor has ended with {os.waitstatus_to_exitcode(status)}")
            return not left
        try:
            await_true(are_gone, "the supervisors to end")
        except Fault:
            complaints += [f"left over: {processes.describe(pid)}" for pid in left]
            processes.kill_all(left)
        return complaints

    @contextlib.contextmanager
    def _place(self, settings):
        kind = Place if settings["place"] in self.skipped_places else PLACES[settings["place"]]
        directory = pathlib.Path(self.stage.directory, f"job{next(self.numbers)}")
        with contextlib.closing(kind(directory, self.tools)) as place:
            place.open(self.stage.user, settings["files"])
            yield place

    def _natively(self, job, reverses=False):
        with self._place(job.settings) as place, \
                contextlib.closing(Play(self, job.settings, place, True, reverses)) as play:
            return list(play.results(job.steps))

    def _in_cluster(self, job, native, reached):
        for path in pathlib.Path(self.stage.events).iterdir():
            path.unlink()
        with self._place(job.settings) as place:
            # omxsup treats a file by the age of its ctime, which cannot be set.
            time.sleep(float(job.settings["age"]))
            play, index = Play(self, job.settings, place, False), 0
            try:
                for results in play.results(job.steps):
                    if results is not None:
                        compare(results, native[index])
                        reached["compared results"] += len(results)
                    index += 1
                return None
            except AllowedLoss:
                reached["jobs that ended with the loss of an exposed process"] += 1
                return None
            except Fault as fault:
                said = play.errors.read_text()
                return Failure(index, fault.kind, str(fault) + f"\nThe job's stderr: {said}" * bool(said))
            finally:
                play.close()
                reached.update(play.reached)

    def check(self, job, reached=None):
        """Returns the first failure, or None."""
        reached = collections.Counter() if reached is None else reached
        native = self._natively(job)
        failure = self._in_cluster(job, native, reached)
        if not failure and (violations := flight_records.violations(self.stage.events)):
            failure = Failure(len(job.steps) - 1, "violation", "\n".join(violations))
        if job.settings["place"] not in self.skipped_places:
            reached[f"place: {job.settings['place']}"] += 1
        if (container := job.settings["container"]) != "none":
            reached[f"container: {container}"] += 1
            reached["container: opens of pinned files"] += reached["cache: opens of pinned files"]
        if not failure:
            return None
        for index, (one, other) in enumerate(zip(native[:failure.step + 1], self._natively(job, reverses=True))):
            try:
                compare(other, one)
            except Fault as fault:
                return Failure(index, AMBIGUOUS, f"two native runs differ: {fault}")
        return failure._replace(events=flight_records.last_events(self.stage.events))


def compare(results, native):
    got, wanted = collections.defaultdict(list), collections.defaultdict(list)
    for values, pairs in (got, results), (wanted, native):
        for what, result in pairs:
            values[what].append(result)
    for what in wanted | got:
        if got[what] != wanted[what]:
            shown = (" and then ".join(map(str, each[what])) or "nothing" for each in (got, wanted))
            raise Fault(name_of(what.rpartition(": ")[2]), "{} gives {}, but natively {}".format(what, *shown))


@contextlib.contextmanager
def testbed(binary, user_name, tools, skipped_places):
    stage = Stage(binary, User(user_name), PATIENCE_S)
    stage.fresh_work()
    try:
        with Cluster(stage) as cluster:
            bed = Testbed(cluster, tools, skipped_places)
            yield bed
            # A node that is asked to stop would first wait for the jobs whose link has been cut at their end.
            for node in bed.site.nodes.values():
                node.kill()
    finally:
        stage.remove()

"""Runs the steps of a job, natively or in the cluster. A step that names an absent process leaves that one out."""
import collections
import itertools
import os
import pathlib
import re
import shutil
import subprocess

from harness import processes
from harness.containers import CONTAINERS, with_image
from harness.outcome import files_below

from . import events
from .actors import Actor
from .job_output import JobOutput
from .jobs import FIRST, OUTSIDER, TRIAL, name_of
from .paths import LOST_TRIAL, count_own_work, count_served_calls, count_undone
from .waiting import PATIENCE_S, AllowedLoss, Fault

EXIT_STATUS = 7
# An exposed guest of a killed node may be reported lost only when that period ends.
GRACE = "--grace=20"
SEMAPHORE = f"differential-{os.getpid()}"


class Play:
    """Each method `step_NAME` runs one kind of step, and returns pairs of an operation and its result."""

    def __init__(self, testbed, settings, place, is_native, reverses=False):
        self.testbed, self.settings, self.place = testbed, settings, place
        self.is_native, self.reverses = is_native, reverses
        self.control = place.directory / "control"
        self.control.mkdir()
        self.futexes, self.stats = self.control / "futexes", self.control / "stats"
        self.futexes.write_bytes(bytes(4096))
        self.errors = JobOutput(self.control / "errors", testbed.stage.user, settings["stderr"] == "terminal")
        for path in self.control, self.futexes:
            testbed.stage.user.give(path)
        self.actors, self.processes = {}, {}
        self.reached = collections.Counter()
        self.last_kill, self.frozen_mount = None, None
        self.stalled, self.exposed_meanwhile = [], []
        self.gated_outsider = self.relays_by_futex = self.must_begin_again = False
        self.is_in_trial = self.is_lost = False
        # Each restore of the present job adds the job's id, and the pid of the command that the save has ended.
        self.save_file, self.restores = self.control / "save", []
        self.recovery_places = {"at home"}

    def results(self, steps):
        """Yields the results of each step, and at last the exit status and the files that are left.

        It yields None for a step that the loss of a trial has left without results to compare.
        """
        self._start(OUTSIDER)
        self._start(FIRST)
        for step in steps:
            try:
                yield self._play(step)
            except AllowedLoss:
                if not self.is_in_trial:
                    raise
                self._clean_up_after_loss()
                yield None
            self.errors.drain()
        if self.is_lost:
            raise AllowedLoss()
        ending = self._end_job() + self._end(OUTSIDER)
        yield ending + files_in(self.place.work)

    def _play(self, step):
        kind, *words = step.head.split()
        is_outsiders = kind == "do" and all(turn.process == OUTSIDER for turn in step.turns)
        if self.is_lost and not is_outsiders and kind != "end-trial":
            return None
        if kind in events.EVENTS:
            events.happen(self, step.head)
            return []
        turns = [turn for turn in step.turns if turn.process in self.actors]
        return getattr(self, "step_" + kind.replace("-", "_"))(*words, *[turns] * bool(step.turns))

    def _clean_up_after_loss(self):
        """The outsider goes on, and checks that what it has written is still there."""
        outsider = self.actors[OUTSIDER]
        if self.gated_outsider:
            outsider.open_gate("second")
            outsider.receive()
            outsider.close_gates()
        for actor in self.members():
            self.actors.pop(actor.name).close()
        del self.processes[FIRST]
        if complaints := self.testbed.await_supervisors([*self.place.helpers, outsider.pid]):
            raise Fault("supervisors", f"after a loss: {complaints}")
        count_served_calls(self.stats, self.reached)
        self.is_lost, self.gated_outsider, self.exposed_meanwhile = True, False, []
        self.reached[LOST_TRIAL] += 1

    def close_mount(self):
        mount, self.frozen_mount = self.frozen_mount, None
        if mount:
            mount.close()

    def close(self):
        processes.kill_all(self.stalled)
        self.close_mount()
        for actor in self.actors.values():
            actor.close()
        for process in self.processes.values():
            process.kill()
            process.wait()
        self.errors.close()
        pathlib.Path(f"/dev/shm/sem.{SEMAPHORE}").unlink(missing_ok=True)
        self.testbed.await_supervisors(self.place.helpers)
        count_served_calls(self.stats, self.reached)

    def members(self):
        return [actor for name, actor in self.actors.items() if name != OUTSIDER]

    def _start(self, name):
        self.actors[name] = Actor(self.control, name)
        words = [self.testbed.tools / "actor", self.control, name]
        if name == FIRST:
            words = self._container() + words
        if name == FIRST and not self.is_native:
            options = [f"--recover={self.settings['recover']}"] * (self.settings["recover"] != "auto")
            options += [f"--stats={self.stats}"] * (self.settings["stats"] == "yes")
            # With these, new programs and forks are held until the queue has answered.
            options += ["--wide", "--memory=8M"] * (self.settings["queue"] == "yes")
            words = [self.testbed.stage.omxsup, "run", GRACE, *options, "--", *words]
        with self.errors.open() as errors:
            self.processes[name] = self.testbed.start(words, self.place.work, errors)
        self._greet(name)

    def _container(self):
        kind = self.settings["container"]
        has_image = kind == "image" and self.settings["place"] == "images"
        return with_image(self.place.work / "image") if has_image else CONTAINERS.get(kind, [])

    def _greet(self, name):
        self.actors[name].greet(name != OUTSIDER and bool(self.restores or "--unshare-pid" in self._container()))

    def _end(self, name):
        self.actors[name].send({0: [f"exit {EXIT_STATUS}"]})
        if name in self.processes:
            try:
                results = [(f"{name}: exit", self.processes[name].wait(PATIENCE_S))]
            except subprocess.TimeoutExpired:
                raise Fault("hang", f"{name} does not exit") from None
            del self.processes[name]
        else:
            results = self._make(FIRST, [f"wait @{name}"])
        self.actors.pop(name).close()
        return results

    def _end_job(self):
        events.thaw(self)
        pid = self.processes[FIRST].pid
        results = [result for actor in reversed(self.members()) for result in self._end(actor.name)]
        complaints = self.testbed.await_supervisors([*self.place.helpers, self.actors[OUTSIDER].pid])
        count_served_calls(self.stats, self.reached)
        self._check_records_of_restores(pid)
        return results + [("supervisors", complaints), ("stderr", self._stderr_without_recoveries()),
                          ("recorded status and losses", (EXIT_STATUS, 0) if self.is_native else self._record_of(pid))]

    def _check_records_of_restores(self, last_pid):
        """Each save ends one record, and its restore begins another with the same id."""
        restores, self.restores = self.restores, []
        records = self.testbed.cluster.json("jobs", "--all") if restores else []
        for (job, before), after in zip(restores, [pid for _, pid in restores[1:]] + [last_pid]):
            states = {record["pid"]: record["state"] for record in records if record["id"] == job}
            if states.get(before) != "saved" or after not in states:
                raise Fault("history", f"job {job} was saved as {before} and restored as {after}, but has {states}")

    def _record_of(self, pid):
        """Only a command that has ended untraced may lack its status."""
        record = self.testbed.cluster.json("jobs", pid)
        is_excused = record["partial"] and record["exit_status"] is record["signal"] is None
        return EXIT_STATUS if is_excused else record["exit_status"], record["lost"]

    def _stderr_without_recoveries(self):
        text, _ = self.errors.take_out_repeats()
        return re.sub(rf"^omxsup: .* continues ({'|'.join(self.recovery_places)}) from .*\n", "", text, flags=re.M)

    def _resolve(self, process, operation):
        """Without its process, @B names a pid that cannot exist. The programs to copy are in the tools' directory."""
        def pid_of(match):
            actor = self.actors.get(match[1])
            return str(1 << 30 if not actor else actor.pid if process == OUTSIDER else actor.own_pid)
        operation = operation.replace("$semaphore", SEMAPHORE)
        return re.sub(r"@([A-Z])", pid_of, operation).replace("$tools", str(self.testbed.tools))

    def _send(self, lines, flags="", rounds=1):
        """`lines` maps (process, thread) to operations. All of them run at the same time."""
        for process in dict.fromkeys(process for process, _ in lines):
            self.actors[process].send({thread: [self._resolve(process, each) for each in operations]
                                       for (owner, thread), operations in lines.items() if owner == process},
                                      flags, rounds)

    def _receive(self, lines):
        """Returns when each process began, and the results of each line."""
        answers = {process: self.actors[process].receive() for process in dict.fromkeys(name for name, _ in lines)}
        results = {(process, thread): [(f"{process}{f'.{thread}' * bool(thread)}: {operation}", result)
                                       for operation, result in zip(operations, answers[process][1][thread])]
                   for (process, thread), operations in lines.items()}
        return {process: answer[0] for process, answer in answers.items()}, results

    def _run(self, lines, flags="", rounds=1):
        self._send(lines, flags, rounds)
        return self._receive(lines)[1]

    def _make(self, process, operations):
        return self._run({(process, 0): operations})[process, 0]

    def step_do(self, turns, flags=""):
        """The turns follow one another, and the test passes each on through pipes."""
        return [result for turn in turns
                for result in self._run({line_of(turn): turn.operations}, flags)[line_of(turn)]]

    def step_exec(self, turns):
        """Likewise, but each process first executes its program again."""
        return self.step_do(turns, "e")

    def step_fork(self, name):
        """The first process makes a child, which inherits its descriptors."""
        if name in self.actors:
            return []
        self.actors[name] = Actor(self.control, name)
        results = self._make(FIRST, [f"fork {name}"])
        self._greet(name)
        return results

    def step_exit(self, name):
        return self._end(name) if name in self.actors else []

    def step_restart(self):
        """The job ends, and a new one begins with the same files."""
        results = self._end_job()
        self.place.between_jobs()
        self._start(FIRST)
        return results

    def step_trial(self):
        """It begins a trial, in a job that has done nothing yet."""
        self.is_in_trial = True
        (self.place.work / TRIAL).mkdir(exist_ok=True)
        self.testbed.stage.user.give(self.place.work / TRIAL)
        return []

    def step_end_trial(self):
        """A new job begins, and finds no trace of the trial."""
        results = None if self.is_lost else self._end_job() + files_in(self.place.work / TRIAL)
        if self.is_in_trial:
            shutil.rmtree(self.place.work / TRIAL)
        self.errors.clear()
        self.is_in_trial = self.is_lost = False
        self._start(FIRST)
        return results

    def step_relay(self, means, rounds, *event_and_turns):
        """The actors pass the turn on among themselves, by a pipe, pipev (with vectors), signal or futex.

        An event may happen meanwhile.
        """
        *event, turns = event_and_turns
        lines = {}
        for position, turn in enumerate(turns):
            following = (position + 1) % len(turns)
            post = f"post {means} {following} @{turns[following].process} ../control/futexes"
            wait = f"await {means} {position} ../control/futexes"
            lines[line_of(turn)] = [wait, *turn.operations, post] if position else [*turn.operations, post, wait]
        self._send(lines, rounds=int(rounds))
        self.relays_by_futex = means == "futex"
        if event:
            events.happen(self, " ".join(event))
        self.relays_by_futex = False
        return flatten(self._receive(lines)[1])

    def step_together(self, *event_and_turns):
        """The turns run at the same time, because each waits for the others. An event may happen meanwhile."""
        *event, turns = event_and_turns
        if len(turns) < 2:
            return []
        lines = {line_of(turn): turn.operations for turn in turns}
        self._send(lines)
        if event:
            events.happen(self, " ".join(event))
        return flatten(self._receive(lines)[1])

    def step_race(self, rounds, turns):
        """In each round two threads make the first two turns at once. The second thread then makes the third turn.

        The results of the second turn may be those from before or after the first, and are not compared.
        """
        if not turns:
            return []
        change, during, after = turns
        results = self._run({line_of(change): ["meet", *change.operations, "meet"],
                             line_of(during): ["meet", *during.operations, "meet", *after.operations]},
                            rounds=int(rounds))
        return results[line_of(change)] + results[line_of(during)][1 + len(during.operations):]

    def step_unordered(self, start, pace, *words_and_turns):
        """Turns whose results do not depend on their order, apart from who takes which record. Events follow them.

        The processes wait at a gate before and after their turns. That is no effect, so a rollback repeats the turn.
        `start` is checkpoint (of all guests at the first gate), exec (before that gate) or plain. With the `pace`
        staggered, a turn begins when the previous one has ended. With at-once all begin together, and with hurried the
        events do not wait for their end. The pace in-order is staggered, but there the order matters: the last turn
        changes what the others have read.
        """
        *words, turns = words_and_turns
        lines = {line_of(turn): turn.operations for turn in turns}
        actors = [self.actors[name] for name in dict.fromkeys(turn.process for turn in turns)]
        self._send(lines, "eg" if start == "exec" else "g")
        for actor in actors:
            actor.await_gate("first")
        if start == "checkpoint":
            events.happen(self, "checkpoint")
        for actor in reversed(actors) if self.reverses and pace != "in-order" else actors:
            actor.open_gate("first")
            if pace in ("staggered", "in-order") or self.is_native:
                actor.await_gate("second")
        for actor in actors if pace != "hurried" else []:
            actor.await_gate("second")
        self.last_kill, self.gated_outsider = None, self.actors[OUTSIDER] in actors
        self.exposed_meanwhile = self._exposed_by(turns, actors, pace)
        for event in filter(None, " ".join(words).split(",")):
            events.happen(self, event)
        self.gated_outsider, self.exposed_meanwhile = False, []
        for actor in actors:
            actor.open_gate("second")
        begun, results = self._receive(lines)
        for actor in actors:
            actor.close_gates()
        for turn in turns if self.last_kill and pace != "hurried" else []:
            if begun[turn.process] > self.last_kill:
                count_undone(turn.operations, self.reached)
        if self.must_begin_again:
            self._check_new_beginning(begun, results, is_whole=pace != "hurried")
        return pool_takes(flatten(results))

    def _exposed_by(self, turns, actors, pace):
        """The actors that a turn may expose in every mode, after they have been shown as protected."""
        if pace == "in-order":
            return actors[:-1]
        pokes = [(turn.process, operation.split()[1].removeprefix("@")) for turn in turns
                 for operation in turn.operations if pace == "hurried" and name_of(operation) == "poke"]
        return [self.actors[name] for pair in pokes for name in pair if name in self.actors]

    def _check_new_beginning(self, begun, results, is_whole):
        self.must_begin_again = False
        for (process, _), pairs in results.items():
            if process != OUTSIDER and begun[process] < self.last_kill:
                raise Fault("checkpoint", f"{process} has needed a checkpoint, although it could begin again")
            if process != OUTSIDER and is_whole:
                count_own_work(pairs, self.reached)

    def step_awaited(self, *words_and_turns):
        """As `unordered exec at-once`, for a child that exits afterwards. The first process waits for it meanwhile."""
        *events_to_come, turns = words_and_turns
        if not turns:
            return []
        name = turns[0].process
        waiting = {(FIRST, 0): [f"wait @{name}"]}
        self._send(waiting)
        self.actors[FIRST].await_wait4()
        results = self.step_unordered("exec", "at-once", *events_to_come, turns)
        self.actors[name].send({0: [f"exit {EXIT_STATUS}"]})
        results += flatten(self._receive(waiting)[1])
        self.actors.pop(name).close()
        return results


def files_in(directory):
    return [(f"file {path}", facts) for path, facts in sorted(files_below(directory).items())]


def line_of(turn):
    return turn.process, turn.thread


def flatten(results):
    return list(itertools.chain.from_iterable(results.values()))


def pool_takes(results):
    """Any process may get any record of a shared input, but together they must get each one once."""
    takes = [pair for pair in results if name_of(pair[0].partition(": ")[2]) == "take"]
    return [pair for pair in results if pair not in takes] + [("all: take", sorted(result for _, result in takes))]

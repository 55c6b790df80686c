"""The events `save` and `restore`. saved_jobs.py puts them into jobs."""
import contextlib
import os
import pathlib
import re
import signal
import subprocess

from harness import processes

from .events import event, move, rows_of
from .jobs import FIRST, OUTSIDER
from .obstacles import has_an_obstacle, has_thread_with_own_table
from .paths import REBOOT, REFUSAL, RESTORE, SAVE, SAVE_OF_RESTORED
from .places import Overlay
from .play import GRACE
from .waiting import PATIENCE_S, Fault, await_true

ABOUT_A_DESCRIPTOR = re.compile(r"process (\d+) \(.*?\): descriptor (\d+) is (.*)")
# Under always, a guest that is back on its node may at once make a call that no checkpoint covers, such as a fork.
RETURNS_UNDER_ALWAYS = r"must always be recoverable, and (no checkpoint can cover its call|it reads files)"


def is_open_in(pid, link):
    for other in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if other.samefile(link):
                return True
    return False


def may_open_again(play, link):
    letters = {os.O_RDONLY: "r", os.O_WRONLY: "rw", os.O_RDWR: "rw"}
    flags = re.search(r"flags:\t(\d+)", (link.parent.with_name("fdinfo") / link.name).read_text())[1]
    return all(subprocess.run(["test", f"-{letter}", link.readlink()], preexec_fn=play.testbed.stage.user.become)
               .returncode == 0 for letter in letters[int(flags, 8) & os.O_ACCMODE])


def documented_reason(play, said):
    """The item of docs/reference/saving.md that the refusal names, provided that it is true of the job."""
    if play.settings["container"] != "none" and re.search("as in a container|is pid 1|has another user", said):
        return "a container"
    if re.search(rf"/dev/shm/sem\..* is shared with process {play.actors[OUTSIDER].pid},", said):
        return "a semaphore that the outsider has"
    if re.search("thread has its own|in an unusual way", said) \
            and any(has_thread_with_own_table(actor.pid) for actor in play.members()):
        return "a thread with its own table"
    if about := ABOUT_A_DESCRIPTOR.search(said):
        link, what = pathlib.Path(f"/proc/{about[1]}/fd/{about[2]}"), about[3]
        if "outside the job" in what and is_open_in(play.actors[OUTSIDER].pid, link):
            return "a pipe to the outside" if link.is_fifo() else "a deleted file that the outsider has"
        if re.search("cannot be|could not be", what) and not may_open_again(play, link):
            return "a file that cannot be opened again"
        if "an overlay that is being listed" in what and isinstance(play.place, Overlay):
            return "a listing on overlayfs"
        if "out of reach" in what and play.settings["place"] == "fuse" and not link.exists():
            return "a deleted file that its server has forgotten"
    raise Fault("refusal", said)


def attempt(play, *options):
    """Returns whether the job is saved."""
    status, said = play.testbed.omxsup("save", *options, play.processes[FIRST].pid, play.save_file)
    if status == 0:
        play.reached[SAVE_OF_RESTORED] += bool(play.restores)
        return True
    if "is locked" in said and "--save-secrets" not in options:
        play.reached[f"{REFUSAL} locked memory"] += 1
        return attempt(play, "--save-secrets", *options)
    play.reached[f"{REFUSAL} {documented_reason(play, said)}"] += 1
    return False


@contextlib.contextmanager
def disconnected(play):
    """Meanwhile the channels of the job's actors are pipes within the job."""
    for actor in play.members():
        actor.disconnect()
    try:
        yield
    finally:
        for actor in play.members():
            actor.connect()


def places_of(play):
    """Where the processes must be after the event. A shared mapping may rightly keep them at home."""
    if play.relays_by_futex:
        return {}
    rows = rows_of(play)
    return {actor: rows[actor]["place"] if actor in rows else "home" for actor in play.members()}


def await_return(play, places):
    def may_be_at_home(actor):
        why = rows_of(play).get(actor, {}).get("why") or ""
        # In /proc, a mapping of one twin may be one of the other, and in doubt a process stays at home.
        maps_twins = play.place.has_twins and f"process {actor.pid} also uses a file that it maps shared" in why
        return has_an_obstacle(actor.pid) or maps_twins or re.search(RETURNS_UNDER_ALWAYS, why)

    def are_back():
        now = places_of(play)
        return all(now[actor] == place or (now[actor] == "home" and may_be_at_home(actor))
                   for actor, place in places.items() if place != "home")
    await_true(are_back, "the guests to return to their nodes after a save", 0.05)


def describe_file(play):
    saved = play.testbed.cluster.json("restore", "--info", play.save_file)
    if missing := {actor.own_pid for actor in play.members()} - {process["pid"] for process in saved["processes"]}:
        raise Fault("save", f"the file lacks the processes {missing}")
    return saved


@event
def save(play):
    """The job runs on."""
    places = places_of(play)
    with disconnected(play):
        if attempt(play):
            describe_file(play)
            play.reached[SAVE] += 1
    await_return(play, places)


@event
def save_in_vain(play):
    """The job has a pipe to the outsider, so not even --exit may harm it."""
    places = places_of(play)
    with disconnected(play):
        if attempt(play, "--exit"):
            raise Fault("no refusal", "a job with a pipe to the outside is saved")
    await_return(play, places)


@event
def restore(play, between="at-once"):
    """The job is saved and ended, and then restored. `between` is at-once, or reboot for new daemons on all hosts."""
    if play.gated_outsider:
        play.actors[OUTSIDER].await_gate("second")  # It must not change the job's files while that is away.
    places = places_of(play)
    with disconnected(play):
        is_saved = attempt(play, "--exit")
    if not is_saved:
        return await_return(play, places)
    await_end(play)
    if between == "reboot":
        if complaints := play.testbed.await_supervisors([*play.place.helpers, play.actors[OUTSIDER].pid]):
            raise Fault("supervisors", f"after a save: {complaints}")
        play.testbed.site.restart()
        play.reached[REBOOT] += 1
    check_file_is_kept(play)
    start_again(play)
    # A restore drops the pins, and later steps rely on them.
    for actor, place in places.items():
        move(play, place, actor.name)
    play.reached[RESTORE] += 1


def await_end(play):
    if living := [actor.name for actor in play.members() if not actor.has_ended()]:
        raise Fault("save", f"{living} run on after save --exit")
    try:
        status = play.processes[FIRST].wait(PATIENCE_S)
    except subprocess.TimeoutExpired:
        raise Fault("hang", "the command of a saved job does not end") from None
    if status != -signal.SIGKILL:
        raise Fault("save", f"the command of a saved job has ended with {status}")


def check_file_is_kept(play):
    """The job's record names it, and no new job may take it."""
    record = play.testbed.cluster.json("jobs", play.processes[FIRST].pid)
    if record["save_file"] != str(play.save_file):
        raise Fault("history", f"the record of a saved job is {record}")
    status, said = play.testbed.omxsup("run", "--save-to", play.save_file, "true")
    if status != 125 or "has not finished" not in said:
        raise Fault("rerun", f"a new job with the same file ends with {status}: {said}")


def start_again(play):
    testbed = play.testbed
    play.restores.append((describe_file(play)["id"], play.processes[FIRST].pid))
    words = [testbed.stage.omxsup, "restore", GRACE, play.save_file]
    with play.errors.open() as errors:
        command = play.processes[FIRST] = testbed.start(words, "/", errors)

    def find_members():
        if command.poll() is not None:
            raise Fault("restore", f"restore has ended with {command.returncode}")
        listed = testbed.site.rows().keys() & processes.descendants(command.pid)
        pids = {processes.innermost_pid(pid): pid for pid in listed}
        return all(actor.own_pid in pids for actor in play.members()) and pids
    pids = await_true(find_members, "the restored processes", 0.05)
    for actor in play.members():
        actor.follow(pids[actor.own_pid])

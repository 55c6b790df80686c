"""Saved and restored jobs among their surroundings: nodes, clocks, libraries, terminals and the queue."""
import contextlib
import os
import re
import select
import signal

from context import guests_of, wait_until
from harness import processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from hosts import as_user
from saving import ANSWERS, MAY_HAVE_RUN_ON, PYTHON, QUIET, TWO_CHILDREN, Saves
from task_queue import LARGE
from terminal import PROMPT, Terminal
from ushering import tight_home

# `ticks` says whether every clock has gone forwards since its last call, and by less than any offset of a test.
CLOCKS = """def read_clocks():
    return (time.monotonic(), time.clock_gettime(time.CLOCK_BOOTTIME), time.time(), time.process_time(),
            time.thread_time(), sum(os.times()[:2]))
while time.process_time() < 0.3: pass
readings = [read_clocks()]
def ticks():
    readings.append(read_clocks())
    select.select([], [], [], 0.001), time.sleep(0.001)
    return all(0 <= new - old < 500 for old, new in zip(*readings[-2:])) or readings[-2:]
"""


def case_a_process_in_no_job_is_saved_with_its_descendants(ctx):
    saves = Saves(ctx)
    job = saves.answerer("import subprocess; cat = subprocess.Popen('cat', stdin=-1, stdout=-1)")
    pids = [job.pid, int(saves.ask(job, "cat.pid"))]
    ctx.expect(re.search(r"\(2 processes, [\d.]+ MiB\), and runs on$", said := saves.save(job.pid)), said)
    ctx.expect(not any(map(processes.tracer_of, pids)), "the processes are still traced after the save")
    saves.save_and_end(job)
    ctx.complaints += ctx.stage.leftover_processes()
    job = saves.restore()
    saves.answers(job, "[os.getpid(), cat.pid]", pids)
    saves.answers(job, "cat.communicate(b'echo')[0], cat.returncode", (b"echo", 0))
    saves.finish(job)


def case_an_attached_job_is_saved(ctx):
    saves = Saves(ctx)
    job = saves.answerer("word = 'kept'")
    attach = saves.start("attach", job.pid, *saves.on_node(), "--name=late")
    saves.says(attach, rf"{job.pid} is away")
    saves.save("late")
    saves.await_guest(job.pid)
    saves.save("late", "--exit")
    saves.ends(job, -signal.SIGKILL)
    saves.ends(attach, 0)
    job = saves.restored()
    ctx.expect([each["name"] for each in saves.jobs()] == ["late"], f"the jobs are {saves.jobs()}")
    saves.answers(job, "word", "kept")
    saves.finish(job)


def case_an_orphan_of_a_job_is_saved(ctx):
    saves = Saves(ctx)
    job = saves.answerer("ours, its = socket.socketpair()\nif os.fork() == 0:\n    os.setsid()\n"
                         "    os.fork() or its.send(its.recv(9).upper())\n    os._exit(0)\nos.wait()", *saves.on_node())
    saves.save_and_end(job)
    ctx.complaints += ctx.stage.leftover_processes()
    job = saves.restore()
    saves.answers(job, "ours.send(b'echo') and ours.recv(9)", b"ECHO")
    saves.finish(job)


def case_guests_return_to_their_nodes_after_a_save(ctx):
    saves = Saves(ctx)
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job = saves.ready(site.run("--", *PYTHON, "-c", ANSWERS, TWO_CHILDREN))
        places = dict(zip(eval(saves.ask(job, "children")), site.nodes))
        for pid, name in places.items():
            site.send(pid, name)
        site.cluster.omxsup("save", job.pid, saves.file)
        for pid, name in places.items():
            site.await_row(pid, f"the return to {name}", place=name)
        ctx.expect(site.rows()[job.pid]["place"] == "home", "the save has sent a process away from home")
        saves.answers(job, "[os.kill(pid, 15) or os.wait()[1] for pid in children]", [15, 15])
        saves.finish(job)


def case_a_restored_job_moves_and_is_saved_again(ctx):
    saves = Saves(ctx)
    with mortal_cluster(ctx, lab7=()) as site:
        job = saves.ready(site.run("--name=sweep", "--", *PYTHON, "-c", ANSWERS, CLOCKS))
        first_pid, [first] = job.pid, site.cluster.json("jobs")
        # Before a restore, `migrate PID home` detaches the process, whose CPU clocks then lose the node's part.
        for question in "bool(ticks()), os.getpid()", "ticks(), os.getpid()":
            [pid] = await_value(site.rows, lambda rows: len(rows) == 1, "the process to be listed")
            for place in "lab7", "home", "lab7":
                site.cluster.omxsup("migrate", pid, place)
                saves.answers(job, question, (True, first_pid))
            site.cluster.omxsup("save", "--exit", "sweep", saves.file)
            saves.ends(job, -signal.SIGKILL, err=QUIET)
            await_value(lambda: site.cluster.json("jobs", first["id"])["state"], "saved".__eq__, "the job's record")
            job = site.cluster.start(ctx.stage.omxsup, "restore", saves.file)
            saves.answers(job, "ticks(), os.getpid()", (True, first_pid))
        [listed] = site.cluster.json("jobs")
        ctx.expect((listed["id"], listed["name"]) == (first["id"], "sweep"), f"the restored job is {listed}")
        await_value(lambda: site.cluster.json("why", *site.rows())["balanced"], bool, "the job to be balanced")
        saves.finish(job)


@contextlib.contextmanager
def other_boot(ctx, offset_s):
    """Gives the arguments that start a command under another boot id, and with clocks that are ahead."""
    if os.getuid() != 0:
        ctx.skip("a time namespace without a user namespace needs root")
    boot_id = os.path.join(ctx.stage.directory, "boot_id")
    with open(boot_id, "w") as file:
        file.write("00000000-0000-4000-8000-000000000000\n")
    boot = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && echo $$ && exec cat'
    holder = ctx.start(["unshare", "--mount", "--time", f"--monotonic={offset_s}", f"--boottime={2 * offset_s}",
                        "--fork", "sh", "-c", boot, boot_id], preexec_fn=None)
    enter = ["nsenter", f"--target={int(holder.stdout.readline())}", "--time"]
    yield enter
    holder.communicate()


def case_clocks_go_on_after_a_reboot(ctx):
    saves = Saves(ctx)
    with other_boot(ctx, 1_000_000) as enter:
        ahead = {"before": [*enter, *as_user(ctx.user)], "preexec_fn": None}
        for saved_in, restored_in in (ahead, {}), ({}, ahead):
            job = saves.answerer(CLOCKS, **saved_in)
            saves.save_and_end(job, **saved_in)
            for place in ("--home",), saves.on_node():
                job = saves.restore(*place, **restored_in)
                saves.answers(job, "ticks()", True)
                for row in saves.rows() if place != ("--home",) else []:
                    saves.is_at(row["pid"], "testnode")
                    saves.answers(job, "ticks()", True)
                saves.finish(job)


def case_a_temporary_file_is_made_again_after_a_reboot(ctx):
    saves = Saves(ctx)
    if not ctx.stage.directory.startswith("/tmp/"):
        ctx.skip("the test's directory is not in /tmp")
    scratch = saves.file.with_name("scratch")
    with other_boot(ctx, 0) as enter:
        earlier = {"before": [*enter, "--mount", f"--wd={saves.work}", *as_user(ctx.user)], "preexec_fn": None}
        job = saves.answerer(f"file = open('{scratch}', 'w+b', 0); file.write(b'old')", **earlier)
        saves.save(job.pid, **earlier)
        saves.finish(job)
    scratch.unlink()
    job = saves.restore()
    saves.answers(job, "file.write(b'new')", 3)
    saves.finish(job)
    ctx.expect(scratch.read_text() == "oldnew", f"the file holds {scratch.read_text()!r}")


def case_a_job_is_restored_with_the_library_that_it_had(ctx):
    saves = Saves(ctx)

    def install(version):
        # The function is pages away from all that the loader touches.
        saves.write("version.c", f"const char table[1 << 20] = {{[1 << 19] = {version}}};\n"
                                 "int version(int at) { return table[at]; }\n")
        saves.ends(ctx.start(["sh", "-c", "cc -shared -fPIC version.c -o new.so && mv new.so version.so"]), 0)
    install(1)
    for version, is_replaced_before_the_save in (1, False), (2, True):
        job = saves.answerer("library = ctypes.CDLL('./version.so')", *saves.on_node())
        if is_replaced_before_the_save:
            install(version + 1)
        saves.save_and_end(job)
        if not is_replaced_before_the_save:
            install(version + 1)
        for place in (), saves.on_node():
            job = saves.restored(*place)
            if place:
                wait_until(ctx, lambda: [row["place"] for row in saves.rows()] == ["testnode"], "it stays at home")
            saves.answers(job, "library.version(1 << 19)", version)
            saves.finish(job, err=MAY_HAVE_RUN_ON if is_replaced_before_the_save else "version.so: it has changed")
            ctx.complaints += ctx.stage.leftover_processes()


def case_a_restored_job_gets_the_streams_and_signals_of_restore(ctx):
    saves = Saves(ctx)
    with open(saves.write("errors", ""), "w") as errors:
        job = saves.answerer("signal.signal(signal.SIGUSR1, lambda *_: os.write(1, b'USR1\\n'))", stderr=errors)
    saves.answers(job, "os.write(2, b'before ')", 7)
    saves.save(job.pid, "--exit")
    job.communicate()
    for number in signal.SIGTERM, signal.SIGKILL:
        job = saves.restore()
        saves.answers(job, "6 * 7", 42)
        job.send_signal(signal.SIGUSR1)
        saves.says(job, "USR1")
        job.send_signal(number)
        job.wait(ctx.stage.timeout_s)
        ctx.complaints += ctx.stage.leftover_processes()
        saves.ends(job, -number, err=MAY_HAVE_RUN_ON)
    saves.ends(saves.restore(), 7, out=r"\A5\n\Z", err=MAY_HAVE_RUN_ON, given=b"os.write(2, b'after')\n")
    ctx.expect((said := (saves.work / "errors").read_text()) == "before after", f"the redirected stream has {said!r}")


def case_a_guest_is_saved_in_a_write_that_nobody_reads(ctx):
    saves = Saves(ctx)
    data = b"".join(b"%07d\n" % number for number in range(400_000))
    job = saves.start("run", *saves.on_node(), "--", *PYTHON, "-c",
                      "import os; os.write(2, b'%d' % os.write(1, b''.join(b'%07d\\n' % n for n in range(400_000))))")
    select.select([job.stdout], [], [], ctx.stage.timeout_s)
    ctx.expect(guests_of(job.pid), "the writer is no guest")
    saves.save(job.pid)
    before = saves.save_and_end(job)
    after, _ = saves.ends(saves.restore(), 0, err=rf"\A{len(data)}\Z")
    ctx.expect((before + after).encode() == data, f"it has written {len(before)} and {len(after)} of {len(data)} bytes")


def case_a_restored_job_has_the_terminal_of_restore(ctx):
    saves = Saves(ctx)
    saves.write("asks.py", "import os\nprint('pid', os.getpid())\nwhile True:\n    try:\n"
                           "        print('got', input().upper(), os.tcgetpgrp(0) == os.getpgrp())\n"
                           "    except KeyboardInterrupt:\n        print('interrupted')\n"
                           "    except EOFError:\n        raise SystemExit(7)\n")

    def play(terminal, *steps):
        for keys, pattern in steps:
            os.write(terminal.master, keys.encode())
            if not terminal.wait_for(pattern):
                raise RuntimeError(terminal.transcript())
    shell = ["/bin/bash", "--norc", "--noediting", "-i"]
    terminal = Terminal(ctx.stage, shell)
    play(terminal, ("", PROMPT), (f"{ctx.stage.omxsup} run --name=asks {' '.join(saves.on_node())} "
                                  f"{' '.join(PYTHON)} asks.py\n", r"pid \d+"), ("one\n", "got ONE True"))
    saves.save("asks")
    play(terminal, ("two\n", "got TWO True"))
    saves.save("asks", "--exit")
    play(terminal, ("", "Killed"))
    terminal.close()
    terminal = Terminal(ctx.stage, shell)
    play(terminal, ("", PROMPT), (f"{ctx.stage.omxsup} restore {saves.file}\nthree\n", "got THREE True"))
    # Python would put off a ^C that comes just before its read.
    [reader] = [pid for pid in processes.descendants(terminal.pid) if processes.name_of(pid) == "python3"]
    await_value(lambda: processes.describe(reader), lambda state: "syscall=0 " in state, "its next read")
    play(terminal, ("\x03", "interrupted"), ("\x1a", "Stopped"), ("", PROMPT), ("echo $((6 * 7))\n", "42"),
         ("fg; echo status $?\nfour\n", "got FOUR True"), ("\x04", "status 7"))
    terminal.close()


def case_tasks_in_the_queue_are_saved_and_keep_waiting(ctx):
    saves = Saves(ctx)
    with tight_home(ctx, 220) as site:
        def await_queue(when):
            await_value(lambda: [(each["running"] > 0, each["waiting"]) for each in site.cluster.json("jobs")],
                        [(True, 1)].__eq__, f"one task to wait {when}")

        def end_task():
            [pid] = [pid for pid in processes.descendants(job.pid) if processes.handles(pid, signal.SIGUSR1)
                     and processes.name_of(pid) == "perl"]
            os.kill(pid, signal.SIGUSR1)
        job = site.cluster.start(ctx.stage.omxsup, "run", "--memory=110M", "sh", "-c",
                                 'perl -e "$0" & perl -e "$0" & wait; exit 7', LARGE)
        saves.says(job, r"\d+")
        await_queue("before the save")
        site.cluster.omxsup("save", job.pid, saves.file)
        await_queue("after the save")
        site.cluster.omxsup("save", "--exit", job.pid, saves.file)
        saves.ends(job, -signal.SIGKILL, out=r"\A\Z")
        job = site.cluster.start(ctx.stage.omxsup, "restore", saves.file)
        await_queue("after the restore")
        end_task()
        saves.says(job, r"\d+")
        end_task()
        saves.finish(job)

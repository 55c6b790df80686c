"""Jobs can be listed, cancelled and looked up after their end (docs/guide/jobs.md)."""
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

from context import read_line, state_of, supervisor_of, wait_until
from harness import isolation, processes
from harness.cluster import await_value
from harness.mortal_nodes import mortal_cluster
from interface import Script, typed
from risk_reports import PYTHON, errors_at_end, start_pool
from served_home import ServedHome
from task_queue import await_start, await_wait, start_large
from ushering import tight_home

JOB = (typed(str, "id name command user home state") | typed(list, "places machines summary losses")
       | typed(int, "pid started_ms elapsed_ms running waiting exposed exposed_cpu_ms cpu_ms peak_bytes recovered lost "
                    "machine_count") | {"cpus": float, "partial": bool})
SAMPLE = pathlib.Path(__file__).parents[1] / "samples/job-v1"
# Each child prints its pid when it is set up. The arguments are what the children do first.
FAMILY = """import os, signal, sys, time
for setup in sys.argv[1:]:
    if os.fork() == 0:
        exec(setup)
        os.write(1, b"%d\\n" % os.getpid())
        time.sleep(1000)
time.sleep(1000)
"""
DAEMONIZES = "os.setsid(); os.fork() and os._exit(0)"
STUBBORN = "signal.signal(signal.SIGTERM, signal.SIG_IGN)"


def jobs_of(script, *words, **how):
    return json.loads(script.call("jobs", "--json", *words, **how)[0] or "[]")


def history_of(ctx):
    return pathlib.Path(ctx.stage.environment()["XDG_STATE_HOME"], "omxsup", "jobs")


def pids_from(ctx, job, count):
    return [int(read_line(job.stdout.fileno(), ctx.stage.timeout_s)) for _ in range(count)]


def expect_ended(ctx, pids):
    alive = [pid for pid in pids if not processes.has_ended(pid)]
    ctx.expect(not alive, f"of {pids}, the processes {alive} have outlived the cancel")
    for pid in alive:
        os.kill(pid, signal.SIGKILL)


def case_a_job_is_listed_while_it_runs_and_after_its_end(ctx):
    script = Script(ctx)
    script.call("jobs", out=r"\AID +NAME +AGE +RUNNING +WAITING +MACHINES +CPUS +EXPOSED +COMMAND\n\Z")
    job = script.job("--local-node", "--name", "größe \"1\"")
    script.is_at(job.pid, "local")
    [listed] = jobs_of(script)
    script.has(listed, JOB)
    line = "sh -c 'echo ready; read line; exit 7'"
    wanted = {"name": 'größe "1"', "command": line, "pid": job.pid, "state": "running", "running": 1, "waiting": 0,
              "places": ["local"], "exposed": 1, "exit_status": None, "user": ctx.user.name}
    ctx.expect(listed | wanted == listed, f"the job is listed as {listed}")
    row = script.row_of(job.pid)
    ctx.expect((row["job"], row["job_name"], row["command"]) == (listed["id"], listed["name"], line), f"ps has {row}")
    ctx.expect(json.loads(script.call("top", "--json")[0])["processes"][0]["job"] == listed["id"], "top lacks the job")
    script.call("ps", "--long", out=re.escape(f'(job {listed["id"]} größe "1")  {line}') + "$")
    script.call("jobs", out=rf'^{listed["id"]}  größe "1" +0:\d\d +1 +0 +1 ')
    script.call("--complete", "cancel", out=f'^{listed["id"]}$')
    job.send_signal(signal.SIGSTOP)
    wait_until(ctx, lambda: jobs_of(script)[0]["state"] == "stopped", "the job is not shown as stopped")
    job.send_signal(signal.SIGCONT)
    script.ends(job, 7, given=b"\n")
    ctx.expect(jobs_of(script) == [], "an ended job is listed without --all")
    for word in listed["id"], listed["id"].upper(), listed["name"], job.pid:
        ended = jobs_of(script, word)
        ctx.expect((ended["id"], ended["state"], ended["exit_status"]) == (listed["id"], "ended", 7), f"{ended}")
    script.has(ended, JOB)
    script.call("jobs", "--all", out=rf'^{listed["id"]} .* exit 7 ')
    script.call("jobs", listed["id"], out=r"^Summary +.* of CPU time in ")
    script.call("--complete", "jobs", out=f'^{listed["id"]}$')
    script.fails("cancel", listed["id"], naming="has ended already")
    script.fails("jobs", "unknown", naming="no job is called 'unknown'")
    for name in "", "123", "x" * 65, "a\nb":
        script.fails("run", f"--name={name}", "--stats", "true")


def case_a_job_is_one_job_on_all_its_nodes(ctx):
    work = ("os.read(0, 1); memory = b'x' * (80 << 20)\n"
            "while time.process_time() < 0.5: pass\nos.write(1, b'0\\n')")
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job, _ = start_pool(ctx, site, ["lab7", "lab8"], "--recover=off", "--name=pool", work=work)
        os.write(job.stdin.fileno(), b"xx")
        pids_from(ctx, job, 2)
        [running] = site.cluster.json("jobs")
        ctx.expect(running["running"] == 3 and running["places"] == ["home", "lab7", "lab8"] and running["exposed"] == 2
                   and running["exposed_cpu_ms"] >= 900, f"the job is listed as {running}")
        errors_at_end(ctx, job)
        ended = await_value(lambda: site.cluster.json("jobs", "pool"), lambda now: now["state"] == "ended", "the end")
        for seen in running, ended:
            used = {machine["name"]: machine["cpu_ms"] for machine in seen["machines"]}
            ctx.expect(400 < used["lab7"] < 1500 and 400 < used["lab8"] < 1500 and sum(used.values()) == seen["cpu_ms"]
                       and 80 << 20 < seen["peak_bytes"] < 120 << 20 and not seen["partial"], f"the figures are {seen}")


def case_a_busy_job_shows_the_cpus_that_it_uses(ctx):
    script = Script(ctx)
    job = script.start("run", "--local-node", *PYTHON, "print()\nwhile True: pass")
    script.says(job, "")
    idle = script.job("--local-node")
    used = {each["pid"]: each["cpus"] for each in jobs_of(script)}
    ctx.expect(0 < used[job.pid] < 1.5 and used[idle.pid] == 0, f"the jobs use {used}")
    script.call("cancel", job.pid, idle.pid, out=r"\A(job \w+ is cancelled\n){2}\Z")
    for each in job, idle:
        script.ends(each, -signal.SIGTERM)


def case_recovered_and_lost_processes_are_counted(ctx):
    with mortal_cluster(ctx, lab7=()) as site:
        lost, _ = start_pool(ctx, site, ["lab7", "lab7"], "--recover=off", "--name=lost")
        saved, [guest] = start_pool(ctx, site, ["lab7"], "--recover=always", "--name=saved")
        site.await_row(guest, "a checkpoint", protection="protected")
        ctx.expect(site.cluster.json("jobs", "saved")["exposed"] == 0, "a protected guest counts as exposed")
        site.nodes["lab7"].kill()
        site.await_row(guest, "the recovery", recoveries=1)
        await_value(lambda: site.cluster.json("jobs", "lost")["lost"], (2).__eq__, "the losses")
        for job in lost, saved:
            errors_at_end(ctx, job)
        ended = await_value(lambda: site.cluster.json("jobs", "--all"),
                            lambda jobs: [job["state"] for job in jobs] == ["ended"] * 2, "the records")
        counts = {job["name"]: (job["recovered"], job["lost"]) for job in ended}
        ctx.expect(counts == {"lost": (0, 2), "saved": (1, 0)}, f"the counts are {counts}")


def case_a_waiting_job_is_listed_and_can_be_cancelled(ctx):
    with tight_home(ctx, 220, there=["--max-memory=280M"]) as site:
        running = [await_start(ctx, start_large(ctx, site)) for _ in range(2)]
        third = await_wait(site, start_large(ctx, site))
        counts = [(job["running"], job["waiting"]) for job in site.cluster.json("jobs")]
        ctx.expect(counts == [(1, 0), (1, 0), (0, 1)], f"the jobs have {counts}")
        for job in third, *running:
            site.cluster.omxsup("cancel", job.pid)
            job.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect(job.returncode == -signal.SIGTERM, f"a cancelled task has ended with {job.returncode}")


def case_cancel_ends_processes_wherever_they_have_gone(ctx):
    cleans_up = "signal.signal(15, lambda *_: os._exit(os.system('sleep 0.2; echo clean >cleaned')))"
    with mortal_cluster(ctx, lab7=(), lab8=()) as site:
        job = site.run("--name=all", *PYTHON, FAMILY, DAEMONIZES, DAEMONIZES, cleans_up, "os.setpgid(0, 0)", "pass")
        pids = pids_from(ctx, job, 5)
        bystander = site.run("--name=other", *PYTHON, FAMILY, "pass")
        others = [bystander.pid, *pids_from(ctx, bystander, 1)]
        for pid, place in zip(sorted(pids), ("lab7", "lab8", "home", "lab8")):
            site.send(pid, place)
        os.kill(sorted(pids)[1], signal.SIGSTOP)
        # SIGKILL would come too late for the test.
        site.cluster.omxsup("cancel", "--kill-after=1000", "all")
        expect_ended(ctx, [job.pid, *pids])
        ctx.expect(pathlib.Path(ctx.stage.work, "cleaned").read_text() == "clean\n", "a handler could not clean up")
        ctx.expect(errors_at_end(ctx, job) == b"" and job.returncode == -signal.SIGTERM, f"status {job.returncode}")
        ended = site.cluster.json("jobs", "all")
        ctx.expect((ended["state"], ended["signal"], ended["lost"]) == ("cancelled", 15, 0), f"the record is {ended}")
        ctx.expect(not any(map(processes.has_ended, others)), "another job has ended too")
        site.cluster.omxsup("cancel", "--kill-after=0", bystander.pid)
        expect_ended(ctx, others)
        ctx.expect(errors_at_end(ctx, bystander) == b"" and bystander.returncode == -signal.SIGKILL, "no SIGKILL")


def case_cancel_kills_what_ignores_sigterm_or_keeps_forking(ctx):
    script = Script(ctx)
    hops = STUBBORN + "; os.write(1, b'1\\n')\nwhile True: os.fork() and os._exit(0)"
    for place in "--local-node", "--home":
        job = script.start("run", place, "--name=stubborn", *PYTHON, FAMILY, STUBBORN, hops)
        pids = [pid for pid in pids_from(ctx, job, 2) if pid != 1]
        script.call("cancel", "--kill-after=1", "stubborn")
        expect_ended(ctx, pids)
        # Its output ends only when no process has it any more.
        script.ends(job, -signal.SIGTERM)


def case_cancel_ends_untraced_processes_and_spares_detached_ones(ctx):
    script = Script(ctx)
    # A program with a debugger's name is not traced.
    shutil.copy("/bin/dash", os.path.join(ctx.stage.work, "strace"))
    untraced = DAEMONIZES + "; os.execl('./strace', 'sh', '-c', 'sleep 1000 & echo $!; wait')"
    job = script.start("run", "--local-node", *PYTHON, FAMILY, untraced)
    [orphan] = pids_from(ctx, job, 1)
    rescued = script.start("run", "--local-node", "--name=twice", *PYTHON, FAMILY, "pass", "pass")
    away, at_home = pids_from(ctx, rescued, 2)
    script.call("migrate", at_home, "home")
    for pid in away, at_home:
        script.call("detach", pid)
    twin = script.job("--local-node", "--name=twice")
    script.fails("cancel", "twice", naming="2 jobs are called 'twice'")
    script.fails("cancel", job.pid, "twise", naming="did you mean 'twice'?")
    ctx.expect(len(jobs_of(script)) == 3, "a refused cancel has ended a job")
    script.call("cancel", job.pid, rescued.pid, twin.pid)
    expect_ended(ctx, [job.pid, orphan, rescued.pid])
    for pid in away, at_home:
        ctx.expect(state_of(pid) == "S", f"the detached process {pid} has the state {state_of(pid)}")
        os.kill(pid, signal.SIGKILL)
    for each in job, rescued, twin:
        script.ends(each, -signal.SIGTERM)


def case_a_daemon_stays_in_its_job_when_its_parents_exit_at_once(ctx):
    script = Script(ctx)
    daemon = "import os, time\nos.fork() and os._exit(0)\n" + DAEMONIZES + "\nprint(os.getpid()); time.sleep(1000)"
    # Whether a parent's exit or its child's first stop is seen first is a race.
    for _ in range(20):
        job = script.start("run", "--home", "--name=daemon", *PYTHON, daemon)
        pids = pids_from(ctx, job, 1)
        job.wait(ctx.stage.timeout_s)
        script.call("cancel", "daemon")
        expect_ended(ctx, pids)
        script.ends(job, 0)


def case_cancel_spares_a_child_that_is_older_than_the_job(ctx):
    script = Script(ctx)
    handler = "trap 'echo saved; exit 0' TERM; echo ready; sleep 1000 & wait"
    job = script.start("run", "--local-node", "sh", "-c", handler, before=["bash", "-c", 'exec "$@" > >(cat)', "bash"])
    script.says(job, "ready")
    script.call("cancel", job.pid)
    script.ends(job, 0, out="^saved$")


def case_a_job_is_known_while_it_waits_for_its_node(ctx):
    script = Script(ctx)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = "127.0.0.1:%d" % silent.getsockname()[1]
        job = script.start("run", "--insecure", "--on", address, "--name=early one", "echo", "begun")
        with silent.accept()[0]:
            listed = [(each["pid"], each["name"], each["state"]) for each in jobs_of(script)]
            ctx.expect(listed == [(job.pid, "early one", "starting")], f"the jobs are {listed}")
            script.call("cancel", "early one")
        script.ends(job, -signal.SIGTERM, out=r"\A\Z")
    script.fails("run", "--on", address, "--name=refused", "true")
    ctx.expect(jobs_of(script, "refused")["exit_status"] == 125, "a job that could not start has no record")
    shell = ctx.start(["sh", "-c", '"$0" run --local-node sleep 1000 & "$0" cancel $!; wait $!', ctx.stage.omxsup])
    script.ends(shell, 128 + signal.SIGTERM, out="is cancelled")


def case_the_peak_of_a_running_job_outlasts_its_memory(ctx):
    script = Script(ctx)
    for place in "--home", "--local-node":
        job = script.start("run", place, "--name=peak", *PYTHON, "b'x' * (99 << 20); print(); input()")
        script.says(job, "")
        wait_until(ctx, lambda: jobs_of(script, "peak")["peak_bytes"] > 99 << 20, f"the peak is missed with {place}")
        script.ends(job, 0, given=b"\n")


def case_a_job_can_cancel_itself(ctx):
    script = Script(ctx)
    script.call("run", "--local-node", "sh", "-c", 'sleep 1000 & "$0" cancel $$; echo survived', ctx.stage.omxsup,
                status=-signal.SIGTERM, out=r"\Ajob \w+ is cancelled\n\Z")


def case_a_job_whose_supervisor_is_stopped_is_still_listed(ctx):
    script = Script(ctx)
    job = script.job("--local-node")
    supervisor = supervisor_of(job.pid)
    os.kill(supervisor, signal.SIGSTOP)
    listed = jobs_of(script)
    os.kill(supervisor, signal.SIGCONT)
    ctx.expect([(each["pid"], each["state"]) for each in listed] == [(job.pid, "not answering")], f"{listed}")
    script.ends(job, 7, given=b"\n")


def case_attached_and_detached_jobs_are_recorded(ctx):
    script = Script(ctx)
    shell = ctx.start(["sh", "-c", "echo ready; read line; exit 7"])
    script.says(shell, "ready")
    attach = script.start("attach", shell.pid, "--local-node", "--name=late")
    script.says(attach, f"{shell.pid} is away")
    listed = jobs_of(script, "late")
    ctx.expect((listed["pid"], listed["command"][:5]) == (shell.pid, "sh -c"), f"the job is listed as {listed}")
    script.call("detach", shell.pid)
    script.ends(attach, 0)
    ctx.expect(jobs_of(script, "late")["state"] == "detached", "a job whose command runs on is said to have ended")
    script.fails("cancel", "late", naming=f"if process {shell.pid} ")
    script.ends(shell, 7, given=b"\n")


def case_the_history_is_private_and_bounded(ctx):
    script, history = Script(ctx), history_of(ctx)
    script.call("run", "--local-node", "--name=first", "true", umask=0)
    ctx.complaints += ctx.stage.leftover_processes()
    [first] = history.iterdir()
    modes = [path.stat().st_mode & 0o777 for path in (first, history, history.parent)]
    ctx.expect(modes == [0o600, 0o700, 0o700], f"the modes are {list(map(oct, modes))}")
    sample = SAMPLE.read_text()
    texts = [sample.replace("k7m2x9q", f"a2{number:05}") for number in range(997)]
    texts += [sample[:-20], sample.replace("job 1", "job 2")]
    for number, text in enumerate(texts):
        path = history / f"{1700000000000 + number}-a2{number:05}"
        path.write_text(text)
        ctx.user.give(path)
    (history / "notes").write_text("mine")
    script.call("run", "--local-node", "--name=last", "false", status=1)
    ctx.complaints += ctx.stage.leftover_processes()
    listed = jobs_of(script, "--all", err=r"\A.*a200997 is incomplete.*\n.*needs a newer omxsup\n\Z")
    ctx.expect(len(listed) == 998 and listed[0]["id"] == "a200001" and (history / "notes").exists()
               and [job["name"] for job in listed[-2:]] == ["first", "last"], f"{len(listed)} jobs are kept")
    script.call("jobs", "--all", out=r"^a200001 +sweep +lab1 ")


def case_the_history_can_be_turned_off(ctx):
    script = Script(ctx)
    policy = pathlib.Path(ctx.stage.config_directory(), "policy.toml")
    ctx.run(["sh", "-c", f"mkdir -p {policy.parent}; echo 'job-history = false' >{policy}"])
    script.call("run", "--local-node", "true")
    ctx.expect(jobs_of(script, "--all", err="job-history = false") == [], "the job is listed")
    ctx.complaints += ctx.stage.leftover_processes()
    ctx.expect(not history_of(ctx).exists(), "the job is recorded")


def case_a_full_disk_costs_only_the_record(ctx):
    if not isolation.is_private():
        ctx.skip("a small disk needs root")
    script, disk = Script(ctx), pathlib.Path(ctx.stage.directory, "small")
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4k", "small", disk], check=True)
    try:
        ctx.user.give(disk)
        (disk / "filler").write_bytes(bytes(4096))
        script.call("run", "--local-node", "echo", "done", env={"XDG_STATE_HOME": str(disk)}, out="done", err=r"\A\Z")
        ctx.complaints += ctx.stage.leftover_processes()
        ctx.expect(not list((disk / "omxsup/jobs").iterdir()), "a part of the record is left")
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


def case_the_history_works_in_a_served_home(ctx):
    with ServedHome(ctx) as home:
        script, variables = home.script, home.environment | {"XDG_STATE_HOME": ""}
        node = script.node("alpha").address
        script.call("run", "--on", node, "--name=quick", "true", env=variables)
        ctx.expect([job["name"] for job in jobs_of(script, "--all", env=variables)] == ["quick"], "it is not listed")
        job = script.start("run", "--on", node, "--name=slow", "sh", "-c", "echo ready; read line", env=variables)
        script.says(job, "ready")
        with home.stopped():
            script.ends(job, 0, given=b"\n")
            ctx.expect(jobs_of(script) == [], "the job waits for the server")
        wait_until(ctx, lambda: len(list(home.disk.glob(".local/state/omxsup/jobs/*-???????"))) == 2, "no record")
        ctx.expect(jobs_of(script, "slow", env=variables)["exit_status"] == 0, "the late record is wrong")

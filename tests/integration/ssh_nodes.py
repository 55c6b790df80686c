"""Machines that have nothing but sshd, as nodes."""
import contextlib
import hashlib
import json
import os
import pathlib
import re
import signal
import socket
import stat

from attaching import place_of
from context import guest_of, guests_of, read_line, wait_until
from harness import frames, processes
from harness.ssh import SshHost
from terminal import PROMPT, Terminal

ECHO = ["sh", "-c", 'echo $$; while read line; do echo "$line"; done']


def omxsup(ctx, host, *words):
    return ["env", f"PATH={host.path}", ctx.stage.omxsup, *map(str, words)]


def start_echo(ctx, words):
    job = ctx.start(words + ECHO)
    return job, int(read_line(job.stdout.fileno(), ctx.stage.timeout_s))


def say(job, line):
    job.stdin.write(line + b"\n")
    job.stdin.flush()


def expect_line(ctx, job, line):
    got = read_line(job.stdout.fileno(), ctx.stage.timeout_s)
    ctx.expect(got == line + b"\n", f"the job has said {got!r}, not {line!r}")


def expect_echo(ctx, job, line):
    say(job, line)
    expect_line(ctx, job, line)


def migrate(ctx, host, pid, place):
    status, _, err = ctx.run_beside(omxsup(ctx, host, "migrate", pid, place))
    ctx.expect((status, err) == (0, b""), f"migrate to {place}: {status} {err!r}")


def failure(ctx, host, place):
    return ctx.expect_failure(omxsup(ctx, host, "run", "--on", place, "true"), 125).decode()


def case_ssh_host_runs_a_job_and_keeps_only_the_program(ctx):
    host = SshHost(ctx.stage)
    for guest in "keeps_its_memory", "many_threads":
        ctx.stage.fresh_work()
        native = ctx.run([ctx.guest(guest)])
        ctx.stage.fresh_work()
        away = ctx.run(omxsup(ctx, host, "run", "--on", host.place, "--stats=stats", ctx.guest(guest)))
        ctx.expect(away == native, f"{guest}: {away}, natively {native}")
        stats = json.loads(pathlib.Path(ctx.stage.work, "stats").read_text())
        ctx.expect(stats["processes"][0]["where"] == "away" and stats["lanes"] == 0, f"{guest}: {stats['processes']}")
    name = "omxsup-" + hashlib.sha256(pathlib.Path(ctx.stage.omxsup).read_bytes()).hexdigest()
    left = sorted(str(path.relative_to(host.home)) for path in host.home.rglob("*"))
    ctx.expect(left == [".cache", ".cache/omxsup", f".cache/omxsup/{name}"], f"the host has {left}")
    modes = [stat.S_IMODE(path.stat().st_mode) for path in (host.cache, host.cache / name)]
    ctx.expect(modes == [0o700, 0o700], f"the modes are {modes}")
    copied = (host.cache / name).stat()
    for place in "ssh://alias", f"{host.place}:2222":
        ended = ctx.run(omxsup(ctx, host, "run", "--on", place, "sh", "-c", "cat; exit 3"), b"text")
        ctx.expect(ended == (3, b"text", b""), f"{place}: {ended}")
    ctx.expect((host.cache / name).stat().st_ino == copied.st_ino, "the program has been copied again")


def case_ssh_hosts_share_a_job_and_a_bad_one_is_left_out(ctx):
    host = SshHost(ctx.stage)
    places = f"ssh://one,stranger@two,{host.place}"
    status, out, err = ctx.run(omxsup(ctx, host, "run", "--on", places, "--spread", "sh", "-c",
                                      "for i in 1 2 3 4; do /bin/echo $i; done"))
    ctx.expect((status, out) == (0, b"1\n2\n3\n4\n"), f"{status} {out!r}")
    ctx.expect(re.fullmatch(rb"omxsup: [^\n]*stranger@two[^\n]*without that node\n", err), f"{err!r}")
    ctx.expect(len(list(host.cache.iterdir())) == 1, f"two copies at once have left {list(host.cache.iterdir())}")


def case_ssh_connection_that_breaks_is_rejoined(ctx):
    host = SshHost(ctx.stage)
    job, pid = start_echo(ctx, omxsup(ctx, host, "run", "--on", host.place))
    guest = guest_of(pid)
    for turn in range(3):
        host.cut()
        expect_echo(ctx, job, b"after cut %d" % turn)
    host.set_reachable(False)
    logins = host.logins()
    host.cut()
    say(job, b"meanwhile")
    wait_until(ctx, lambda: host.logins() >= logins + 2, "it does not try again")
    host.set_reachable(True)
    expect_line(ctx, job, b"meanwhile")
    ctx.expect(guest_of(pid) == guest != pid, "it is not the same guest")
    ctx.expect(ctx.end(job) == (0, b"", b""), "the job has not ended well")


def case_ssh_node_that_is_lost_ends_its_job_at_once(ctx):
    host = SshHost(ctx.stage)
    job, pid = start_echo(ctx, omxsup(ctx, host, "run", "--grace=3600", "--on", host.place))
    guest = guest_of(pid)
    *_, node, _session, _worker = (each for each in processes.descendants() if guest in processes.descendants(each))
    processes.kill_all([node])
    job.wait(ctx.stage.timeout_s)
    status, _, err = ctx.end(job)
    ctx.expect(status == 125 and b"lost the link" in err, f"{status} {err!r}")


def case_ssh_leaves_nothing_when_the_grace_period_is_over(ctx):
    host = SshHost(ctx.stage)
    job, _ = start_echo(ctx, omxsup(ctx, host, "run", "--grace=1", "--on", host.place))
    host.set_reachable(False)
    host.cut()
    job.wait(ctx.stage.timeout_s)
    ctx.expect(ctx.end(job)[0] == 125, "the job has not ended with 125")


def case_ssh_host_takes_attached_and_migrated_processes(ctx):
    host = SshHost(ctx.stage)
    job, pid = start_echo(ctx, [])
    attached = ctx.start(omxsup(ctx, host, "attach", pid, "--to", host.place))
    ctx.expect(b"is away" in read_line(attached.stdout.fileno(), ctx.stage.timeout_s), "attach has failed")
    logins = host.logins()
    for place in "home", host.place:
        migrate(ctx, host, pid, place)
        expect_echo(ctx, job, place.encode())
    ctx.expect(host.logins() == logins, "a return to the job's own node has logged in again")
    for place in "ssh://other", ctx.stage.node().address, host.place, "home", "ssh://third":
        migrate(ctx, host, pid, place)
        expect_echo(ctx, job, place.encode())
        ctx.expect((place_of(ctx, pid) == "home") == (place == "home"), f"it is not at {place}")
        if place != "home":
            wait_until(ctx, lambda: len(guests_of(pid)) == 1, f"{place}: it has not exactly one guest")
    ctx.expect(host.logins() == logins + 3, f"three moves have taken {host.logins() - logins} logins")
    host.cut()
    expect_echo(ctx, job, b"rejoined")
    job.stdin.close()
    job.stdin = None
    attached.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect(ctx.end(job) == (0, b"", b""), "the process has not ended well")


def case_ssh_failures_say_what_is_wrong(ctx):
    host = SshHost(ctx.stage)
    for place in "ssh://-oProxyCommand=x", "you@", "@there", "you@$(true)", "you@-x", "ssh://" + "x" * 80:
        ctx.expect(re.search("is not USER@HOST|longer than 80", failure(ctx, host, place)), f"{place} is accepted")
    ctx.expect(host.logins() == 0, "ssh was started for a bad place")
    ctx.expect("Permission denied" in failure(ctx, host, "stranger@there"), "a refused login is not named")
    host.home.chmod(0o555)
    ctx.expect("set XDG_CACHE_HOME" in failure(ctx, host, host.place), "a read-only home has no remedy")
    host.home.chmod(0o755)
    host.write("shell", '#!/bin/sh\ntrap "" XFSZ; ulimit -f 100\nexec /bin/sh "$@"\n', 0o755)
    ctx.expect("incomplete" in failure(ctx, host, host.place), "a full disk is not named")
    ctx.expect(not list(host.cache.iterdir()), "a part of the program stays behind")
    host.write("shell", "#!/bin/sh\nexec yes\n", 0o755)
    ctx.expect("login shell prints" in failure(ctx, host, host.place), "endless output is not named")
    host.write("shell", "#!/bin/sh\necho This account is not available.\n", 0o755)
    ctx.expect("needs a shell" in failure(ctx, host, host.place), "an account without a shell is not named")
    host.write("known_hosts", "* " + (host.directory / "key.pub").read_text())
    ctx.expect("Host key verification failed" in failure(ctx, host, host.place), "a wrong host key is not named")
    host.path = "/nonexistent"
    ctx.expect("no ssh in $PATH" in failure(ctx, host, host.place), "a missing ssh is not named")


def case_ssh_host_is_examined_by_doctor(ctx):
    host = SshHost(ctx.stage)
    for place, state in (host.place, "ok"), ("stranger@there", "missing"):
        report = json.loads(ctx.run(omxsup(ctx, host, "doctor", "--json", place))[1])
        node = next(finding for finding in report["findings"] if finding["what"] == "node")
        ctx.expect(node["state"] == state, f"{place}: {node}")


def case_ssh_prompts_at_the_terminal_and_outlasts_its_signals(ctx):
    host = SshHost(ctx.stage, passphrase="open sesame")
    script = "trap \"echo caught\" INT; echo re''ady; read a; echo got $a; until read a; do :; done; echo got $a"
    run = f"{ctx.stage.omxsup} run --on {host.place} sh -c '{script}'\r"
    terminal = Terminal(ctx.stage, ["/bin/bash", "--norc", "-i"], path=f"{host.bin}:")
    terminal.play([("", "", PROMPT), (run, "", "passphrase.*: $"), ("\x03", "", PROMPT + "$")])
    wait_until(ctx, lambda: not host.clients(), "ssh goes on after ^C at its prompt")
    terminal.play([(run, "", "passphrase.*: $"), ("open sesame\r", "", "ready\r\n"), ("\x1a", "", "Stopped"),
                   ("", "", PROMPT + "$"), ("fg\r", "", "sh -c .*\r\n"), ("one\r", "", "got one\r\n"),
                   ("\x03", "", r"\^C"), ("two\r", "", "got two\r\n"), ("", "", PROMPT + "$")])
    terminal.close()
    shown = terminal.transcript()
    ctx.expect("caught\n" in shown and "got two\n" in shown, f"the terminal shows:\n{shown}")
    ctx.expect(host.logins() == 2, f"there have been {host.logins()} logins")
    ctx.complaints += ctx.stage.leftover_processes()


def case_ssh_tunnel_serves_no_other_user(ctx):
    """The test itself is the other user, so this needs a root that runs the job as nobody."""
    if ctx.user.uid == os.getuid():
        return
    host = SshHost(ctx.stage)
    job, _ = start_echo(ctx, omxsup(ctx, host, "run", "--on", "ssh://private-alias"))
    tunnel = next(pid for pid in processes.descendants() if processes.name_of(pid) == "omxsup-ssh")
    inodes = {os.readlink(fd) for fd in pathlib.Path(f"/proc/{tunnel}/fd").iterdir()}
    rows = [line.split() for line in pathlib.Path("/proc/net/unix").read_text().splitlines()]
    name = next(row[7] for row in rows if len(row) == 8 and f"socket:[{row[6]}]" in inodes)
    with socket.socket(socket.AF_UNIX) as stranger:
        stranger.settimeout(ctx.stage.timeout_s)
        stranger.connect(name.replace("@", "\0"))
        stranger.sendall(frames.frame(frames.HELLO))
        os.kill(host.clients()[0], signal.SIGKILL)
        expect_echo(ctx, job, b"rejoined")
        with contextlib.suppress(ConnectionResetError):
            ctx.expect(stranger.recv(100) == b"", "the stranger has got an answer")
    ctx.expect(host.logins() == 2, f"there have been {host.logins()} logins")
    ctx.expect(ctx.end(job) == (0, b"", b""), "the job has not ended well")

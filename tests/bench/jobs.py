"""Whole jobs on a node against the same jobs at home, over the bare link and over one like a switched network."""
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import time

from bed import BUILD, OMXSUP, PINGPONG, ROUNDS, report, running

DELAY_US = 75  # Each way. The relay and the link add the rest.
SOURCE = pathlib.Path(__file__).resolve().parents[2]
SIMULATION = """
with open("orbit.log", "w") as log:
    x, v = 1.0, 0.0
    for step in range(10000):
        for _ in range(400):
            v -= x / 1000
            x += v / 1000
        print(step, x, v, file=log, flush=True)
"""
JOBS = {
    "a simulation that logs each step": "/usr/bin/python3 orbit.py",
    "a filter over a table": "awk -F, '$3 > 50 { print $1, $3 * 2 }' readings.csv >high.txt",
    "a pipeline of three programs": "sed s/station/s/ readings.csv | tr , ' ' | gzip >readings.gz",
    "compiling C files": f"cc -O2 -w -c {SOURCE}/tests/guests/t*.c",
    "starting Python": "for i in 1 2 3 4; do /usr/bin/python3 -c 'import email.message, http.server, decimal'; done",
    "git status": "for i in 1 2 3 4; do git -C headers status; done",
    "copying a tree": "rm -rf copy; tar c --exclude=.git headers | tar x --one-top-level=copy",
}


def prepare(work):
    pathlib.Path(work, "orbit.py").write_text(SIMULATION)
    rows = (f"{i},station{i % 977},{i * 37 % 101}.{i % 89}\n" for i in range(1000000))
    pathlib.Path(work, "readings.csv").write_text("".join(rows))
    subprocess.run("cp -a /usr/include/linux headers && cd headers && git init -q && git add .", shell=True, cwd=work,
                   check=True)


@contextlib.contextmanager
def delayed(bed, target):
    words = [os.path.join(BUILD, "tests/bench_delay"), bed.hosts.home_address, target, str(DELAY_US)]
    with running(bed.hosts.command(1, bed.home_cpu, words), stdout=subprocess.PIPE) as relay:
        yield relay.stdout.readline().decode().strip()


def measure(bed, work, node, link):
    def seconds(*words):
        start = time.monotonic()
        bed.home(list(words), cwd=work)
        return time.monotonic() - start

    for name, script in JOBS.items():
        job, run = ["sh", "-ec", script], [OMXSUP, "run", "--on", node]
        seconds(*run, "--stats=stats.json", "--", *job)
        trips = json.loads(pathlib.Path(work, "stats.json").read_text())["round_trips"]
        home, away = map(statistics.median, zip(*((seconds(*job), seconds(*run, "--", *job)) for _ in range(ROUNDS))))
        report(f"{name}, {link}", away / home, "-", home_ms=home * 1000, round_trips=trips)


def hot_calls(bed):
    with tempfile.TemporaryDirectory() as work:
        pathlib.Path(work, "large").write_bytes(bytes(32 << 20))
        for threads in "12":
            words = [os.path.join(BUILD, "tests/hot_calls"), threads, "large"]
            runs = [[json.loads(run(words, cwd=work)) for run in (bed.home, bed.away)] for _ in range(ROUNDS)]
            for name in runs[0][0]:
                home, away = (statistics.median(each[name] for each in side) for side in zip(*runs))
                report(f"in the guest: {name}, {threads} thread(s), added", away - home, "<= 1", "µs", home_us=home)


def all_of(bed):
    hosts = bed.hosts
    with tempfile.TemporaryDirectory() as work:
        prepare(work)
        measure(bed, work, bed.node, "no delay")
        with hosts.at_a_gigabit() as is_slow, delayed(bed, f"{hosts.address}:{bed.pingpong_port}") as echo, \
                delayed(bed, bed.node) as port:
            trip = json.loads(bed.home([PINGPONG, "client", hosts.home_address, echo, "--count", "2000"]))["p50_us"]
            measure(bed, work, f"{hosts.home_address}:{port}", f"{trip:.0f} µs" + ", 1 Gbit/s" * is_slow)

"""The jobs whose node is killed. Each prints its result or writes it to files out-*, and computes for about 6 s."""
import fractions
import pathlib
import random
import re
import shlex
from typing import Callable, NamedTuple

PYTHON = "/usr/bin/python3"
BENCHMARKS = pathlib.Path(__file__).parents[2] / "docs/reference/benchmarks.md"
TASK = "import sys\nprint(sum(i * i % int(sys.argv[1]) for i in range(3_000_000)))\n"
POOL = """import multiprocessing, time
data = b"x" * ({mib} << 20)
def task(n):
    end = time.process_time() + 0.3
    while time.process_time() < end:
        total = sum(range(n, 500_000))
    return total + data[n]
with multiprocessing.Pool(3) as pool:
    print(pool.map(task, range(27), 1))
"""
MAKEFILE = "all: $(patsubst %,out-%.o,$(shell seq {units}))\nout-%.o: unit.c\n\t@gcc -O2 -DN=$* -c $< -o $@\n"
FUNCTION = "int f{0}(int* a, int n) {{ int s = N; while (n--) s += a[n] * {0} % (s | 1); return s; }}\n"
WRITING_TASK = """import json, os, sys, tempfile
number, rounds = map(int, sys.argv[1:])
def compute():
    with open(f"out-sweep/{number}.log", "w", 1) as log:
        for step in range(rounds):
            yield sum(i * i % (number + step) for i in range(300_000))
            print("step", step, file=log)
def save(results):
    with tempfile.TemporaryDirectory(dir="out-sweep") as scratch:
        with open(f"{scratch}/state", "w") as state:
            for result in results:
                print(json.dumps(result), file=state, flush=True)
        os.rename(f"{scratch}/state", f"out-sweep/{number}.json")
"""
SAVES_AT_END = WRITING_TASK + "save(list(compute()))\n"
# If the balancer moves such a task in mid-run, its scratch directory is older than its image.
SAVES_THROUGHOUT = WRITING_TASK + "save(compute())\n"
MAKES_DIRECTORIES = WRITING_TASK + """os.makedirs(f"out-sweep/runs/{number}")
save(list(compute()))
"""
# Each works on the file `data` or its like, and writes below out-sweep. {} stands for the number of the run.
TOOLS = {
    "gzip": "sh -c 'exec gzip -9n <data >out-sweep/{}.gz'",
    "zstd": "zstd -q -12 data -o out-sweep/{}.zst",
    "zip": "zip -q -9 -X out-sweep/{}.zip data",
    "sort": "sort -f -S 2M -T out-sweep -o out-sweep/{} data",
    "awk": "awk '{ for (i = 0; i < 30; i++) s += $1 % 7; print s >\"out-sweep/{}\" }' data",
    "perl": "perl -ne 'BEGIN { open O, \">out-sweep/{}\" } $s += $_ for unpack \"C*\"; print O $s, $/' data",
    "sqlite3": "sqlite3 out-sweep/{}.db 'create table t (a)' '.import data t' 'create index i on t (a)'",
    "convert": "convert -size 900x900 gradient: -swirl {} -blur 0x4 out-sweep/{}.ppm",
    "samtools": "sh -c 'exec samtools sort --no-PG -m 2M -o out-sweep/{}.bam reads.sam 2>out-sweep/{}.log'",
    "Rscript": "Rscript sweep.R {}",
}
MCLAPPLY = """task <- function(n) { s <- 0; for (i in 1:3e6) s <- s + i %% n; s }
print(unlist(parallel::mclapply(2:13, task, mc.cores = 3)))
"""
R_TASK = """n <- commandArgs(TRUE); set.seed(n)
write.csv(replicate(60, mean(sort(rnorm(5e4)))), file.path("out-sweep", n))
"""
SNAKEFILE = f"""rule all:
    input: expand("out-{{n}}", n=range(2, 12))
rule task:
    output: "out-{{n}}"
    shell: "{PYTHON} task.py {{wildcards.n}} >{{output}}"
"""


class Job(NamedTuple):
    command: str
    inputs: Callable[[], dict] = dict
    preparation: str = "true"  # It runs once, natively.
    needs: tuple = ()  # The job is skipped without these programs.
    options: tuple = ()
    kills: int = 10
    must_survive_all: bool = False
    least_guests: int = 1  # A kill counts only if the node has so many.
    is_one_process: bool = False
    has_terminal: bool = False


def simulation(output, **more):
    return Job(f"{PYTHON} simulation.py {output}",
               lambda: {"simulation.py": pathlib.Path(__file__).with_name("simulation.py").read_text()},
               must_survive_all=True, is_one_process=True, **more)


def genome_and_reads():
    chance = random.Random(1)
    genome = "".join(chance.choices("ACGT", k=1_000_000))
    starts = chance.choices(range(len(genome) - 150), k=100_000)
    return {"genome.fa": f">genome\n{genome}\n",
            "reads.fa": "".join(f">{n}\n{genome[at:at + 70]}{genome[at + 72:at + 150]}\n"
                                for n, at in enumerate(starts))}


def build(units, functions, at_once, **more):
    files = {"Makefile": MAKEFILE.format(units=units), "unit.c": "".join(map(FUNCTION.format, range(functions)))}
    return Job(f"make -j{at_once}", files.copy, kills=20, must_survive_all=True, **more)


def sweep(runs, at_once, command, inputs, **more):
    script = f"mkdir out-sweep && seq {runs} | xargs -P{at_once} -I{{}} {command}"
    return Job(shlex.join(["sh", "-c", script]), inputs, **more)


def writing_sweep(task, runs, at_once, rounds, **more):
    return sweep(runs, at_once, f"{PYTHON} task.py {{}} {rounds}", {"task.py": task}.copy, kills=20, **more)


def inputs_of_tools():
    chance = random.Random(1)
    reads = (f"r{n}\t0\tg\t{chance.randrange(1, 999_000)}\t60\t40M\t*\t0\t0\t"
             f"{''.join(chance.choices('ACGT', k=40))}\t*\n" for n in range(120_000))
    return {"data": "".join(f"{chance.getrandbits(20)} {chance.getrandbits(30):x}\n" for _ in range(300_000)),
            "reads.sam": "@SQ\tSN:g\tLN:1000000\n" + "".join(reads), "sweep.R": R_TASK}


def pool(mib, **more):
    return Job(f"{PYTHON} pool.py", lambda: {"pool.py": POOL.format(mib=mib)}, **more)


def published_rates():
    """The share of the kills that each job has survived, from the table in the benchmarks."""
    rows = re.findall(r"^\| `([\w-]+)` \|.*\| (\d+) of (\d+) \|$", BENCHMARKS.read_text(), re.M)
    return {name: fractions.Fraction(int(survived), int(kills)) for name, survived, kills in rows}


JOBS = {
    "quiet": simulation("quiet"),
    "bar": simulation("bar", has_terminal=True),
    "lines": simulation("lines", has_terminal=True),
    "snapshots": simulation("snapshots", options=("--recover=repeat",)),
    "ffmpeg": Job("ffmpeg -nostdin -i in.mp4 -c:v libx264 -preset slow -threads 1 out-video.mp4",
                  preparation="ffmpeg -f lavfi -i testsrc2=d=12:s=640x360 -preset ultrafast in.mp4",
                  must_survive_all=True, is_one_process=True, has_terminal=True),
    # With fewer kills, chance alone would too often put a pool below its floor.
    "pool": pool(100, kills=30),
    "pool-always": pool(100, options=("--recover=always",), must_survive_all=True),
    "small-pool": pool(1, kills=30),
    "xargs": Job(f"bash -o pipefail -c 'seq 2 11 | xargs -P3 -n1 {PYTHON} task.py | sort'", lambda: {"task.py": TASK}),
    "make": build(8, 200, 3),
    "make-16": build(40, 50, 40, least_guests=16),
    "sweep": writing_sweep(SAVES_AT_END, 12, 3, 25, must_survive_all=True),
    "sweep-16": writing_sweep(SAVES_AT_END, 40, 40, 12, least_guests=16, must_survive_all=True),
    "scratch-16": writing_sweep(SAVES_THROUGHOUT, 40, 40, 12, least_guests=16),
    "directories": writing_sweep(MAKES_DIRECTORIES, 12, 3, 25),
    "mclapply": Job("Rscript tasks.R", lambda: {"tasks.R": MCLAPPLY}, needs=("Rscript",)),
    "snakemake": Job("snakemake --cores 3", lambda: {"Snakefile": SNAKEFILE, "task.py": TASK}, needs=("snakemake",)),
    "bwa": Job("bash -o pipefail -c 'bwa mem genome.fa reads.fa | samtools sort -o out-sorted.bam'", genome_and_reads,
               preparation="bwa index genome.fa", needs=("bwa", "samtools")),
    **{name: sweep(10, 3, command, inputs_of_tools, needs=(name,)) for name, command in TOOLS.items()},
}

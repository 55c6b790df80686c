"""The jobs whose node is killed. Each prints its result or writes it to files out-*, and computes for about 6 s."""
import pathlib
import random
from typing import Callable, NamedTuple

PYTHON = "/usr/bin/python3"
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
MAKEFILE = "all: $(foreach n,1 2 3 4 5 6 7 8,out-$n.o)\nout-%.o: unit.c\n\t@gcc -O2 -DN=$* -c $< -o $@\n"
UNIT = "".join(f"int f{n}(int* a, int n) {{ int s = N; while (n--) s += a[n] * {n} % (s | 1); return s; }}\n"
               for n in range(200))
MCLAPPLY = """task <- function(n) { s <- 0; for (i in 1:3e6) s <- s + i %% n; s }
print(unlist(parallel::mclapply(2:13, task, mc.cores = 3)))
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
    least_percent: int = 0  # Of the kills, that it must survive.
    is_one_process: bool = False
    has_terminal: bool = False


def simulation(output, **more):
    return Job(f"{PYTHON} simulation.py {output}",
               lambda: {"simulation.py": pathlib.Path(__file__).with_name("simulation.py").read_text()},
               least_percent=100, is_one_process=True, **more)


def genome_and_reads():
    chance = random.Random(1)
    genome = "".join(chance.choices("ACGT", k=1_000_000))
    starts = chance.choices(range(len(genome) - 150), k=100_000)
    return {"genome.fa": f">genome\n{genome}\n",
            "reads.fa": "".join(f">{n}\n{genome[at:at + 70]}{genome[at + 72:at + 150]}\n"
                                for n, at in enumerate(starts))}


JOBS = {
    "quiet": simulation("quiet"),
    "bar": simulation("bar", has_terminal=True),
    "lines": simulation("lines", has_terminal=True),
    "snapshots": simulation("snapshots", options=("--recover=repeat",)),
    "ffmpeg": Job("ffmpeg -nostdin -i in.mp4 -c:v libx264 -preset slow -threads 1 out-video.mp4",
                  preparation="ffmpeg -f lavfi -i testsrc2=d=12:s=640x360 -preset ultrafast in.mp4",
                  least_percent=100, is_one_process=True),
    # It survives about three kills in four, so chance alone breaks this floor in fewer than one of 1,000 runs.
    "pool": Job(f"{PYTHON} pool.py", lambda: {"pool.py": POOL.format(mib=100)}, least_percent=30),
    "pool-always": Job(f"{PYTHON} pool.py", lambda: {"pool.py": POOL.format(mib=100)}, options=("--recover=always",),
                       least_percent=100),
    "small-pool": Job(f"{PYTHON} pool.py", lambda: {"pool.py": POOL.format(mib=1)}),
    "xargs": Job(f"bash -o pipefail -c 'seq 2 11 | xargs -P3 -n1 {PYTHON} task.py | sort'", lambda: {"task.py": TASK}),
    "make": Job("make -j3", lambda: {"Makefile": MAKEFILE, "unit.c": UNIT}),
    "mclapply": Job("Rscript tasks.R", lambda: {"tasks.R": MCLAPPLY}, needs=("Rscript",)),
    "snakemake": Job("snakemake --cores 3", lambda: {"Snakefile": SNAKEFILE, "task.py": TASK}, needs=("snakemake",)),
    "bwa": Job("bash -o pipefail -c 'bwa mem genome.fa reads.fa | samtools sort -o out-sorted.bam'", genome_and_reads,
               preparation="bwa index genome.fa", needs=("bwa", "samtools")),
}

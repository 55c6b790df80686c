"""The jobs of docs/guide/recipes.md. Each computes for up to 90 s, and prints its result or writes files out-*."""
import os
import shlex

from .jobs import PYTHON, UNIT, Job

TASKS, STEPS = range(2, 18), "8_000_000"
WORK = {"work.py": f"import sys\ndef task(n):\n    return sum(i * i % n for i in range({STEPS}))\n"
                   "if __name__ == '__main__':\n    print(task(int(sys.argv[1])))\n"}
UNITS = {f"unit{n}.c": UNIT.replace("N;", f"{n};") for n in range(32)}
POOL = f"import multiprocessing, work\nwith multiprocessing.Pool() as pool:\n print(pool.map(work.task, {TASKS}, 1))\n"
JOBLIB = f"import joblib, work\nprint(joblib.Parallel(-1)(map(joblib.delayed(work.task), {TASKS})))\n"
DASK = f"""import distributed, work
if __name__ == "__main__":
    with distributed.Client(threads_per_worker=1, dashboard_address=None) as client:
        print(client.gather(client.map(work.task, {TASKS})))
"""
PYTEST = f"""import pathlib, pytest, work
@pytest.mark.parametrize("n", {TASKS})
def test_task(n):
    pathlib.Path(f"out-{{n}}").write_text(str(work.task(n)))
"""
R = """task <- compiler::cmpfun(function(n) { s <- 0; for (i in 1:1e7) s <- s + i %% n; s })
print(unlist(parallel::mclapply(2:17, task, mc.cores = parallel::detectCores())))
"""
JULIA = "println(pmap(n -> sum(i * i % n for i in 1:50_000_000), 2:17))\n"
SNAKEFILE = f"""rule all:
    input: expand("out-{{n}}", n={TASKS})
rule task:
    output: "out-{{n}}"
    container: "python.sif"
    shell: "python3 work.py {{wildcards.n}} >{{output}}"
"""
IMAGE = f"""mkdir -p root/{{usr/bin,usr/lib,etc,proc,sys,dev,tmp,var/tmp}}; cd root; ln -s usr/bin usr/lib .
cp /bin/{{sh,bash}} {PYTHON} bin; cp -r /usr/lib/python3.* lib; touch etc/{{passwd,group}}
cp --parents $(ldd bin/* | grep -o '\\s/[^ ]*' | sort -u) .; apptainer build ../python.sif .; cd ..; rm -r root
"""
SCENE = """camera { location <0, 2, -6> look_at 0 }
light_source { <5, 9, -5> rgb 1 area_light x, z, 5, 5 }
plane { y, -1 pigment { checker rgb 0.2 rgb 1 } }
sphere { <clock, 0, 0>, 1 pigment { rgb <1, 0.5, 0> } finish { reflection 0.4 } }
"""
NOTEBOOK = f"from nbformat import v4, write\nwrite(v4.new_notebook(cells=[v4.new_code_cell({POOL!r})]), 'a.ipynb')\n"
# They meet about every 80 ms.
RANKS = """#include <mpi.h>
#include <stdio.h>
int main(int count, char** words) {
    unsigned long x = 1, sum = 0;
    MPI_Init(&count, &words);
    for (int round = 0; round < 250; round++, x += sum) {
        for (int i = 0; i < 37000000; i++) x = (x ^ x >> 29) * 0x9e3779b97f4a7c15;
        MPI_Allreduce(&x, &sum, 1, MPI_UNSIGNED_LONG, MPI_SUM, MPI_COMM_WORLD);
    }
    printf("%lx\\n", sum);
    MPI_Finalize();
}
"""


def recipe(command, files, needs, preparation="true"):
    """Its programs may be anywhere in the caller's $PATH."""
    def in_shell(script):
        return shlex.join(["env", f"PATH={os.environ['PATH']}", "bash", "-ec", script])
    return Job(in_shell(command), lambda: files, in_shell(preparation), tuple(needs.split()), ("--wide",))


def crates():
    body = "".join(f"pub fn f{n}(a: &mut Vec<u64>) {{ a.sort_by_key(|x| x % {n + 2}) }}\n" for n in range(20))
    files = {f"c{n}.toml": f'[package]\nname = "c{n}"\nversion = "1.0.0"\n[lib]\npath = "../lib.rs"\n' for n in TASKS}
    return files | {"lib.rs": body, "Cargo.toml": '[workspace]\nmembers = ["crate-*"]\n'}


def workflow(steps):
    return recipe("snakemake -c$(nproc) --use-singularity --singularity-args=--pid",
                  {"Snakefile": SNAKEFILE, "work.py": WORK["work.py"].replace(STEPS, steps)},
                  "snakemake apptainer", IMAGE)


def mpi(name):
    return recipe(f"mpirun.{name} -np $(nproc) ./ranks", {"ranks.c": RANKS}, f"mpirun.{name}",
                  f"mpicc.{name} -O1 ranks.c -o ranks")


RECIPES = {
    "make": recipe("make -s -j$(nproc); cksum *.o",
                   UNITS | {"Makefile": "CFLAGS = -O2\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n"}, "make"),
    "cmake": recipe("cmake -GNinja -DCMAKE_C_FLAGS=-O2 -B build >&2; cmake --build build >&2; cksum build/*.a",
                    UNITS | {"CMakeLists.txt": "project(units C)\nfile(GLOB units *.c)\nadd_library(u ${units})\n"},
                    "cmake ninja"),
    "cargo": recipe("cargo build --offline --release; cksum target/release/*.rlib", crates(), "cargo",
                    "for c in c*.toml; do mkdir crate-$c; mv $c crate-$c/Cargo.toml; done"),
    "parallel": recipe(f"parallel -k {PYTHON} work.py ::: {{2..17}}", WORK, "parallel"),
    "pool": recipe(f"{PYTHON} main.py", WORK | {"main.py": POOL}, PYTHON),
    "joblib": recipe(f"{PYTHON} main.py", WORK | {"main.py": JOBLIB}, PYTHON),
    "dask": recipe(f"{PYTHON} main.py", WORK | {"main.py": DASK}, PYTHON),
    "pytest": recipe(f"{PYTHON} -m pytest -n auto >&2", WORK | {"test_work.py": PYTEST}, "pytest-3"),
    "r": recipe("Rscript main.R", {"main.R": R}, "Rscript"),
    "julia": recipe("julia -p auto main.jl", {"main.jl": JULIA}, "julia"),
    "snakemake": workflow("32_000_000"),
    "snakemake-short": workflow(STEPS),
    "openmpi": mpi("openmpi"),
    "povray": recipe("seq 12 | xargs -P$(nproc) -I% povray -D +WT1 +FB +KFF12 +SF% +EF% +Oout- scene.pov",
                     {"scene.pov": SCENE}, "povray"),
    "jupyter": recipe("jupyter-nbconvert --execute --to markdown --stdout a.ipynb", WORK | {"maker.py": NOTEBOOK},
                      "jupyter-nbconvert", f"{PYTHON} maker.py"),
}

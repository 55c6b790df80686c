"""Programs of Open MPI and MPICH, alone and under their launchers. Each job has one CPU at home."""
import contextlib
import os
import pathlib
import pty
import re
import shutil
import subprocess

from balancing import two_hosts
from big_cluster import big_cluster
from context import read_line
from harness import isolation
from interface import Script

SOURCE = pathlib.Path(__file__).parent.parent / "programs" / "mpi_ranks.c"
AS_ROOT = {"OMPI_ALLOW_RUN_AS_ROOT": "1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1"}


def compile_ranks(ctx, name, *options):
    if not shutil.which(f"mpicc.{name}") or not isolation.is_private():
        ctx.skip(f"it needs {name}, and root for a network of its own")
    subprocess.run([f"mpicc.{name}", *options, "-o", f"{ctx.stage.work}/ranks", SOURCE], check=True)


class Mpi:
    def __init__(self, ctx, name, script):
        self.ctx, self.name, self.script = ctx, name, script
        self.work = pathlib.Path(ctx.stage.work)

    def notice_for(self, command):
        """What a wide job tells a terminal."""
        (self.work / "stop").touch()
        master, terminal = pty.openpty()
        job = self.script.start("run", "--wide", f"mpirun.{self.name}", *command.split(), env=AS_ROOT, stderr=terminal)
        job.communicate(b"", timeout=self.ctx.stage.timeout_s)
        self.ctx.expect(job.returncode == 0, f"{command} has failed")
        os.write(terminal, b"end\n")
        lines = list(iter(lambda: read_line(master).decode().strip() or "end", "end"))
        os.close(master)
        os.close(terminal)
        return lines

    def check(self, command, ranks, memory, *options, **variables):
        """If the ranks share no memory, one of them must be able to finish on the other node."""
        (self.work / "stop").unlink(missing_ok=True)
        job = self.script.start("run", *options, "--", "sh", "-c", command.replace("mpirun", f"mpirun.{self.name}"),
                                env=AS_ROOT | variables)
        pids = [int(self.script.says(job, rf"\d+ {memory}").split()[0]) for _ in range(ranks)]
        if memory == "apart":
            self.script.call("migrate", pids[-1], "beta")
            self.script.is_at(pids[-1], "beta")
        (self.work / "stop").touch()
        self.script.ends(job, 0, rf"\A{ranks} ranks, preloaded: {variables.get('LD_PRELOAD', 'nothing')}\n\Z", r"\A\Z")
        return pids


@contextlib.contextmanager
def mpi_in_big_cluster(ctx, name):
    compile_ranks(ctx, name)
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    with big_cluster(ctx) as script:
        yield Mpi(ctx, name, script)


def case_programs_of_open_mpi_leave_home(ctx):
    with mpi_in_big_cluster(ctx, "openmpi") as mpi:
        mpi.check("./ranks", 1, "apart")
        many = os.cpu_count() + 1
        mpi.check(f"mpirun --bind-to core -np {many} ./ranks", many, "apart", "--wide")
        mpi.check(f"mpirun --host localhost --bind-to core -np {many} ./ranks", many, "shares", "--wide")
        mpi.check(f"mpirun -N {many} ./ranks", many, "shares", "--wide")
        mpi.check("mpirun --oversubscribe -np 2 ./ranks", 2, "shares")
        (mpi.work / ".openmpi").mkdir()
        (mpi.work / ".openmpi" / "mca-params.conf").write_text("btl = self,vader\n")
        mpi.check("mpirun -np 3 ./ranks", 3, "shares", "--wide")


def expect_placed_ranks(ctx, command):
    with mpi_in_big_cluster(ctx, "openmpi") as mpi:
        pids = mpi.check(f"mpirun -np 4 {command}", 4, "apart", "--wide")
        log = ctx.stage.nodes["alpha"].log()
        placed = [pid for pid in pids if re.search(f"moved process {pid} .*it has just started", log)]
        ctx.expect(len(placed) >= 3, f"only {placed} begin on the node")


def case_ranks_of_open_mpi_begin_on_the_node(ctx):
    expect_placed_ranks(ctx, "./ranks")


def case_ranks_behind_a_wrapper_begin_on_the_node_if_the_user_chooses_tcp(ctx):
    expect_placed_ranks(ctx, "--mca btl self,tcp nice ./ranks")


def case_ranks_of_open_mpi_with_a_window_in_a_library_stay_at_home_and_say_so(ctx):
    with mpi_in_big_cluster(ctx, "openmpi") as mpi:
        ctx.expect(not mpi.notice_for("-np 3 ./ranks"), "ranks that spread cause a notice")
        # The window is made in a library.
        compile_ranks(ctx, "openmpi", "-DWITH_WINDOW", "-Dmain=run", "-shared", "-fPIC")
        (mpi.work / "ranks").rename(mpi.work / "libranks.so")
        main = ("int run(int, char**), MPI_Wtick();"
                "int main(int c, char** v) { return c > 9 ? MPI_Wtick() : run(c, v); }")
        subprocess.run(["mpicc.openmpi", "-xc", "-", "-oranks", "-L.", "-lranks", "-lmpi", "-Wl,-rpath,$ORIGIN"],
                       input=main, text=True, cwd=mpi.work, check=True)
        lines = mpi.notice_for("-np 3 ./ranks")
        ctx.expect(len(lines) == 1 and "the 3 ranks" in lines[0] and "self,tcp" in lines[0], f"it says {lines}")


def case_programs_of_mpich_leave_home(ctx):
    with mpi_in_big_cluster(ctx, "mpich") as mpi:
        mpi.check("./ranks", 1, "apart", LD_PRELOAD="libm.so.6")
        mpi.check("mpirun -np 1 ./ranks", 1, "apart")
        # A rank that another has spawned is alone only in its own world.
        prints_preload = ["run", "env", "PMI_SIZE=1", "LD_DEBUG=files", "LD_PRELOAD=", "./ranks"]
        (mpi.work / "stop").touch()
        mpi.script.call(*prints_preload, err="ucx-over-tcp")
        _, loaded = mpi.script.call(*prints_preload, env={"PMI_SPAWNED": "1"})
        ctx.expect("ucx-over-tcp" not in loaded, "a spawned rank has lost its shared memory")
        mpi.check("./ranks", 1, "shares", UCX_TLS="self,sm")
        mpi.check("mpirun -np 1 sh -c 'mpirun -np 2 ./ranks'", 2, "shares")


def case_ranks_of_mpich_stay_on_one_machine_and_say_so(ctx):
    with mpi_in_big_cluster(ctx, "mpich") as mpi:
        mpi.check("mpirun -np 3 ./ranks", 3, "shares", "--wide")
        lines = mpi.notice_for("-np 3 env ./ranks")
        ctx.expect(len(lines) == 1 and "the 3 ranks" in lines[0] and "stay at home" in lines[0], f"it says {lines}")


def case_mpi_ranks_that_compute_use_both_hosts(ctx):
    stop = pathlib.Path(ctx.stage.work, "stop")
    with two_hosts(ctx) as hosts:
        compile_ranks(ctx, "openmpi")
        job = hosts.cluster.start(ctx.stage.omxsup, "run", "--wide", "mpirun.openmpi", "-np", "2", "./ranks", "80",
                                  **AS_ROOT)
        hosts.await_away([int(read_line(job.stdout.fileno(), ctx.stage.timeout_s).split()[0]) for _ in range(2)], 1)
        stop.touch()
        Script(ctx).ends(job, 0, "^2 ranks")


def case_a_guest_that_spins_in_polls_seldom_asks_home(ctx):
    script = Script(ctx)
    calls = script.stats("--on", script.node("beta").address, "--", ctx.guest("spins_in_polls"), "5000")[0]["calls"]
    for name in "poll", "ppoll", "epoll_wait":
        ctx.expect(calls[name]["forwarded"] < calls[name]["served_on_node"], f"{name}: {calls[name]}")

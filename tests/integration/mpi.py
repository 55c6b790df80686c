"""Programs of Open MPI and MPICH, alone and under their launchers. Each job has one CPU at home."""
import os
import pathlib
import shutil
import subprocess

from balancing import two_hosts
from context import read_line
from harness import isolation
from interface import Script
from refused_moves import cluster_of_two

SOURCE = pathlib.Path(__file__).parent.parent / "programs" / "mpi_ranks.c"
AS_ROOT = {"OMPI_ALLOW_RUN_AS_ROOT": "1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1"}


def compile_ranks(ctx, name, *options):
    if not shutil.which(f"mpicc.{name}") or not isolation.is_private():
        ctx.skip(f"it needs {name}, and root for a network of its own")
    subprocess.run([f"mpicc.{name}", *options, "-o", f"{ctx.stage.work}/ranks", SOURCE], check=True)


class Mpi:
    def __init__(self, ctx, name):
        self.name, self.script = name, Script(ctx)
        self.work = pathlib.Path(ctx.stage.work)
        compile_ranks(ctx, name)
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
        cluster_of_two(ctx, self.script)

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


def case_programs_of_open_mpi_leave_home(ctx):
    mpi = Mpi(ctx, "openmpi")
    mpi.check("./ranks", 1, "apart")
    mpi.check("mpirun -np $(nproc) ./ranks", 2, "apart", "--wide")
    many = os.cpu_count() + 1
    mpi.check(f"mpirun --bind-to core -np {many} ./ranks", many, "apart", "--wide")
    mpi.check(f"mpirun --host localhost --bind-to core -np {many} ./ranks", many, "shares", "--wide")
    mpi.check(f"mpirun -N {many} ./ranks", many, "shares", "--wide")
    mpi.check("mpirun --oversubscribe -np 2 ./ranks", 2, "shares")
    (mpi.work / ".openmpi").mkdir()
    (mpi.work / ".openmpi" / "mca-params.conf").write_text("btl = self,vader\n")
    mpi.check("mpirun -np 3 ./ranks", 3, "shares", "--wide")


def case_programs_of_mpich_leave_home(ctx):
    mpi = Mpi(ctx, "mpich")
    mpi.check("./ranks", 1, "apart", LD_PRELOAD="libm.so.6")
    mpi.check("mpirun -np $(nproc) env ./ranks", 2, "apart", "--wide")
    mpi.check("mpirun -np 2 ./ranks", 2, "shares")
    mpi.check("unshare -cn mpirun -np 2 ./ranks", 2, "shares", "--wide")
    mpi.check("mpirun -np 1 setpriv --nnp ./ranks : -np 1 ./ranks", 2, "shares", "--wide")
    mpi.check("./ranks", 1, "shares", UCX_TLS="self,sm")
    compile_ranks(ctx, "mpich", "-DWITH_WINDOW")
    mpi.check("mpirun -np 2 nice ./ranks", 2, "shares", "--wide")
    mpi.check("mpirun -np 1 sh -c 'mpirun -np 2 ./ranks'", 2, "shares")


def case_mpi_ranks_that_compute_use_both_hosts(ctx):
    stop = pathlib.Path(ctx.stage.work, "stop")
    with two_hosts(ctx) as hosts:
        for name in "openmpi", "mpich":
            compile_ranks(ctx, name)
            job = hosts.cluster.start(ctx.stage.omxsup, "run", "--wide", f"mpirun.{name}", "-np", "2", "./ranks", "80",
                                      **AS_ROOT)
            hosts.await_away([int(read_line(job.stdout.fileno(), ctx.stage.timeout_s).split()[0]) for _ in range(2)], 1)
            stop.touch()
            Script(ctx).ends(job, 0, "^2 ranks")
            stop.unlink()


def case_a_guest_that_spins_in_polls_seldom_asks_home(ctx):
    script = Script(ctx)
    calls = script.stats("--on", script.node("beta").address, "--", ctx.guest("spins_in_polls"), "5000")[0]["calls"]
    for name in "poll", "ppoll", "epoll_wait":
        ctx.expect(calls[name]["forwarded"] < calls[name]["served_on_node"], f"{name}: {calls[name]}")

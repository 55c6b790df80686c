#include <doctest/doctest.h>

#include <iterator>
#include <sstream>

#include "supervisor/programs/mpi/mpi_variables.h"

using namespace omx;

namespace {

MpiLaunch mpirun(const std::string& line, const std::vector<std::string>& environment = {},
                 Launcher launcher = Launcher::orte) {
    std::istringstream stream("mpirun " + line);
    return {launcher, std::vector<std::string>(std::istream_iterator<std::string>(stream), {}), environment};
}

MpiVariables on_four_cpus(const MpiLaunch& launch) { return variables_for(launch, 4, true); }

bool gets_tcp(const MpiLaunch& launch) { return on_four_cpus(launch).contains("OMPI_MCA_btl"); }

}  // namespace

TEST_CASE("the ranks of all programs of a launch are counted") {
    CHECK(mpirun("-np 8 solver -n 100 --host x").local_ranks() == 8);
    CHECK(mpirun("-x A=1=2 --mca a b -q --np=3 -- first : -c 2 second").local_ranks() == 5);
    for (const char* line : {"", "-", "solver", "-np", "-np 8", "-np 8x a", "-np -1 a", "-np 999999 a", "--mca btl",
                             "-np 8 a : b", "-np 8 a :", "--novel -np 8 a"})
        CHECK_MESSAGE(!mpirun(line).local_ranks(), line);
}

TEST_CASE("an MPI job that fits at home or is not wide keeps its settings") {
    for (auto launcher : {Launcher::orte, Launcher::prte}) {
        CHECK(on_four_cpus(mpirun("-np 4 a", {}, launcher)).empty());
        CHECK(variables_for(mpirun("-np 5 a", {}, launcher), 4, false).empty());
        CHECK_FALSE(on_four_cpus(mpirun("-np 5 a", {}, launcher)).empty());
        CHECK_FALSE(variables_for(mpirun("-np 1 a", {}, launcher), 4, false).empty());
    }
}

TEST_CASE("an MPI job with a host list keeps its transport") {
    auto by_default = mpirun("-np 8 a");
    by_default.add_opaque_file("# No hosts.\n\n");
    CHECK(gets_tcp(by_default));
    by_default.add_opaque_file("node1 slots=8\n");
    for (const auto& launch :
         {mpirun("-np 8 -H b,c a"), mpirun("--hostfile h -np 8 a"), mpirun("-np 8 -H localhost --nooversubscribe a")})
        CHECK(on_four_cpus(launch).empty());
    for (const auto& launch : {by_default, mpirun("-np 8 -H localhost:4 a"), mpirun("-np 8 a", {"SLURM_NODELIST=b"}),
                               mpirun("--novel -np 8 a"), mpirun("-H 127.0.0.1:8 a")})
        CHECK(on_four_cpus(launch) == MpiVariables{{"OMPI_MCA_rmaps_base_oversubscribe", "1"}});
}

TEST_CASE("ranks that are asked for by the machine may oversubscribe it, and a program's options are its own") {
    for (const char* line : {"-N 8 a", "--npernode 8 a", "--map-by ppr:8:node a", "-np 8 --bind-to core a -H 3"}) {
        CHECK_MESSAGE(mpirun(line).apparent_ranks() == 8, line);
        CHECK_MESSAGE(on_four_cpus(mpirun(line)).contains("OMPI_MCA_rmaps_base_oversubscribe"), line);
    }
    for (const char* line : {"-N 4 a", "-N 8 -H b,c a", "--map-by ppr:8:core a", "a -np 8", "--map-by ppr: a"})
        CHECK_MESSAGE(on_four_cpus(mpirun(line)).empty(), line);
}

TEST_CASE("the user's MPI settings win") {
    CHECK_FALSE(gets_tcp(mpirun("--mca btl self,vader -np 8 a")));
    CHECK_FALSE(gets_tcp(mpirun("-x OMPI_MCA_pml=ucx -np 8 a")));
    CHECK_FALSE(gets_tcp(mpirun("-np 8 a", {"OMPI_MCA_btl_tcp_if_exclude=lo"})));
    CHECK(on_four_cpus(mpirun("-np 1 a", {"PMIX_MCA_gds=ds21"})).empty());
    auto variables = on_four_cpus(mpirun("--nooversubscribe --bind-to core -np 8 a"));
    CHECK_FALSE(variables.contains("OMPI_MCA_rmaps_base_oversubscribe"));
    CHECK_FALSE(variables.contains("OMPI_MCA_hwloc_base_binding_policy"));
}

TEST_CASE("a parameter file that only excludes other transports leaves the choice open") {
    auto with_file = [](const char* text) {
        auto launch = mpirun("-np 8 a");
        launch.add_parameter_file(text, MpiLaunch::Source::users_file);
        launch.add_parameter_file("btl = ^uct,openib\npml = ^ucx\nosc = ^ucx,pt2pt\n", MpiLaunch::Source::installation);
        return launch;
    };
    CHECK(gets_tcp(with_file("# btl = vader\n")));
    CHECK_FALSE(gets_tcp(with_file("btl=^tcp")));
    CHECK_FALSE(gets_tcp(with_file(" btl = self,vader # fast\n")));
}

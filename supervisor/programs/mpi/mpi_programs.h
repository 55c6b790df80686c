// Changes the environment of MPI launchers and programs at their exec, so that they can leave home
// (docs/reference/mpi.md). It owns what is known of the launches that are held at their exec, and may call the
// services.
#pragma once
#include "loader/blobs.h"
#include "loader/mpi/ucx_over_tcp.h"
#include "supervisor/process/records/deputies.h"
#include "supervisor/process/records/executed_program.h"
#include "supervisor/process/records/program_fact.h"
#include "supervisor/programs/mpi/mpi_symbols.h"
#include "supervisor/programs/wide/library_file.h"

namespace omx {

class MpiLaunch;

// Whether this child of a launcher will share no memory with the others.
bool is_rank_over_tcp(HomePid);

class MpiPrograms {
public:
    MpiPrograms(WidePrograms& wide, JobReport& report) : wide_(wide), report_(report) {}

    // Has a launcher's files read, and then calls `done`. The result must live until set_up_launch. Null for other
    // programs.
    std::shared_ptr<void> prepare_for_exec(const DeputyProcess&, std::function<void()> done);
    // For these the process is stopped behind its exec, and stays in the job. WidePrograms runs between them, because
    // it adds to $LD_PRELOAD and decides whether a launch is wide.
    void preload_library(const DeputyProcess&);
    void set_up_launch(DeputyProcess&);
    void tell_if_ranks_stay_home(const DeputyProcess&, ExecutedProgram&);

private:
    WidePrograms& wide_;
    JobReport& report_;

    HomePid last_launcher_;  // Whose ranks have been looked at.
    std::map<HomePid, std::weak_ptr<MpiLaunch>> launches_;
    ProgramFact<bool, &ServedProgram::is_plain_mpich, is_plain_mpich_program> is_plain_mpich_;
    LibraryFile library_{OMX_UCX_LIBRARY_NAME, ucx_library()};
};

}  // namespace omx

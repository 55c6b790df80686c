#include "supervisor/programs/mpi/mpi_programs.h"

#include "loader/os/cpu_usage.h"
#include "loader/os/scheduling.h"
#include "loader/os/task_status.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/programs/mpi/launch_files.h"
#include "supervisor/programs/mpi/mpi_variables.h"
#include "supervisor/programs/wide/initial_stack.h"
#include "supervisor/programs/wide/wide_programs.h"
#include "supervisor/programs/wide/widening.h"

namespace omx {
namespace {

bool is_alone(const InitialStack& stack) {
    if (auto ranks = stack.variable("PMI_SIZE")) return ranks == "1" && !stack.variable("PMI_SPAWNED");
    return std::ranges::none_of(std::array{"PMI_FD", "PMI_PORT", "PMI_RANK", "PMIX_RANK"},
                                [&](const char* name) { return stack.variable(name).has_value(); });
}

void change_stack(HomePid pid, const std::function<void(InitialStack&)>& change) {
    const HomeTid tid(pid.value);
    ProcessMemory memory(tid);
    auto stack = changeable_stack_of(tid, memory);
    if (!stack) return;
    change(*stack);
    install_stack(tid, memory, *stack);
}

}  // namespace

bool is_rank_over_tcp(HomePid pid) {
    return is_only_tcp(variable_of(pid, "OMPI_MCA_btl")) && variable_of(pid, "PMIX_MCA_gds") == "hash";
}

std::shared_ptr<void> MpiPrograms::prepare_for_exec(const DeputyProcess& p, std::function<void()> done) {
    constexpr uint64_t kLaunchReader = uint64_t{1} << 63;  // No device has this number.
    std::erase_if(launches_, [&](auto& each) { return each.first == p.pid || each.second.expired(); });
    auto program = program_of(p.pid);
    auto launcher = launcher_at(program);
    if (!launcher) return nullptr;
    auto launch = std::make_shared<MpiLaunch>(*launcher, records_of(p.pid, "cmdline"), records_of(p.pid, "environ"));
    auto read = [launch, program, pid = p.pid] { read_launch_files(pid, program, *launch); };
    auto finish = [this, launch, pid = p.pid, done = std::move(done)] {
        launches_[pid] = launch;
        done();
    };
    return FileThreads::of_this_process().run(kLaunchReader, read, finish) ? launch : nullptr;
}

void MpiPrograms::set_up_launch(DeputyProcess& p) {
    auto prepared = launches_.extract(p.pid);
    auto launch = prepared ? prepared.mapped().lock() : nullptr;
    if (!launch) return;
    auto scheduling = scheduling_of(HomeTid(p.pid.value));
    if (!scheduling) return;
    const auto home_cpus = scheduling->cpus.size();
    const bool may_spread = p.steering.is_wide && wide_.cpus_for(p) > 0;
    change_stack(p.pid, [&](InitialStack& stack) {
        for (const auto& [name, value] : variables_for(*launch, home_cpus, may_spread)) stack.set_variable(name, value);
        const auto words = stack.arguments();
        if (auto index = may_spread ? binding_to_relax(*launch, words, home_cpus) : std::nullopt)
            stack.set_argument(*index, words[*index] + ":overload-allowed");
    });
}

void MpiPrograms::tell_if_ranks_stay_home(const DeputyProcess& p, ExecutedProgram& program) {
    if (!p.steering.is_wide || !p.balanced) return;
    const auto parent = program.status().pid("PPid");
    if (parent == last_launcher_ || !starts_ranks(program_of(parent))) return;
    const auto of_open_mpi = variable_of(p.pid, "OMPI_COMM_WORLD_LOCAL_SIZE");
    const auto ranks = of_open_mpi.empty() ? variable_of(p.pid, "MPI_LOCALNRANKS") : of_open_mpi;
    if (ranks.empty()) return;
    last_launcher_ = parent;
    const auto home = scheduling_of(HomeTid(parent.value));
    if (!home || std::strtoul(ranks.c_str(), nullptr, 10) <= home->cpus.size() || is_rank_over_tcp(p.pid)) return;
    report_.tell_person(fmt::format("the {} ranks of this MPI job share memory, so they stay at home; {}",
                                    printable(ranks),
                                    of_open_mpi.empty() ? "start fewer, or give mpirun a host list"
                                                        : "if they make no windows, give mpirun `--mca btl self,tcp`"));
}

void MpiPrograms::preload_library(const DeputyProcess& p) {
    if (!is_plain_mpich_.of(p.pid) || p.steering.denies_paths) return;
    change_stack(p.pid, [&](InitialStack& stack) {
        const bool needs_it = is_alone(stack) && !stack.variable("LD_TRACE_LOADED_OBJECTS");
        auto path = needs_it && may_get_glibc_library(p.pid) ? library_.path_for(p.pid) : std::nullopt;
        auto others = stack.variable("LD_PRELOAD");
        if (path) stack.set_variable("LD_PRELOAD", others ? fmt::format("{}:{}", *others, *path) : *path);
    });
}

}  // namespace omx

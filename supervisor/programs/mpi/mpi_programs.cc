#include "supervisor/programs/mpi/mpi_programs.h"

#include <ranges>

#include "loader/os/cpu_usage.h"
#include "loader/os/scheduling.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/programs/mpi/launch_files.h"
#include "supervisor/programs/mpi/mpi_variables.h"
#include "supervisor/programs/wide/initial_stack.h"
#include "supervisor/programs/wide/wide_programs.h"
#include "supervisor/programs/wide/widening.h"

namespace omx {
namespace {

std::vector<std::string> strings_of(HomePid pid, const char* file) {
    auto text = read_proc_file(fmt::format("/proc/{}/{}", pid.value, file));
    if (text.ends_with('\0')) text.pop_back();
    std::vector<std::string> strings;
    for (auto each : std::views::split(text, '\0')) strings.emplace_back(each.begin(), each.end());
    return strings;
}

bool has_launcher(const InitialStack& stack) {
    return std::ranges::any_of(std::array{"PMI_FD", "PMI_PORT", "PMI_RANK", "PMIX_RANK"},
                               [&](const char* name) { return stack.variable(name).has_value(); });
}

void change_stack(HomePid pid, const std::function<void(InitialStack&)>& change) {
    const HomeTid tid(pid.value);
    ProcessMemory memory;
    memory.through(tid);
    auto stack = changeable_stack_of(tid, memory);
    if (!stack) return;
    change(*stack);
    install_stack(tid, memory, *stack);
}

void remove_outer_settings(InitialStack& stack) {
    if (stack.variable(kMpichOverTcp) && stack.variable(kMpichNoLocal) == "1") stack.remove_variable(kMpichNoLocal);
    stack.remove_variable(kMpichOverTcp);
}

}  // namespace

std::shared_ptr<void> MpiPrograms::prepare_for_exec(const DeputyProcess& p, std::function<void()> done) {
    constexpr uint64_t kLaunchReader = uint64_t{1} << 63;  // No device has this number.
    std::erase_if(launches_, [&](auto& each) { return each.first == p.pid || each.second.expired(); });
    auto program = program_of(p.pid);
    auto launcher = launcher_at(program);
    if (!launcher) return nullptr;
    auto launch = std::make_shared<MpiLaunch>(*launcher, strings_of(p.pid, "cmdline"), strings_of(p.pid, "environ"));
    auto read = [launch, program, pid = p.pid] { read_launch_files(pid, program, *launch); };
    auto finish = [this, launch, pid = p.pid, done = std::move(done)] {
        launches_[pid] = launch;
        done();
    };
    return FileThreads::of_this_process().run(kLaunchReader, read, finish) ? launch : nullptr;
}

void MpiPrograms::set_up_launch(const DeputyProcess& p) {
    auto prepared = launches_.extract(p.pid);
    auto launch = prepared ? prepared.mapped().lock() : nullptr;
    if (!launch) return;
    auto scheduling = scheduling_of(HomeTid(p.pid.value));
    if (!scheduling) return;
    const auto home_cpus = scheduling->cpus.size();
    const bool may_spread = p.steering.is_wide && wide_.cpus_for(p) > 0;
    change_stack(p.pid, [&](InitialStack& stack) {
        if (launch->launcher() == Launcher::hydra) remove_outer_settings(stack);
        for (const auto& [name, value] : variables_for(*launch, home_cpus, may_spread)) stack.set_variable(name, value);
        const auto words = stack.arguments();
        if (auto index = may_spread ? binding_to_relax(*launch, words, home_cpus) : std::nullopt)
            stack.set_argument(*index, words[*index] + ":overload-allowed");
    });
}

void MpiPrograms::preload_library(const DeputyProcess& p) {
    const bool is_mpich = mpich_programs_.includes(p.pid);
    // A rank of a wide job may be an interpreter that loads MPICH later.
    if ((!is_mpich && !p.steering.is_wide) || p.steering.denies_paths) return;
    change_stack(p.pid, [&](InitialStack& stack) {
        bool needs_it = has_launcher(stack) ? stack.variable("PMI_FD") && stack.variable(kMpichOverTcp) : is_mpich;
        needs_it &= !stack.variable("LD_TRACE_LOADED_OBJECTS");
        auto path = needs_it && may_get_glibc_library(p.pid) ? library_.path_for(p.pid) : std::nullopt;
        auto others = stack.variable("LD_PRELOAD");
        if (path) stack.set_variable("LD_PRELOAD", others ? fmt::format("{}:{}", *others, *path) : *path);
    });
}

}  // namespace omx

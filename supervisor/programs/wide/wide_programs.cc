#include "supervisor/programs/wide/wide_programs.h"

#include <elf.h>
#include <sched.h>

#include <algorithm>

#include "loader/os/scheduling.h"
#include "loader/wide/wide.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/os/raised_limit.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/process/records/departure.h"
#include "supervisor/process/records/program_traits.h"
#include "supervisor/programs/wide/widening.h"

namespace omx {
namespace {

unsigned cpu_count_of(HomeTid tid) { return static_cast<unsigned>(allowed_cpus(tid).size()); }

// R pins in a package, and OpenMP's library does if it is given the CPUs' numbers.
bool may_pin_in_library(const std::string& program, const InitialStack& stack) {
    return program.ends_with("/exec/R") || stack.variable("GOMP_CPU_AFFINITY");
}

// R has 128 connections, and marks the commands through which it counts.
unsigned usable_by_r(const InitialStack& stack) {
    constexpr unsigned kMostWorkers = 100;
    return stack.variable("R_SESSION_TMPDIR") ? kMostWorkers : CPU_SETSIZE;
}

// A worker costs its parent up to four descriptors.
unsigned usable_within_descriptor_limit(HomePid pid) {
    constexpr rlim_t kSpare = 64, kPerWorker = 4;
    const auto limit = std::clamp(limit_of(pid, RLIMIT_NOFILE).rlim_cur, kSpare, kSpare + kPerWorker * CPU_SETSIZE);
    return static_cast<unsigned>((limit - kSpare) / kPerWorker);
}

}  // namespace

struct WidePrograms::Needs {
    CpuQuery query;
    bool sizes_pool, may_leave, may_pin;
    bool gets_variable;  // An environment that has been cleared stays so.
};

JobPolicy::AfterExec WidePrograms::on_exec(DeputyProcess& p, ExecutedProgram& executed, const Judgement& judged,
                                           JobPolicy::AfterExec stop) {
    if (judged.hold == Hold::exec_again || judged.hold == Hold::let_go) return stop;
    HomeTid tid(p.pid.value);
    ProcessMemory memory(tid);
    auto stack = changeable_stack_of(tid, memory);
    const bool was_wide = p.steering.is_wide;
    const bool has_variable = stack && !stack->variable(kCpusVariable).value_or("").empty();
    if (!was_wide && !has_variable && !policy_.rules().policy.has_program_rules()) return stop;
    const ProgramName program{executed.path(), std::string(executed.status().name())};
    const auto rules = rules_for(policy_.rules().policy, program, geteuid());
    p.steering.is_wide = rules.is_wide.value_or(was_wide || has_variable);
    p.steering.has_chosen_cpus |= program.name == "taskset";
    if (!stack) return stop;

    ExecAdditions additions(injector_, p.pid, stop);
    if (p.steering.is_wide) {
        const auto query = cpu_query_of(program, stack->arguments());
        const bool sizes_pool = rules.sizes_pool.value_or(query != CpuQuery::none);
        // Most programs only pass the number on, and are spared the search for rarer obstacles.
        const bool is_bound = sizes_pool || is_interpreter(executed.path()) ? !may_leave(p.pid, true)
                                                                            : executed.status().has_filter_of_its_own();
        const Needs needs{.query = query,
                          .sizes_pool = sizes_pool,
                          .may_leave = judged.reason.empty() && !is_bound,
                          .may_pin = may_pin_in_library(executed.path(), *stack),
                          .gets_variable = has_variable || !was_wide};
        widen(p, needs, *stack, additions);
    } else {
        stack->remove_variable(kCpusVariable);
    }
    if (additions.stop() != JobPolicy::AfterExec::gone) install_stack(tid, memory, *stack);
    return additions.stop();
}

void WidePrograms::widen(DeputyProcess& p, const Needs& needs, InitialStack& stack, ExecAdditions& additions) {
    const auto [query, sizes_pool, may_leave, may_pin, gets_variable] = needs;
    // Other programs do not wait for the daemon again.
    if (sizes_pool || next_listing_ == 0) list_nodes(p);
    // A script may have counted before a node left, and under another supervisor.
    const auto most_cpus = group_.raise_most_cpus(cpus_of_job(p, {}));
    const auto own = cpu_count_of(HomeTid(p.pid.value));
    auto cpus = std::min(may_leave ? cpus_by_last_list(p) : 0, usable_by_r(stack));
    if (gets_variable) stack.set_variable(kCpusVariable, std::to_string(std::max(cpus, own)));
    if (!only_reports_count(query)) cpus = std::min(cpus, usable_within_descriptor_limit(p.pid));

    const bool has_added_cpus = most_cpus > cpu_count_of(HomeTid());
    if (has_added_cpus && !stack.auxiliary(AT_BASE))
        allow_static_pinning(p.pid, pinning_calls_.of(p.pid), most_cpus, additions);
    if (additions.stop() == JobPolicy::AfterExec::gone) return;

    Widening widening(p.pid, stack, p.steering.denies_paths ? nullptr : &library_, additions, most_cpus);
    if (sizes_pool && cpus > own) return widening.answer(query, cpus);
    // Another program may have counted for it. An interpreter may have its call in a library.
    const bool pins = query == CpuQuery::c_library || query == CpuQuery::pytest || may_pin || sets_affinity_.of(p.pid);
    if (pins && has_added_cpus) widening.preload(OMX_WIDE_NO_CODE, most_cpus);
}

unsigned WidePrograms::cpus_for(DeputyProcess& p) {
    list_nodes(p);
    return may_leave(p.pid, true) ? cpus_by_last_list(p) : 0;
}

void WidePrograms::list_nodes(const DeputyProcess& p) {
    constexpr double kListingValidS = 10;
    double now = monotonic_seconds();
    if (!p.balanced || now < next_listing_) return;
    nodes_ = nodes_of_cluster(setup_.daemon).value_or(std::vector<NodeRow>());
    next_listing_ = now + kListingValidS;
}

unsigned WidePrograms::cpus_by_last_list(DeputyProcess& p) {
    const auto own = cpu_count_of(HomeTid(p.pid.value));
    const auto home = std::ranges::find_if(nodes_, &NodeRow::is_home);
    const bool is_restricted = own < cpu_count_of(HomeTid()) || (home != nodes_.end() && own < home->cpus);
    if (is_restricted || p.steering.has_chosen_cpus) return 0;
    const auto rules = policy_.for_balancer(p);
    const bool is_kept = p.balanced && (rules.locked || rules.bound == Bound::io);
    if (is_kept || !rules.stays.empty()) return 0;
    uint64_t cpus = cpus_of_job(p, rules);
    for (const auto& budget : rules.budgets) cpus = std::min(cpus, own + budget.processes);
    return cpus > own ? static_cast<unsigned>(cpus) : 0;
}

unsigned WidePrograms::cpus_of_job(const DeputyProcess& p, const PlacementRules& rules) {
    size_t cpus = 0;
    if (p.balanced) {
        for (const auto& node : nodes_) {
            bool is_usable = node.unusable.empty() || (node.needs_consent && setup_.allows_richer_cpus);
            if (node.is_home || (is_usable && allows_node(rules, {node.name, node.address}))) cpus += node.cpus;
        }
    } else if (group_.is_listed()) {
        group_.await_members();
        for (const auto& row : group_.rows()) cpus += row.is_listed ? row.cpus.load() : 0;
    } else {
        cpus = setup_.node_cpus;
    }
    return static_cast<unsigned>(std::min<size_t>(cpus, CPU_SETSIZE));
}

}  // namespace omx

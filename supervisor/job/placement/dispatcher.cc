#include "supervisor/job/placement/dispatcher.h"

#include <linux/kcmp.h>

#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "loader/pages/family.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/job/balancing/group_role.h"
#include "supervisor/job/balancing/program_usage.h"
#include "supervisor/job/placement/tasks.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/records/program_traits.h"
#include "supervisor/programs/mpi/mpi_launch.h"
#include "supervisor/programs/mpi/mpi_programs.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

constexpr float kExecCostS = 0.005F;

bool is_outdated(const TaskRequest& request, const ProgramRun& run, bool is_guess) {
    if (!request.is_known) return !is_guess || request.run.cpu_s == 0;
    float bytes = request.run.memory_bytes;
    return run.memory_bytes > 1.25F * bytes || (run.memory_bytes < bytes / 2 && !request.is_stated);
}

bool may_be_forked_worker(const DeputyProcess& p, const TaskRecord& task) {
    return task.is_fork && p.steering.is_wide && !is_system_tool(p.program);
}

}  // namespace

void Dispatcher::join(MigrationRegistry& registry) {
    auto save = [this](Process& p, Parcel& parcel) {
        const auto* task = tasks_.find(p.pid);
        parcel.put(task ? *task : TaskRecord());
    };
    auto load = [this](Process& p, Parcel& parcel) {
        if (auto task = parcel.take<TaskRecord>(); p.balanced) tasks_.adopt(p.pid, task);
    };
    registry.add({.save = save,
                  .load = load,
                  .inherit =
                      [this](Process& parent, Process& child) {
                          if (!parent.balanced) return;
                          tasks_.on_fork(parent.pid, child.pid, monotonic_seconds());
                          if (tasks_.find(parent.pid)->longest_child_s) recall_dispatcher(parent.pid);
                      },
                  .forget =
                      [this](Process& p, ProgramEnd end) {
                          if (end == ProgramEnd::exit) tasks_.forget(p.pid);
                          starts_.forget(p.pid);
                          if (exiting_.erase(p.pid)) free_place_of(p.pid);
                      }});
}

// A guest's children start on its node. One that starts many of them belongs at home, from where they can spread.
void Dispatcher::recall_dispatcher(HomePid pid) {
    constexpr uint32_t kManyChildren = 3;
    auto* p = table_.process(pid);
    const auto* task = tasks_.find(pid);
    if (!p || !task || task->children < kManyChildren || !p->state.is_remote() || p->state.is_wanted_home() ||
        p->steering.locked)
        return;
    if (task->children > setup_.node_cpus && p->balanced && p->why.text.empty())
        p->state.want_home("it starts more tasks than its node has CPUs");
}

bool Dispatcher::on_fork_at_home(HomePid parent, Process& child) {
    if (!child.balanced || !table_.process(parent)) return false;
    tasks_.on_fork(parent, child.pid, monotonic_seconds());
    return group_.is_leader() && enqueue(child);
}

void Dispatcher::on_exec(Process& p, const std::string& program) {
    if (!p.balanced) return;
    report(tasks_.on_exec(p.pid, program_key(p.pid, program), cpu_seconds_of(p), monotonic_seconds()));
    if (p.state.is_remote()) recall_dispatcher(tasks_.find(p.pid)->parent);
}

void Dispatcher::on_exit(const Process& p, ProgramRun run) {
    if (const auto* task = tasks_.find(p.pid)) {
        // Its children that other supervisors had have told their ends before it could wait for them.
        if (task->children > 0) group_.hear();
        run.cpu_s = cpu_seconds_of(p);
        if (float all_s = run.cpu_s + task->descendants.cpu_s;
            !p.state.is_remote() && all_s >= ProgramHistory::kMinCpuS) {
            auto at_home = run_at_home(p.pid, all_s);
            run = {run.cpu_s, run.calls + at_home.calls, at_home.bytes,
                   std::max(run.memory_bytes, at_home.memory_bytes)};
        } else if (!p.state.is_remote() && setup_.task_memory_bytes) {
            // A fast machine fills much memory in that time, and tasks that seem small would skip the queue.
            run.memory_bytes = std::max(run.memory_bytes, run_at_home(p.pid, all_s).memory_bytes);
        }
        report(tasks_.on_exit(p.pid, run, p.state.is_remote()));
        forecasts_.forget_children_of(p.pid);
        // Its parent may start the next task as soon as it has exited.
        role_.publish();
    }
    if (p.pid == setup_.command && group_.is_leader()) forecasts_.save();
}

void Dispatcher::report(const std::optional<TaskEnded>& ended) {
    if (!ended) return;
    on_task_ended(*ended);
    if (!group_.is_leader()) group_.send(kLeader, *ended);
}

void Dispatcher::on_task_ended(const TaskEnded& ended) {
    tasks_.on_child_ended(ended);
    if (!group_.is_leader()) return;
    if (!ended.key.empty()) forecasts_.record(ended), has_new_forecast_ = true;
    if (const auto* p = table_.process(ended.queued); p && !p->state.is_remote())
        exiting_.insert(p->pid);
    else if (ended.queued.value)
        free_place_of(ended.queued);
    // The command has ended on a node.
    if (ended.queued.value && ended.queued == setup_.command) forecasts_.save();
}

void Dispatcher::free_place_of(HomePid pid) {
    starts_.queue().end(pid);
    starts_.look_soon();
}

void Dispatcher::on_sampled(const Report& report, const ReportDetails& details) {
    constexpr double kSaveS = 30;
    double now = monotonic_seconds();
    for (const auto& process : report.processes)
        if (process.measured) tasks_.on_measured(HomePid(process.pid), process.usage.demand, now);
    if (!group_.is_leader()) return;
    guess_from_running();
    starts_.queue().on_sampled(report, details);
    if (next_save_ > 0 && now >= next_save_) forecasts_.save();
    if (now >= next_save_) next_save_ = now + kSaveS;
}

void Dispatcher::guess_from_running() {
    for (const auto& [pid, p] : table_.processes()) {
        const auto* task = tasks_.find(pid);
        if (!task || p->state.is_remote() || task->is_parallel || tasks_.load_of(pid) < 0.5F || holds(pid) ||
            forecasts_.of(*task))
            continue;
        if (float cpu_s = cpu_seconds_of(*p) - task->cpu_before_s; cpu_s >= 2 * ProgramHistory::kMinCpuS)
            forecasts_.guess(*task, run_at_home(pid, cpu_s)), has_new_forecast_ = true;
    }
}

void Dispatcher::renew_forecasts() {
    constexpr double kGuessS = 0.05;
    if (double now = monotonic_seconds(); now >= next_guess_) guess_from_running(), next_guess_ = now + kGuessS;
    if (!std::exchange(has_new_forecast_, false)) return;
    for (const auto& [pid, ticket] : starts_.queue().held()) {
        auto* p = table_.process(pid);
        const auto* task = p ? tasks_.find(pid) : nullptr;
        auto run = task ? forecast_for(*p, *task) : std::nullopt;
        if (!task || !run || !is_outdated(ticket.request, *run, forecasts_.is_guess(*task))) continue;
        auto request = request_for(*p);
        note_forecast(pid, request);
        request && !request->has_begun ? starts_.queue().renew(std::move(*request)) : starts_.release(pid);
    }
}

bool Dispatcher::keeps_guest(Process& p) {
    const auto* task = tasks_.find(p.pid);
    const auto* parent = task ? table_.process(task->parent) : nullptr;
    return role_.is_open() && !(parent && parent->state.is_remote() && parent->state.is_wanted_home());
}

Destination Dispatcher::choose(Process& p) {
    if (!holds(p.pid) && !enqueue(p)) return {};
    // The ranks of MPI must all run at once.
    const auto& verdict = starts_.queue().held().at(p.pid).verdict;
    if (verdict && verdict->waits && is_rank(p.pid)) starts_.release(p.pid);
    return starts_.destination_of(p);
}

bool Dispatcher::is_rank(HomePid pid) const {
    const auto* task = tasks_.find(pid);
    const auto* parent = task ? table_.process(task->parent) : nullptr;
    return parent && starts_ranks(parent->program);
}

// Short forks before a pool say nothing about its workers. Those are forked in a row, while the former one lives.
std::optional<ProgramRun> Dispatcher::forecast_for(const Process& p, const TaskRecord& task) {
    constexpr float kLeastOfRankS = 1;
    auto forecast = forecasts_.of(task);
    if (forecast && forecast->cpu_s >= ProgramHistory::kMinCpuS) return forecast;
    if (is_rank(p.pid)) return ProgramRun{.cpu_s = kLeastOfRankS};
    return may_be_forked_worker(p, task) && task.place_in_row > 1 ? std::nullopt : forecast;
}

std::optional<TaskRequest> Dispatcher::request_for(Process& p) {
    constexpr float kLargeBytes = 32 * kMib;
    const auto* task = tasks_.find(p.pid);
    if (!task || sets_up_containers(p.program)) return std::nullopt;
    if (is_rank(p.pid) && (task->is_fork || !p.steering.is_wide || !is_rank_over_tcp(p.pid))) return std::nullopt;
    auto forecast = forecast_for(p, *task);
    auto run = forecast.value_or(ProgramRun());
    bool is_short = forecast && run.cpu_s < ProgramHistory::kMinCpuS;
    // The first of a row begins at once, but the queue has to count it.
    const bool is_counted = may_be_forked_worker(p, *task);
    bool may_skip = is_short ? !is_counted : !forecast && !p.steering.is_wide && !setup_.task_memory_bytes;
    if (task->is_fork && (may_skip || have_one(KCMP_VM, task->parent, p.pid))) return std::nullopt;
    auto rules = policy_.for_balancer(p);
    float stated = rules.expected_bytes;
    bool has_jobs_need = stated == 0 && setup_.task_memory_bytes;
    auto pipes = has_jobs_need && !task->is_fork ? pipes_of(p.pid) : StagePipes();
    bool is_small = is_short && (task->is_fork || (stated == 0 && run.memory_bytes < kLargeBytes));
    // A small filter does not wait, but the queue has to know which stages it connects.
    if (is_small && !is_counted && !(pipes.input && pipes.output)) return std::nullopt;
    if (has_jobs_need && !is_small) stated = static_cast<float>(setup_.task_memory_bytes);
    // The forks of a tool mostly execute a program.
    if (task->is_fork && !forecast && is_system_tool(p.program)) stated = 0;
    if (is_short) run.cpu_s = 0;
    run.memory_bytes = std::max(run.memory_bytes, stated);
    if (auto may = may_leave(p.pid); !may) rules.stays = may.error().what;
    if (starts_ranks(p.program)) rules.stays = "a launcher of MPI starts its ranks from home";
    return TaskRequest{.pid = p.pid.value,
                       .started = TaskStat(p.pid)[TaskStat::began],
                       .parent = task->enclosing.value,
                       .kind = std::hash<std::string>()(task->key),
                       .shape = task->is_fork ? 0 : shape_of_arguments(p.pid),
                       .program = p.program,
                       .run = run,
                       .usual_bytes = std::clamp(forecasts_.usual_bytes(*task), stated, run.memory_bytes),
                       .shared_bytes = task->is_fork ? anonymous_bytes(p.pid) : 0,
                       .cost_s = task->is_fork ? migration_cost_s(p.pid) : kExecCostS,
                       .is_known = forecast && forecasts_.of(*task) && !forecasts_.is_guess(*task),
                       .is_stated = stated > 0,
                       .is_wide = p.steering.is_wide,
                       .has_begun = is_small,
                       .pipes = pipes,
                       .rules = std::move(rules),
                       .suspects = p.cpu_needs.suspects(),
                       .own_pipes = stage_pipes_of(p.pid, task->parent),
                       .lineage = task->is_fork ? lineage_of(p.pid) : 0};
}

void Dispatcher::note_forecast(HomePid pid, const std::optional<TaskRequest>& request) {
    tasks_.set_forecast(pid, request && request->is_known ? std::optional(request->run.cpu_s) : std::nullopt);
}

QueueStanding Dispatcher::standing_of(HomePid pid) const {
    const auto* task = tasks_.find(pid);
    return holds(pid)                ? QueueStanding::waiting
           : task && task->is_queued ? QueueStanding::admitted
                                     : QueueStanding::none;
}

// Those that run come first, so that the queue knows of their memory.
void Dispatcher::resume_queue() {
    for (const auto& held : setup_.held) {
        auto* p = table_.process(held.pid);
        if (held.in_queue == QueueStanding::none || !p || !p->balanced) continue;
        double now = monotonic_seconds();
        auto parent = parent_of(p->pid);
        if (table_.process(parent)) tasks_.on_fork(parent, p->pid, now);
        tasks_.on_exec(p->pid, program_key(p->pid, p->program), 0, now);
        held.in_queue == QueueStanding::waiting ? to_hold_again_.insert(p->pid).second : enqueue_again(*p, true);
    }
}

bool Dispatcher::holds_again(Process& p) { return to_hold_again_.erase(p.pid) && enqueue_again(p, false); }

bool Dispatcher::enqueue_again(Process& p, bool has_begun) {
    auto request = request_for(p);
    if (!request) return false;
    tasks_.set_queued(p.pid, true);
    request->has_begun |= has_begun;
    return starts_.request(p, std::move(*request));
}

// Returns whether it is held.
bool Dispatcher::enqueue(Process& p) {
    auto request = request_for(p);
    note_forecast(p.pid, request);
    if (tasks_.set_queued(p.pid, request.has_value()) && !request) starts_.queue().end(p.pid);
    if (!request) return false;
    // A burst consists of tasks that are alike. The first unknown one may be a mere helper of the job, such as xargs.
    const auto& task = *tasks_.find(p.pid);
    if (!forecast_for(p, task)) {
        if (kinds_.size() >= ProgramHistory::kMaxPrograms) kinds_.clear();
        bool is_first = kinds_.insert(request->kind).second;
        const auto* parent = tasks_.find(task.parent);
        bool is_in_burst = !is_first && (!task.is_fork || task.place_in_row > 1 || (parent && parent->is_parallel));
        bool is_meant = request->is_stated &&
                        (request->rules.expected_bytes > 0 || p.pid == setup_.command || !is_system_tool(p.program));
        request->has_begun = !is_meant && !(is_in_burst && (request->is_wide || request->is_stated));
    }
    return starts_.request(p, std::move(*request));
}

}  // namespace omx

#include "supervisor/cluster/dispatcher.h"

#include <linux/kcmp.h>

#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/cluster/group_role.h"
#include "supervisor/cluster/move_orders.h"
#include "supervisor/cluster/node_supervisors.h"
#include "supervisor/cluster/program_usage.h"
#include "supervisor/cluster/tasks.h"
#include "supervisor/lifecycle/exec_placement.h"
#include "supervisor/lifecycle/handovers.h"
#include "supervisor/parcel/parcel.h"
#include "supervisor/process/migration_registry.h"
#include "supervisor/process/process_table.h"
#include "supervisor/rules/job_policy.h"
#include "supervisor/summary/stay_log.h"

namespace omx {
namespace {

constexpr float kExecCostS = 0.005F;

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
                          if (tasks_.find(parent.pid)->has_ended_children) recall_dispatcher(parent.pid);
                      },
                  .forget =
                      [this](Process& p, ProgramEnd end) {
                          if (end == ProgramEnd::exit) tasks_.forget(p.pid);
                          std::erase(waiting_, p.pid);
                          gate_.forget(p.pid);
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
    // A driver that has begun its work stays, and its children are placed instead.
    std::erase(waiting_, parent);
    if (const auto* task = tasks_.find(parent); task->children == 1 && !task->has_ended_children)
        orders_.call_off_placement(parent);
    auto run = group_.is_leader() ? forecast_if_long(child) : std::nullopt;
    if (!run || have_one(KCMP_VM, parent, child.pid)) return false;
    auto node = pick_node(child, *run, migration_cost_s(child.pid));
    if (!node) return false;
    auto to = supervisors_.ready_for(node->address, false);
    if (!to || *to == group_.id())
        return orders_.start({.pid = child.pid, .node = *node, .family = family_of(child.pid)}), false;
    return handovers_.give_stopped(child, *to, {.kind = Purpose::Kind::leave, .family = family_of(child.pid)})
        .has_value();
}

uint64_t Dispatcher::family_of(HomePid pid) const {
    const auto* task = tasks_.find(pid);
    return task && task->is_fork ? static_cast<uint64_t>(task->parent.value) : 0;
}

void Dispatcher::on_exec(Process& p) {
    if (!p.balanced) return;
    orders_.call_off_placement(p.pid);
    report(tasks_.on_exec(p.pid, program_key(p.pid, program_of(p.pid)), cpu_seconds_of(p), monotonic_seconds()));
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
        }
        report(tasks_.on_exit(p.pid, run));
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
    if (group_.is_leader() && !ended.key.empty()) forecasts_.record(ended);
    if (ended.process) gate_.wake();
}

void Dispatcher::tick() {
    constexpr double kSaveS = 30;
    if (!group_.is_leader()) return;
    double now = monotonic_seconds();
    for (const auto& [pid, p] : table_.processes()) {
        const auto* task = tasks_.find(pid);
        if (!task || p->state.is_remote() || task->is_parallel || tasks_.load_of(pid) < 0.5F || forecasts_.of(*task))
            continue;
        if (float cpu_s = cpu_seconds_of(*p) - task->cpu_before_s; cpu_s >= 2 * ProgramHistory::kMinCpuS)
            forecasts_.guess(*task, run_at_home(pid, cpu_s));
    }
    if (client_) client_->tick(now);
    if (next_save_ > 0 && now >= next_save_) forecasts_.save();
    if (now >= next_save_) next_save_ = now + kSaveS;
}

bool Dispatcher::keeps_guest(Process& p) {
    const auto* task = tasks_.find(p.pid);
    const auto* parent = task ? table_.process(task->parent) : nullptr;
    return role_.is_open() && !(parent && parent->state.is_remote() && parent->state.is_wanted_home());
}

std::optional<ProgramRun> Dispatcher::forecast_if_long(const Process& p) {
    const auto* task = tasks_.find(p.pid);
    auto run = task ? forecasts_.of(*task) : std::nullopt;
    return run && run->cpu_s >= ProgramHistory::kMinCpuS ? run : std::nullopt;
}

Destination Dispatcher::choose(Process& p) {
    auto run = forecast_if_long(p);
    auto node = run ? pick_node(p, *run, kExecCostS) : std::nullopt;
    if (!node) return {holds_at_gate(p) ? Destination::Kind::undecided : Destination::Kind::home};
    if (auto to = supervisors_.ready_for(node->address, false)) return {Destination::Kind::node, *to};
    // It begins at home, and follows when the link is there.
    orders_.start({.pid = p.pid, .node = *node});
    return {};
}

// A burst consists of tasks that are alike, so the first of its kind is never held.
bool Dispatcher::holds_at_gate(Process& p) {
    const auto* task = tasks_.find(p.pid);
    if (!p.steering.is_wide || !task) return false;
    auto is_alike = [&](const auto& each) {
        const auto* other = tasks_.find(each.first);
        return other && other != task && other->key == task->key;
    };
    if (std::ranges::none_of(table_.processes(), is_alike)) return false;
    auto is_busy = [&](const auto& each) {
        const auto& [pid, other] = each;
        if (pid == p.pid || other->state.is_remote() || other->state.is_held_at_exec() || tasks_.load_of(pid) < 0.1F)
            return false;
        return TaskStatus(pid).state() != 'S';
    };
    auto busy = [&] { return static_cast<float>(std::ranges::count_if(table_.processes(), is_busy)); };
    auto run = forecasts_.of(*task);
    return gate_.holds(p.pid, busy, {run ? run->memory_bytes : 0, run && !forecasts_.is_guess(*task)});
}

void Dispatcher::retry_held(HomePid pid) {
    auto* p = table_.process(pid);
    if (p && p->state.is_held_for(Hold::hand_over)) placement_.hand_over(*p);
}

SlotClient& Dispatcher::client() {
    if (client_) return *client_;
    return client_.emplace(loop_, setup_.daemon,
                           SlotClient::Hooks{[this] { return present_use(nullptr); }, [this] { place_waiting(); }});
}

// The newcomer's parent waits for it, whatever it has done before.
SlotRequest Dispatcher::present_use(const Process* newcomer) {
    role_.publish();
    auto uses = supervisors_.uses(monotonic_seconds());
    const auto* task = newcomer ? tasks_.find(newcomer->pid) : nullptr;
    SlotRequest use;
    for (const auto& [pid, p] : table_.processes()) {
        if (p.get() == newcomer || p->state.is_remote() || p->departure || p->state.is_held_at_exec() ||
            (task && pid == task->parent))
            continue;
        const auto* target = orders_.target_of(pid);
        auto& load =
            target && !target->empty() ? uses.try_emplace(*target, *target).first->second.load : use.load_at_home;
        load += tasks_.load_of(pid);
    }
    use.tasks = use.load_at_home + static_cast<float>(gate_.size());
    for (auto& [address, node] : uses) use.tasks += node.load, use.nodes.push_back(std::move(node));
    return use;
}

std::optional<NodeSpec> Dispatcher::pick_node(Process& p, const ProgramRun& run, float cost_s) {
    constexpr double kLongestWaitS = 0.5;
    if (policy_.rules().policy.has_program_rules()) p.program = program_of(p.pid);
    auto rules = policy_.for_balancer(p);
    // Only the daemon can count the budgets, which several jobs share.
    if (!rules.stays.empty() || rules.locked || !rules.budgets.empty()) return std::nullopt;
    double now = monotonic_seconds();
    auto use = present_use(&p);
    auto load_at = [&](const NodeSlots& node) {
        auto found = std::ranges::lower_bound(use.nodes, node.address, {}, &SlotUse::address);
        if (found == use.nodes.end() || found->address != node.address) return std::optional(0.0F);
        return found->is_barred ? std::nullopt : std::optional(found->load);
    };
    auto work = workload_of(run, rules);
    work.suspects = p.cpu_needs.suspects();
    bool awaits_grant = client().want(use.tasks + 1, rules, now);
    auto& slots = client().slots();
    auto choice = slots.choose(work, cost_s, use.load_at_home, load_at, now);
    if (!choice.node && slots.grant()) stays_.note_reason(p.pid, describe(choice.assessment.reason));
    if (choice.wants_more && awaits_grant && !std::ranges::count(waiting_, p.pid) &&
        now - tasks_.find(p.pid)->began < kLongestWaitS)
        waiting_.push_back(p.pid);
    if (!choice.node || !may_leave(p.pid)) return std::nullopt;

    const auto& address = choice.node->address;
    ProcessReport process{.pid = p.pid.value,
                          .started = TaskStat(p.pid)[TaskStat::began],
                          .group = p.pid.value,
                          .program = program_of(p.pid),
                          .node = address};
    client().tell({std::move(process), run.cpu_s, choice.assessment.gain_s, choice.assessment.cost_s});
    return NodeSpec{.address = address, .own_user_only = slots.grant().value_or(SlotGrant()).own_user_only};
}

void Dispatcher::place_waiting() {
    gate_.wake();
    for (auto pid : std::exchange(waiting_, {})) {
        auto* p = table_.process(pid);
        if (!p || !p->balanced || !p->is_in_its_own_code() || orders_.target_of(pid)) continue;
        auto run = forecast_if_long(*p);
        if (auto node = run ? pick_node(*p, *run, migration_cost_s(pid)) : std::nullopt)
            orders_.start({.pid = pid, .node = *node, .family = family_of(pid)});
    }
}

}  // namespace omx

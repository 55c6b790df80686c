#include "supervisor/programs/policy/job_policy.h"

#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "policy/cluster/away_budgets.h"
#include "protocol/base/clocks.h"
#include "protocol/base/words.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/confinement.h"
#include "supervisor/programs/policy/landlock.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kReloadEvery{1};

ProgramRules rules_of_process(const Policy& policy, HomePid pid, const std::string& path, Steering& steering) {
    auto& name = steering.name;
    if (!name[0]) TaskStatus(pid).name().copy(name.data(), ProgramName::kMaxNameBytes);
    auto rules = rules_for(policy, {path, {name.data(), strnlen(name.data(), name.size())}}, geteuid());
    auto wanted = rules.confinement.fingerprint();
    if (wanted && wanted != steering.confinement && rules.placement.stays.empty())
        rules.placement.stays =
            "its policy denies paths or calls, and it was not started under these rules by `omxsup run`";
    return rules;
}

std::string why_not(const PlacementRules& rules, const NodeName& node) {
    if (!rules.stays.empty() || allows_node(rules, node)) return rules.stays;
    return fmt::format("its policy does not allow node {}", node.name);
}

bool take(AwayBudgets& budgets, const PlacementRules& rules, double bytes = 0) {
    return budgets.take(std::array{AwayBudgets::Share{&rules, bytes}});
}

}  // namespace

std::string why_forbidden(const Policy& policy, HomePid pid, Steering steering, const NodeName& node) {
    auto program = find_unless_locked(HomeTid(pid.value), [pid] { return program_of(pid); });
    if (!program) return "it waits for a file server";
    return why_not(rules_of_process(policy, pid, *program, steering).placement, node);
}

Status steer(Steering& steering, std::string_view order) {
    constexpr std::string_view kMemory = "memory ";
    if (auto bytes = order.starts_with(kMemory) ? parse_size(order.substr(kMemory.size())) : std::nullopt)
        steering.expected_bytes = *bytes;
    else if (order == "lock" || order == "unlock")
        steering.locked = order == "lock";
    else if (order == "cpu" || order == "io")
        steering.bound = order == "cpu" ? Bound::cpu : Bound::io;
    else if (order == "none")
        steering.bound = Bound::unknown;
    else if (!order.empty())
        return fail(fmt::format("its supervisor does not know '{}'", order));
    return {};
}

JobPolicy::JobPolicy(const JobPolicyDeps& deps)
    : JobPolicyDeps(deps),
      rules_(setup_.rules),
      read_at_(monotonic_seconds()),
      next_look_(loop_, [this] { recall_forbidden(); }) {
    if (rules_.policy.has_program_rules()) next_look_.ring_in(kReloadEvery);
}

void JobPolicy::reread() {
    read_at_ = monotonic_seconds();
    auto loaded = current_policy();
    if (loaded.mistake.empty()) rules_.policy = std::move(loaded.policy);
    if (rules_.policy.has_program_rules() && !next_look_.is_set()) next_look_.ring_in(kReloadEvery);
}

bool JobPolicy::has_rules() {
    if (std::chrono::duration<double>(monotonic_seconds() - read_at_) >= kReloadEvery) reread();
    return rules_.policy.has_program_rules();
}

ProgramRules JobPolicy::rules_of(DeputyProcess& p) const {
    return rules_of_process(rules_.policy, p.pid, p.program, p.steering);
}

NodeName JobPolicy::own_node() const { return {setup_.node_name, std::string(place_of_address(setup_.node_address))}; }

std::shared_ptr<void> JobPolicy::prepare_for_exec(const DeputyProcess& p, std::function<void()> done) {
    if (!has_rules() || !confines_programs(rules_.policy)) return nullptr;
    auto steering = p.steering;
    steering.name = {};
    auto wanted = rules_of_process(rules_.policy, p.pid, program_of(p.pid), steering).confinement;
    return wanted.fingerprint() == steering.confinement ? nullptr : find_granted_files(p.pid, wanted, std::move(done));
}

JobPolicy::AfterExec JobPolicy::on_exec(DeputyProcess& p, bool is_closed) {
    auto& steering = p.steering;
    steering.name = {};
    steering.expected_bytes = 0;
    if (is_closed || !has_rules()) return AfterExec::at_event;
    p.program = program_of(p.pid);
    auto rules = rules_of(p);
    const auto& wanted = rules.confinement;
    auto fingerprint = wanted.fingerprint();
    if (!fingerprint || fingerprint == steering.confinement) return AfterExec::at_event;
    auto done = injector_.reach_call_stop(HomeTid(p.pid.value)) ? confine(injector_, p.pid, wanted) : false;
    if (done && !*done) return AfterExec::gone;
    if (done) {
        steering.confinement = fingerprint;
        steering.denies_paths |= !wanted.paths.empty();
        steering.denies_network |= wanted.denies_network;
        steering.denies_exec |= wanted.denies_exec;
    } else if (std::exchange(last_said_, done.error().what) != done.error().what) {
        report_.say(fmt::format("{} stays at home, because its policy can't be enforced: {}", p.program, last_said_));
    }
    return AfterExec::at_call_end;
}

std::string JobPolicy::why_not_to(DeputyProcess& p, const std::optional<NodeName>& node) {
    if (!has_rules()) return {};
    auto rules = rules_of(p).placement;
    auto why = why_not(rules, node.value_or(own_node()));
    return why.empty() && !fits_budgets(p, rules) ? std::string(kOverAwayBudget) : why;
}

// Only the daemon knows of other jobs, and of the memory that guests have.
bool JobPolicy::fits_budgets(DeputyProcess& p, const PlacementRules& rules) {
    if (rules.budgets.empty()) return true;
    AwayBudgets budgets;
    for (const auto& [pid, other] : table_.processes())
        if (pid != p.pid && (other->state.is_remote() || other->departure) && !other->state.is_exiting())
            take(budgets, rules_of(*other).placement);
    return take(budgets, rules, static_cast<double>(TaskStatus(p.pid).number("RssAnon").value_or(0) << 10));
}

RecoverMode JobPolicy::recover_mode_of(DeputyProcess& p) {
    auto rules = has_rules() ? rules_of(p) : rules_for(rules_.policy, {}, geteuid());
    return p.steering.recover == RecoverMode::unset || rules.forbids_checkpoints ? rules.recover : p.steering.recover;
}

PlacementRules JobPolicy::for_balancer(DeputyProcess& p) {
    auto rules = has_rules() ? rules_of(p).placement : PlacementRules();
    if (!rules_.nodes.empty()) rules.allowed.push_back(rules_.nodes);
    if (p.steering.bound != Bound::unknown) rules.bound = p.steering.bound;
    rules.locked = p.steering.locked;
    if (p.steering.expected_bytes) rules.expected_bytes = static_cast<float>(p.steering.expected_bytes);
    return rules;
}

// The policy may have changed, or guests may have forked beyond a limit. Each is asked once, since it may not fit.
void JobPolicy::recall_forbidden() {
    if (!has_rules()) return;
    next_look_.ring_in(kReloadEvery);
    std::set<HomePid> guests;
    for (const auto& [pid, p] : table_.processes())
        if (p->state.is_remote() && !p->state.is_exiting() && !p->state.is_in_exec() && !p->state.is_held_at_exec())
            guests.insert(pid);
    std::erase_if(recalled_, [&](HomePid pid) { return !guests.contains(pid); });
    AwayBudgets budgets;
    for (auto pid : guests) {
        auto* p = table_.process(pid);
        if (!p) continue;
        auto rules = rules_of(*p).placement;
        auto why = why_not(rules, own_node());
        if (why.empty() && !p->balanced && !take(budgets, rules)) why = kOverAwayBudget;
        if (!why.empty() && recalled_.insert(pid).second) p->state.want_home(why);
    }
}

}  // namespace omx

#include "supervisor/job/balancing/group_role.h"

#include <sys/wait.h>

#include <algorithm>

#include "protocol/base/clocks.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/job/placement/tasks.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr double kIdleLinkS = 60, kFirstProcessS = 15, kRefusalPauseS = 5;
constexpr double kMeasureEveryS = 0.3;
constexpr uint64_t kBulkBytes = 16 << 20;

// Without a balancer nothing is measured, so a thread counts while it is in no call.
float threads_at_work(const DeputyProcess& p) {
    return static_cast<float>(std::ranges::count_if(p.threads, [&](const auto& each) {
        const auto& call = each.second->call;
        return call.state() == DeputyCall::State::preparing || (p.state.is_remote() && call.is_idle());
    }));
}

// A child that is forked at home is in no table until its first stop, and its parent may have exited by then. With
// __WCLONE the kernel counts all tracees, but none of this process's own children.
bool traces_any_process() {
    siginfo_t info{};
    return waitid(P_ALL, 0, &info, WEXITED | WSTOPPED | WNOHANG | WNOWAIT | __WCLONE) == 0;
}

}  // namespace

bool GroupRole::has_work() const {
    if (group_.has_unconfirmed()) return true;
    if (detacher_.may_end()) return false;
    return !table_.processes().empty() || !lent_.empty() || session_.silence().awaits_receipt() || traces_any_process();
}

bool GroupRole::goes_on() {
    std::erase_if(lent_, [this](const auto& each) {
        return each.second.until < monotonic_seconds() || !group_.rows()[each.second.to].is_running();
    });
    has_had_process_ |= !table_.processes().empty();
    close_idle_link();
    publish();
    if (has_work()) return true;
    if (!group_.is_leader()) return group_.leader() && session_.is_up() && !detacher_.is_asked_to_end();
    auto has_processes = [](const SupervisorRow& row) { return row.processes > 0; };
    if (std::ranges::none_of(group_.rows(), has_processes)) return false;
    // It cannot let go of its processes by exiting, since the others still need it.
    if (detacher_.may_end() && !std::exchange(has_let_go_, true)) detacher_.let_go_who_is_home();
    return true;
}

bool GroupRole::serves_balancer() const {
    if (group_.is_listed() || setup_.daemon.empty()) return false;
    auto is_balanced = [](const auto& each) { return each.second->balanced; };
    return !setup_.is_bound_to_node || std::ranges::all_of(table_.processes(), is_balanced);
}

void GroupRole::close_idle_link() {
    if (!session_.is_up() || (group_.rows().empty() && setup_.daemon.empty() && !is_winding_down_)) return;
    double now = monotonic_seconds();
    if (table_.count_away() > 0 || hooks_.is_link_busy() || !lent_.empty() || group_.has_unconfirmed()) {
        used_at_ = now;
        return;
    }
    double keep_s = 0;
    if ((serves_balancer() || is_winding_down_) && !detacher_.may_end())
        keep_s = is_winding_down_ || session_.is_broken() ? 0 : kIdleLinkS;
    else if (has_work() || (group_.is_listed() && !detacher_.may_end()))
        return;
    else if (!has_had_process_)
        keep_s = kFirstProcessS;
    if (now >= used_at_ + keep_s) {
        // The last supervisor says farewell when it exits, and waits for a busy node then.
        bool ends_job = group_.is_leader() && !has_work() &&
                        std::ranges::none_of(group_.rows().subspan(group_.rows().empty() ? 0 : 1),
                                             [](auto& row) { return row.processes > 0; });
        if (!ends_job) hooks_.close_link();
    } else if (!next_look_.is_set()) {
        next_look_.ring_in(std::chrono::milliseconds(static_cast<int64_t>((used_at_ + keep_s - now) * 1000) + 1));
    }
}

bool GroupRole::is_open() const {
    return session_.is_up() && !session_.is_broken() && !is_winding_down_ && !detacher_.is_asked_to_end() &&
           !session_.silence().is_silent();
}

float GroupRole::load() const {
    float load = 0;
    for (const auto& [pid, p] : table_.processes()) {
        if (!p->balanced)
            load += threads_at_work(*p);
        else if ((p->state.is_remote() || p->departure) && !p->state.is_exiting())
            load += tasks_.load_of(pid);
    }
    return load;
}

void GroupRole::describe_node(SupervisorRow& row) {
    row.pid = getpid();
    row.name.set(setup_.node_name);
    row.address.set(setup_.node_address);
    row.numeric_address.set(session_.is_up() ? peer_address(link_.fd()).value_or("") : "");
    row.cpus = setup_.node_cpus;
    row.is_listed = group_.is_listed();
    row.has_remote_memory = setup_.node_features.has(Feature::remote_memory);
    row.allows_richer_cpus = setup_.hello.allows_richer_cpu;
}

// Bulk data keeps both loops busy too, but a further link would only share the same wire.
void GroupRole::measure_link(SupervisorRow& row) {
    if (setup_.node_cpus < 2 * LinkLoad::kLeastCpus || !is_open()) return;
    row.guests = static_cast<uint32_t>(group_.is_leader() ? table_.count_away() : table_.processes().size());
    double now = monotonic_seconds();
    if (now < next_measurement_) return;
    next_measurement_ = now + kMeasureEveryS;
    auto sent = link_.counters().bytes_out;
    if (sent - std::exchange(sent_bytes_, sent) > kBulkBytes) own_share_.skip(), worker_share_.skip();
    own_share_.sample(now, as_seconds(thread_cpu_time()));
    row.busy = std::max(own_share_.at(now), worker_share_.at(now));
    if (row.guests >= LinkLoad::kLeastGuests) session_.tell_clocks();  // The node answers with its worker's time.
}

void GroupRole::on_worker_time(uint64_t microseconds) {
    worker_share_.sample(monotonic_seconds(), static_cast<double>(microseconds) / 1e6);
}

void GroupRole::publish() {
    if (group_.rows().empty()) return;
    auto& row = group_.rows()[group_.id()];
    if (!std::exchange(has_described_node_, true)) describe_node(row);
    row.load = load();
    measure_link(row);
    if (session_.is_up() && (session_.is_broken() || session_.silence().is_silent())) pause();
    row.state = is_open() ? SupervisorRow::State::open : SupervisorRow::State::closed;
    uint32_t processes = has_work() ? 1 : 0;
    if (row.processes.exchange(processes) > processes && !group_.is_leader()) group_.send(kLeader, Notice::idle);
}

void GroupRole::on_node_load(unsigned runnable) {
    if (group_.rows().empty()) return;
    auto& row = group_.rows()[group_.id()];
    float others = (row.others + std::max(0.0F, static_cast<float>(runnable) - row.load)) / 2;
    row.others = others > row.others ? std::ceil(others) : std::floor(others);
}

void GroupRole::note_use() {
    used_at_ = monotonic_seconds();
    has_had_process_ = true;
}

// The row must show the process before its former supervisor's ceases to, or the job would seem to be over.
void GroupRole::join(MigrationRegistry& registry) {
    registry.add({.load = [this](DeputyProcess&, Parcel&) { note_use(), publish(); }});
}

void GroupRole::pause() {
    if (!group_.rows().empty()) group_.rows()[group_.id()].paused_until = monotonic_seconds() + kRefusalPauseS;
}

void GroupRole::await_return(HomePid pid, SupervisorId from) {
    constexpr std::chrono::seconds kLongestMove{60};
    lent_[pid] = {from, monotonic_seconds() + static_cast<double>(kLongestMove.count())};
    next_look_.ring_in(kLongestMove + std::chrono::seconds(1));
}

}  // namespace omx

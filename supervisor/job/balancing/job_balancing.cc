#include "supervisor/job/balancing/job_balancing.h"

#include <sys/socket.h>

#include <algorithm>

#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/job/balancing/evictions.h"
#include "supervisor/job/balancing/group_role.h"
#include "supervisor/job/balancing/move_orders.h"
#include "supervisor/job/placement/dispatcher.h"
#include "supervisor/job/placement/tasks.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_checkpoint/exposure_watch.h"
#include "supervisor/migration/to_home/room_waits.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {

void JobBalancing::start_balancing(const std::string& daemon) {
    if (balancer_) return;
    setup_.daemon = daemon;
    auto ask_node = [this](HomePid pid, ProcFile file) -> uint64_t {
        if (!session_.is_up() || session_.is_broken()) return 0;
        auto question = session_.new_query_id();
        link_.send(FrameType::proc_ask, question,
                   ProcAsk{.pid = pid, .task = HomeTid(pid.value), .file = static_cast<uint8_t>(file), .data = {}});
        return question;
    };
    balancer_ = std::make_unique<BalancerClient>(
        loop_, daemon, activity_,
        BalancerClient::Hooks{[this] { return balanced_processes(); }, [this] { return call_bytes(); }, ask_node,
                              std::bind_front(&LinkTimes::note_echo, &stats_.link_times),
                              std::bind_front(&Dispatcher::on_sampled, &dispatcher_),
                              std::bind_front(&JobBalancing::on_proposal, this)});
    if (!setup_.tie) return;
    loop_.watch_readable(setup_.tie.get(), [this] {
        loop_.unwatch_readable(setup_.tie.get());
        // The byte stays for the job's other supervisors. A command that has merely gone asks for nothing.
        if (char byte = 0; recv(setup_.tie.get(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1) detacher_.on_asked_to_end();
    });
}

std::vector<BalancedProcess> JobBalancing::balanced_processes() const {
    std::vector<BalancedProcess> all;
    const auto node = node_as_numbers();
    for (const auto& [pid, p] : table_.processes()) {
        if (!p->balanced || p->state.is_exiting() || p->state.is_to_detach() || detacher_.is_asked_to_end()) continue;
        bool in_transit = p->is_moving() || p->state.activity() == Activity::starting || orders_.target_of(pid) ||
                          dispatcher_.holds(pid);
        const auto* task = tasks_.find(pid);
        bool is_in_call = std::ranges::any_of(p->threads, [](auto& each) { return each.second->call.is_posted(); });
        all.push_back({pid, p->program, p->state.is_remote() ? node : "", p->why.text, in_transit, p->moves, p->calls,
                       evictions_.has(*p), awaited_bytes(*p), setup_.hello.allows_richer_cpu, p->cpu_needs.suspects(),
                       policy_.for_balancer(*p), p->steering.stays_with_sharers(), tasks_.queued_as(pid),
                       stats_.link_times.seconds_of(pid), is_in_call, p->stopped,
                       task ? task->descendants : ProgramRun(), exposures_.was_mostly_exposed(pid)});
    }
    return all;
}

uint64_t JobBalancing::call_bytes() const {
    uint64_t bytes = 0;
    for (const auto& [number, call] : stats_.calls) bytes += call.bytes_in + call.bytes_out;
    return bytes;
}

void JobBalancing::on_proposal(const Proposal& proposal) {
    orders_.start({.pid = HomePid(proposal.pid),
                   .node = {.address = proposal.node, .own_user_only = proposal.own_user_only},
                   .proposal = proposal.move});
}

// The job counts the bytes of all calls, so each call gets the average.
void JobBalancing::on_program_ending(const DeputyProcess& p) {
    if (!balancer_) return;
    auto calls = static_cast<float>(p.calls);
    float bytes = p.calls ? static_cast<float>(call_bytes()) * calls / static_cast<float>(stats_.round_trips + 1) : 0;
    dispatcher_.on_exit(p,
                        {.calls = calls, .bytes = bytes, .memory_bytes = static_cast<float>(p.usage.peak_kib() << 10)});
}

std::string JobBalancing::node_as_numbers() const { return peer_address(link_.fd()).value_or(setup_.node_name); }

bool JobBalancing::is_locked(const DeputyProcess& p) const { return p.steering.locked && !evictions_.has(p); }

void JobBalancing::on_node_ending(bool only_expels) {
    if (detacher_.is_asked_to_end()) return;
    auto why = fmt::format("node {} {}", setup_.node_name, only_expels ? "sends its guests away" : "is ending");
    role_.wind_down();
    if (!balancer_ || !role_.serves_balancer()) return detacher_.leave_node(why);
    for (auto& [pid, p] : table_.processes()) {
        p->state.call_off_return(false);
        if (p->state.is_remote())
            evictions_.add_for_good(*p, balancer_->memory_of(pid), why);
        else if (p->departure)
            p->state.want_home(why);
    }
}

void JobBalancing::unpin(uint64_t client, const AskFrame& ask) {
    if (!control_.is_owner(client)) return control_.refuse(client, "only its owner can hand it to the balancer");
    auto* asked = table_.process(ask.pid);
    if (!asked || detacher_.is_asked_to_end()) return control_.refuse(client, "it is about to end");
    if (asked->state.is_to_detach()) return control_.refuse(client, "it is being let go; try again");
    for (auto pid : asked->state.is_remote() ? std::vector{ask.pid} : outgoing_.who_leaves_with(ask.pid))
        table_.process(pid)->balanced = true;
    start_balancing(ask.place);
    control_.send(
        client, FrameType::moved,
        MovedFrame{.step = MovedFrame::Step::done, .text = asked->state.is_remote() ? node_as_numbers() : ""});
}

void JobBalancing::join(MigrationRegistry& registry) {
    auto load = [this](DeputyProcess& p, Parcel& parcel) {
        if (auto daemon = parcel.take<std::string>(); p.balanced) start_balancing(daemon);
    };
    registry.add({.save = [this](DeputyProcess&, Parcel& parcel) { parcel.put(setup_.daemon); },
                  .load = load,
                  .forget =
                      [this](DeputyProcess& p, ProgramEnd end) {
                          if (end == ProgramEnd::exit) stats_.link_times.forget(p.pid);
                      }});
}

}  // namespace omx

#include "supervisor/lifecycle/tasks/supervisor_deaths.h"

#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/lifecycle/tasks/losses.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

void SupervisorDeaths::join(MigrationRegistry& registry) {
    auto resume = [this](DeputyProcess& p, Resumption how) {
        if (how == Resumption::started_on_node) name_soon(p.pid);
        if (how == Resumption::runs_at_home) take_back(p.pid);
        if (how != Resumption::left_home && how != Resumption::moved_on) return;
        unnamed_.insert(p.pid);
        name_guests();
    };
    auto load = [this](DeputyProcess& p, Parcel&) {
        if (p.state.is_remote()) name_soon(p.pid);
    };
    auto inherit = [this](DeputyProcess& parent, DeputyProcess& child) {
        if (parent.state.is_remote()) name_soon(child.pid);
    };
    registry.add({.resume = resume, .load = load, .inherit = inherit, .forget = [this](DeputyProcess& p, ProgramEnd) {
                      take_back(p.pid);
                  }});
}

// Most forks and programs have ended by then, and cost nothing.
void SupervisorDeaths::name_soon(HomePid pid) {
    unnamed_.insert(pid);
    if (!next_notes_.is_set()) next_notes_.ring_in(std::chrono::milliseconds(100));
}

void SupervisorDeaths::name_guests() {
    if (group_.is_leader() && !daemon_.is_connected() && (unnamed_.empty() || !daemon_.connect(setup_.daemon))) return;
    for (auto pid : std::exchange(unnamed_, {})) {
        const auto* p = table_.process(pid);
        if (!p) continue;
        // Its memory may be locked by a call that waits for a file server.
        bool is_readable = !read_unless_locked(HomeTid(pid.value), "cmdline").empty();
        named_.insert(pid);
        const auto rule = losses_.rule_for(p);
        tell_witness({{pid.value, setup_.node_name, p->program, is_readable ? command_line_of(*p) : p->program,
                       rule == WhenLost::job},
                      rule == WhenLost::cancel ? std::optional(kinship_of(pid)) : std::nullopt});
    }
}

void SupervisorDeaths::take_back(HomePid pid) {
    unnamed_.erase(pid);
    if (named_.erase(pid)) tell_witness({.note = {.pid = pid.value}});
}

void SupervisorDeaths::tell_witness(const WitnessedGuest& guest) {
    if (!group_.is_leader()) group_.send(kLeader, guest);
    daemon_.send({guest.note});
}

void SupervisorDeaths::on_note(SupervisorId from, const WitnessedGuest& guest) {
    if (guest.note.node.empty())
        witnessed_[from].erase(guest.note.pid);
    else
        witnessed_[from][guest.note.pid] = guest;
}

void SupervisorDeaths::sign_off() {
    while (!named_.empty()) take_back(*named_.begin());
    if (!group_.rows().empty()) group_.rows()[group_.id()].is_end_known = true;
}

void SupervisorDeaths::on_end(SupervisorId id) {
    auto guests = std::exchange(witnessed_[id], {});
    if (id == kLeader) losses_.on_leader_end();
    auto& row = group_.rows()[id];
    if (!row.is_running() || row.is_end_known.exchange(true)) return;
    auto node = row.name.get();
    bool may_have_had_guests = !node.empty() && row.processes > 0;
    bool has_unnamed_losses = guests.empty() && may_have_had_guests;
    bool ends_job = has_unnamed_losses && losses_.rule_for(nullptr) == WhenLost::job;
    for (const auto& [pid, guest] : guests) {
        losses_.report(guest.note, guest.note.ends_job || guest.cancels);
        ends_job |= guest.note.ends_job;
    }
    if (has_unnamed_losses)
        report_.say(GuestNote::supervisor_has_died(node) + "; any process that it had there is lost");
    else if (id == kLeader)
        report_.say("the first supervisor of this job has died; its processes at home go on, and stay there");
    for (const auto& [pid, guest] : guests)
        if (guest.cancels) losses_.request_cancellation(*guest.cancels);
    if (has_unnamed_losses && losses_.rule_for(nullptr) == WhenLost::cancel) losses_.request_cancellation({});
    if (!ends_job) return;
    // The group may be waiting for answers already, so this cannot.
    losses_.on_kill_job();
    group_.send_to_all(KillJob{});
}

void SupervisorDeaths::look_for_deaths() {
    if (!group_.is_leader()) return;
    group_.hear();
    for (SupervisorId id = kLeader + 1; id < group_.rows().size(); id++)
        if (const auto& row = group_.rows()[id]; row.is_running() && TaskStatus(HomePid(row.pid.load())).has_ended())
            on_end(id);
}

}  // namespace omx

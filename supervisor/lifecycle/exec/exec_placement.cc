#include "supervisor/lifecycle/exec/exec_placement.h"

#include "policy/cluster/planner.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/detach/handovers.h"
#include "supervisor/lifecycle/exec/program_start.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {

constexpr std::chrono::milliseconds kStartLook{200};

bool takes_listed_programs(const SupervisorRow& row) {
    return row.is_listed && row.state == SupervisorRow::State::open;
}

}  // namespace

// The node answers with its load.
void ExecPlacement::watch_load() {
    constexpr std::chrono::seconds kEach{1};
    session_.tell_clocks();
    load_look_.ring_in(kEach);
}

bool ExecPlacement::starts_here(Process& p, bool was_away) {
    bool keeps_its_node = std::exchange(p.keeps_its_node, false);
    if (p.balanced) return was_away && !p.state.is_wanted_home() && (p.steering.locked || hooks_.keeps_guest(p));
    if (detacher_.has_left_node()) return false;
    return keeps_its_node || p.steering.locked || choose_listed() == group_.id();
}

void ExecPlacement::hand_over(Process& p) {
    auto pid = p.pid;
    if (table_.keeps_all_at_home()) return p.state.hold_program({.hold = Hold::hand_over});
    p.state.release_program();
    p.is_now(false, Cause::about_to_begin);
    if (detacher_.is_asked_to_end() || p.state.is_to_detach())
        return detacher_.stay_home(p, Judgement::because(Hold::let_go, Cause::asked));
    if (p.balanced) return place_balanced(p);
    // It has been pinned while it waited in the queue.
    if (setup_.node_name.empty()) return begin_at_home(p);
    auto to = choose_listed();
    if (to == group_.id() || !handovers_.give_stopped(p, to, {Purpose::Kind::start_program})) return start_here(p);
    // This node has made a process for the job's first one.
    bool is_expected = std::erase_if(setup_.held, [pid](auto& first) { return first.pid == pid; });
    if (is_expected && session_.is_up()) link_.send(FrameType::kill, 0, KillFrame{pid});
}

void ExecPlacement::place_balanced(Process& p) {
    if (!group_.is_leader()) {
        if (!handovers_.give_stopped(p, kLeader, {Purpose::Kind::place_program})) begin_at_home(p);
        return;
    }
    auto [kind, to] = hooks_.choose(p);
    if (kind == Destination::Kind::undecided) {
        p.state.hold_program({.hold = Hold::hand_over});
    } else if (kind == Destination::Kind::node && to == group_.id()) {
        start_here(p);
    } else if (kind == Destination::Kind::home || !handovers_.give_stopped(p, to, {Purpose::Kind::start_program})) {
        begin_at_home(p);
    }
}

void ExecPlacement::begin_arrived(Process& p, Purpose::Kind purpose) {
    bool is_decided = purpose == Purpose::Kind::start_program && !detacher_.is_asked_to_end();
    if (is_decided || (!p.balanced && group_.is_listed() && !detacher_.is_asked_to_end())) return start_here(p);
    hand_over(p);
}

void ExecPlacement::start_here(Process& p) {
    if (detacher_.has_left_node()) return begin_at_home(p);
    // The node may remember another process of this number. A total, if there is one, goes with the image.
    if (session_.is_up() && !p.remote_cpu.total()) link_.send(FrameType::used, 0, UsedFrame{p.pid, {}});
    if (p.balanced) p.state.set_goal(Goal::none);
    programs_.start_on_node(p, HomeTid(p.pid.value), false);
}

void ExecPlacement::begin_at_home(Process& p) { detacher_.stay_home(p, Judgement::because(Hold::keep, Cause::began_here)); }

SupervisorId ExecPlacement::choose_listed() {
    auto own = group_.id();
    if (!group_.is_listed() || !group_.leader() || group_.rows().empty()) return own;
    if (setup_.spread) {
        auto rows = group_.rows();
        for (size_t i = 1; i < rows.size(); i++)
            if (auto id = (own + i) % rows.size(); takes_listed_programs(rows[id]))
                return static_cast<SupervisorId>(id);
        return own;
    }
    auto site_of = [](const SupervisorRow& row) {
        return Site{.id = 1,
                    .cpus = static_cast<float>(std::max(1U, row.cpus.load())),
                    .load = row.expected_load() + row.others,
                    .usable = takes_listed_programs(row)};
    };
    // The first programs of a job would all start on its first node otherwise.
    if (auto here = site_of(group_.rows()[own]); here.load + 1 > here.cpus) group_.await_members();
    std::vector<Site> sites{{.usable = false}};
    std::ranges::transform(group_.rows(), std::back_inserter(sites), site_of);
    return static_cast<SupervisorId>(plan_placement({.site = own + 1, .remaining_s = 1}, sites, 0).target - 1);
}

bool ExecPlacement::starts_at_home() {
    if (!setup_.hello.allows_richer_cpu || features_exposed(setup_.node_cpu, setup_.hello.cpu).empty()) return false;
    if (!started_look_.is_set()) started_look_.ring_in(kStartLook);
    return true;
}

// By then most programs have loaded their libraries, which is when those ask the CPU.
void ExecPlacement::send_started() {
    constexpr std::chrono::seconds kStart{1};
    std::vector<HomePid> waiting;
    for (const auto& [pid, p] : table_.processes())
        if ((p->why.cause == Cause::starts_at_home || p->why.cause == Cause::loads_code) && !p->state.is_wanted_home() && !p->balanced &&
            p->is_in_its_own_code())
            waiting.push_back(pid);
    if ((waiting.empty() && table_.count_away() == 0) || !session_.is_up() || detacher_.is_asked_to_end()) return;
    for (auto pid : waiting)
        if (auto* p = table_.process(pid); p && std::chrono::steady_clock::now() - p->since >= kStart)
            outgoing_.send_away(*p);
    started_look_.ring_in(kStartLook);
}

}  // namespace omx

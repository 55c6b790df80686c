// Who leaves home together, because they share memory: all take each step of outgoing_migration.cc when all are ready for it, and if one
// has to stay, all do.
#include <linux/kcmp.h>

#include <algorithm>

#include "loader/dump/common_files.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/records/dispositions.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {

using namespace std::chrono;

static void come_to_rest(DeputyProcess&);

// Only an exec holds the lock of kcmp for long, and by then that process shares neither.
bool have_one(int what, HomePid one, HomePid other) {
    auto compare = [=] { return syscall(SYS_kcmp, one.value, other.value, what, 0, 0) == 0 ? "same" : ""; };
    return one != other && ask_unless_locked(HomeTid(other.value), compare) == "same";
}

// One thread asks about all of them, unless one holds its lock.
std::vector<HomePid> neighbours_of(HomePid pid) {
    auto all = all_processes();
    auto shares = [pid](HomePid other) { return have_one(KCMP_VM, pid, other) || have_one(KCMP_FILES, pid, other); };
    auto marks = ask_unless_locked(HomeTid(), [all, shares] {
        std::string each;
        std::ranges::transform(all, std::back_inserter(each), shares);
        return each;
    });
    std::vector<HomePid> found;
    for (size_t i = 0; i < all.size(); i++)
        if (marks ? (*marks)[i] : shares(all[i])) found.push_back(all[i]);
    return found;
}

// Known before it is stopped for nothing: that ends some waits, or has them begin anew (docs/reference/limits-reference.md).
std::vector<HomePid> OutgoingMigration::who_leaves_with(HomePid pid, bool is_new_worker) const {
    auto its = shared_mappings_of({pid});
    // The workers of a pool have the same mappings, and reading all of them for each one would take minutes.
    auto is_kept = [](auto& each) { return each.second->steering.stays_with_sharers(); };
    if (is_new_worker && setup_.node_features.has(Feature::remote_memory) && std::ranges::none_of(table_.processes(), is_kept)) {
        drop_separable(its, [](HomePid) { return false; });
        if (its[pid].empty()) return {pid};
    }
    if (its.empty()) return {pid};
    std::vector<HomePid> at_home;
    for (auto& [other, p] : table_.processes())
        if (!p->state.is_remote()) at_home.push_back(other);
    auto mappings = shared_mappings_of(at_home);
    if (!session_.is_up() || setup_.node_features.has(Feature::remote_memory))
        drop_separable(mappings, [this](HomePid each) { return table_.process(each)->steering.stays_with_sharers(); });
    auto all = who_travels_with(pid, mappings);
    // The child of a vfork has all of its parent's, until it executes: that one can't come to rest before, nor needs it then.
    auto has_its_parents = [&](HomePid other) {
        auto parent = parent_of(other);
        return std::ranges::find(all, parent) != all.end() && have_one(KCMP_VM, other, parent);
    };
    auto is_borrowed = [&](HomePid other) { return other != pid && (have_one(KCMP_VM, pid, other) || has_its_parents(other)); };
    std::vector<HomePid> travellers;
    std::ranges::remove_copy_if(all, std::back_inserter(travellers), is_borrowed);
    return travellers;
}

std::string_view OutgoingMigration::why_not_now(Process& p) const {
    if (table_.keeps_all_at_home()) return kIsBeingSaved;
    return session_.is_up() ? explain(may_stop_for(p, Operation::leave)) : "the link to its node is gone";
}

// Why it can't, if it is clear at once; else it will go, with all who share memory with it, or stay with the reason.
std::string OutgoingMigration::send_away(Process& p, bool is_new_worker) {
    if (p.state.is_remote() || p.departure) return {};
    auto company = std::make_shared<Company>();
    company->is_new_worker = is_new_worker;
    company->all = who_leaves_with(p.pid, is_new_worker);
    if (company->all.size() > 1 && !setup_.node_features.has(Feature::remote_memory)) p.steering.keep_with_sharers();
    for (auto pid : company->all)
        if (auto why = why_not_now(*table_.process(pid)); !why.empty())
            return pid == p.pid ? std::string(why) : fmt::format("process {} shares memory with it: {}", pid.value, why);
    for (auto pid : company->all)
        if (auto may = may_interrupt_calls(pid); !may) return may.error().what;
    for (auto pid : company->all)
        if (auto fits = table_.process(pid)->cpu_needs.check(setup_.node_cpu, setup_.hello.cpu); !fits) return fits.error().what;
    for (auto pid : company->all)
        if (auto may = table_.process(pid)->ids.may_go_to(setup_.node_features); !may) return may.error().what;
    for (auto pid : company->all)
        if (auto why = policy_.why_not_to(*table_.process(pid)); !why.empty()) return why;
    for (auto& [pid, other] : table_.processes())
        if (!other->state.is_remote() && std::ranges::find(company->all, pid) == company->all.end()) company->at_home.push_back(pid);
    for (auto pid : company->all) announce(*table_.process(pid), company);
    return {};
}

void OutgoingMigration::announce(Process& p, const std::shared_ptr<Company>& company) {
    p.begin_departure();
    p.departure->company = company;
    p.departure->neighbours = neighbours_of(p.pid);
    if (!old_copies_.has_old_copy(p.pid)) have_expected(p);             // else when nothing of its last visit there is left
}

void OutgoingMigration::have_expected(Process& p) {
    auto go_on = [this, pid = p.pid] {
        if (auto still = table_.process(pid); still && still->departure) have_expected(*still);
    };
    if (file_server_.lookups().look_up(p.pid, go_on)) return;
    auto registrar = [&](UniqueFd file, const std::string&) { return file_server_.register_file(p.pid, std::move(file)); };
    auto all = company_of(p);
    bool others_stand = std::ranges::any_of(all, [](Process* each) { return each->departure->state.phase() != MigrationPhase::setup; });
    auto& precopy = p.departure->precopy;
    if (!others_stand) precopy = Precopy::plan(p.pid, setup_.node_features.has(Feature::families));
    p.has_stub = true;
    auto expect = precopy.announcement();
    expect.pid = p.pid;
    expect.files = files_mapped_by(p.pid, registrar, file_server_.lookups().found_for(p.pid));
    if (setup_.node_features.has(Feature::containers)) expect.inner = p.ids.inner_pid();
    link_.send(FrameType::expect, 0, expect);
    // It would take home's memory while the node fetches its files.
    bool stops_now = p.departure->company->is_new_worker && p.departure->company->all.size() == 1;
    bool can_stop = stops_now && !others_stand && table_.thread(HomeTid(p.pid.value)) && !TaskStatus(p.pid).has_ended();
    if (!can_stop || !may_interrupt_calls(p.pid)) return;
    come_to_rest(p);
    session_.silence().expect_answer();
}

void OutgoingMigration::on_silence() {
    std::vector<HomePid> standing;
    for (auto& [pid, p] : table_.processes())
        if (p->departure && p->departure->stands_for_node()) standing.push_back(pid);
    for (auto pid : standing)
        if (auto p = table_.process(pid); p && p->departure) stay(*p, "its node does not answer");
}

// Who leaves with it, itself included, and hasn't ended meanwhile.
std::vector<DeputyProcess*> OutgoingMigration::company_of(const Process& p) {
    std::vector<Process*> all;
    for (auto pid : p.departure->company->all)
        if (auto each = table_.process(pid); each && each->departure) all.push_back(each);
    return all;
}

void OutgoingMigration::on_expected(const ExpectedFrame& expected) {
    auto d = awaits_rooms(expected.pid, expected.has_rooms);
    if (!d) return;
    auto& p = *table_.process(expected.pid);
    if (!std::exchange(d->expected_there, true) && expected.has_rooms) start_precopy(p, expected.stop_and_copy);
    stop_to_leave(p);
    leave_if_all_rest(p);
}

// The node takes the members of a family one by one, and says twice a second that it is not ready. A stopped process takes no signal.
void OutgoingMigration::wait_for_turn(Process& p) {
    auto& d = *p.departure;
    if (!d.company->is_new_worker || !d.precopy.family() || d.company->all.size() > 1) return;
    d.has_rooms = true;
    TaskStatus status(p.pid);
    if (status.pending() & ~status.mask("SigBlk") & ~status.mask("SigIgn") & ~(uint64_t{1} << (SIGWINCH - 1))) return stay(p, "it has got a signal");
}

// When the node has what all of them map, and nearly all of their memory.
void OutgoingMigration::stop_to_leave(Process& p) {
    auto all = company_of(p);
    auto may_stop = [&](Process* each) {
        auto& d = *each->departure;
        return d.state.phase() != MigrationPhase::setup || (d.expected_there && !d.precopy.is_busy());
    };
    if (!std::ranges::all_of(all, may_stop)) return;
    std::erase_if(all, [](Process* each) { return each->departure->state.phase() != MigrationPhase::setup; });
    for (auto each : all) {
        auto main = table_.thread(HomeTid(each->pid.value));
        bool ends = !main || main->call.has_ended();              // and may not have got there yet
        if (ends || TaskStatus(each->pid).has_ended()) return stay(*each, kLeaderless);
        if (auto may = may_interrupt_calls(each->pid); !may) return stay(*each, may.error().what);
    }
    for (auto each : all) come_to_rest(*each);
}

static void come_to_rest(DeputyProcess& p) {
    p.departure->state.advance(MigrationPhase::freezing);
    p.vdsos = vdsos_of(HomeTid(p.pid.value));                      // while it runs: of many mappings that takes long
    for (auto& [tid, t] : p.threads) {
        t->asleep = asleep(tid);
        if (!t->call.has_ended()) t->call.run_at_home();
    }
    p.departure->since = steady_clock::now();
    for (auto& [tid, t] : p.threads)
        if (!t->to_stop) interrupt(*t);
}

// At a stop of our making. Signals that wait then come when it is in the deputy's code: see is_ended_by_signals.
void OutgoingMigration::rest_to_leave(Thread& t) {
    t.call.rest();
    leave_if_all_rest(*t.process);
}

void OutgoingMigration::leave_if_all_rest(Process& p) {
    if (!p.departure || p.departure->state.phase() != MigrationPhase::freezing) return;
    auto rests = [](auto& t) { return t.second->call.state() == Thread::State::resting; };
    auto count = [](const Process& each) { return TaskStatus(each.pid).number("Threads").value_or(0); };
    bool more = std::ranges::all_of(p.threads, rests) && count(p) > p.threads.size();
    if (more && has_kernels_threads(p.pid)) return stay(p, kHasRing);
    auto all_rest = [&](Process* each) {
        return each->departure->state.phase() == MigrationPhase::freezing && std::ranges::all_of(each->threads, rests) &&
               count(*each) == each->threads.size() && each->departure->expected_there &&
               !each->departure->precopy.is_busy();
    };
    if (!std::ranges::all_of(company_of(p), all_rest) || takes_newcomers_along(p)) return;
    p.departure->company->others.emplace(p.departure->company->all);
    for (auto each : company_of(p)) {
        if (!each->departure) return;                              // one of them stays, and so do all
        if (auto ready = set_out(*each); !ready) return stay(*each, ready.error().what);
    }
}

// Whom one of them has made since they were asked. True: they wait for somebody, or stay.
bool OutgoingMigration::takes_newcomers_along(Process& p) {
    auto company = p.departure->company;
    auto is_new = [&](auto& other) {
        auto knows = [&](auto& pids) { return std::ranges::find(pids, other.first) != pids.end(); };
        return !other.second->state.is_remote() && !knows(company->all) && !knows(company->at_home);
    };
    if (std::ranges::none_of(table_.processes(), is_new)) return false;
    bool waits = false;
    for (auto pid : who_leaves_with(p.pid, company->is_new_worker)) {
        if (std::ranges::find(company->all, pid) != company->all.end()) continue;
        auto& newcomer = *table_.process(pid);
        if (auto why = why_not_now(newcomer); !why.empty())
            return stay(p, fmt::format("process {} shares memory with it: {}", pid.value, why)), true;
        company->all.push_back(pid);
        announce(newcomer, company);
        waits = true;
    }
    return waits;
}

// It has ended, or executes another program, before it left. The others don't need it, unless images have been taken: what they
// share may have been with its pages.
void OutgoingMigration::breaks_away(Process& p) {
    auto d = p.end_departure();
    if (!d) return;
    if (d->has_rooms && d->state.phase() < MigrationPhase::mapping) old_copies_.end_what_is_left(p);
    std::erase(d->company->all, p.pid);
    for (auto pid : std::vector(d->company->all))
        if (auto other = table_.process(pid); other && other->departure) {
            if (d->company->others)
                return stay(*other, fmt::format("process {}, which shares memory with it, has ended", p.pid.value));
            stop_to_leave(*other);
            if (other->departure) leave_if_all_rest(*other);
            return;
        }
}

// ---- the end of it ----

namespace {
bool has_in_common(const Departure& d, const Image& image) {
    return std::ranges::any_of(d.shared, [&](auto& f) {
        return std::ranges::find(image.files, f->handle, &FileKey::handle) != image.files.end();
    });
}
}  // namespace

// Why a file that it has mapped shared can't be on the node, too, any more. Who has it there and is on his way home will
// have it here.
std::string_view OutgoingMigration::shares_no_more(const Departure& d) const {
    if (std::ranges::any_of(d.shared, [](auto& f) { return f->over; }))
        return "another process is about to use a file that it has mapped shared";
    auto takes_one_home = [&](auto& other) {
        auto& p = *other.second;
        return p.state.is_remote() && p.is_leaving_its_node() && (!p.homecoming->image || has_in_common(d, *p.homecoming->image));
    };
    if (d.shared.empty() || std::ranges::none_of(table_.processes(), takes_one_home)) return {};
    return "a process that has mapped a file shared with it is on its way home";
}

// It is home now, with files that others may be about to take away.
void OutgoingMigration::keep_who_shares_files_with(const Process& p) {
    std::vector<Process*> leaving;
    for (auto& [pid, other] : table_.processes())
        if (other->departure && has_in_common(*other->departure, *p.homecoming->image)) leaving.push_back(other.get());
    for (auto other : leaving)
        if (other->departure) stay(*other, "a process that has mapped a file shared with it has come home");
}

// The node has all of it. When it has all of all, they live there from here on.
void OutgoingMigration::is_there(Process& p) {
    p.departure->state.advance(MigrationPhase::restored);
    auto all = company_of(p);
    if (std::ranges::any_of(all, [](Process* each) { return each->departure->state.phase() != MigrationPhase::restored; })) return;
    for (auto each : all)
        if (auto why = shares_no_more(*each->departure); !why.empty()) return stay(*each, why);
    for (auto each : all) has_left(*each);
}

// And so do all who were to leave with it.
void OutgoingMigration::stay(Process& p, Reason reason) {
    auto of_others = reason.with_prefix(fmt::format("process {} shares memory with it: ", p.pid.value));
    auto all = std::exchange(p.departure->company->all, {});
    stay_here(p, reason);
    for (auto pid : all)
        if (auto other = table_.process(pid); other && other != &p && other->departure) stay_here(*other, of_others);
}

}  // namespace omx

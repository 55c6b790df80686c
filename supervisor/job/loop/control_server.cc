// What people ask a running job for: where its processes are, and to have one back (control.h is the door).
#include "supervisor/job/loop/control_server.h"

#include <sys/syscall.h>

#include "loader/image/hard_limits.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "loader/procfs/proc_files.h"
#include "protocol/security/hex.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/slow_io/caller_stderr.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/job/balancing/move_orders.h"
#include "supervisor/job/balancing/mover.h"
#include "supervisor/job/balancing/job_balancing.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/links/control/job_inheritance.h"
#include "supervisor/links/control/job_status.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/migration/to_checkpoint/checkpoint_planner.h"
#include "supervisor/migration/between_nodes/relay_source.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "protocol/base/pidfd.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr std::string_view kWritesTooMuch = "it writes more than there is room for, and nobody has read it yet";

uint64_t passed(steady_clock::time_point since, auto unit) {
    return static_cast<uint64_t>(duration_cast<decltype(unit)>(steady_clock::now() - since).count());
}

// Whether there is such a process, still.
bool is_leader(HomePid pid) { return open_pidfd(pid.value).valid(); }

// Whether a write has been done in part shows only when its thread stops. False: no thread is blocked in one.
bool interrupt_writers(DeputyProcess& p) {
    bool any = false;
    for (auto& [tid, t] : p.threads) {
        auto nr = blocked_call(tid).nr;
        constexpr std::array kTransfers{SYS_write,    SYS_writev,  SYS_pwritev2, SYS_sendto,
                                        SYS_recvfrom, SYS_sendmsg, SYS_recvmsg,  SYS_sendfile};
        if (!std::ranges::count(kTransfers, nr)) continue;
        t->asleep = asleep(tid);
        any |= interrupt(*t);
    }
    return any;
}

std::optional<NodeSpec> node_in(const AskFrame& ask) {
    return ask.place.starts_with(kNodeRequest) ? from_hex<NodeSpec>(std::string_view(ask.place).substr(kNodeRequest.size())) : std::nullopt;
}

bool has_long_write(const DeputyProcess& p) {
    return std::ranges::any_of(p.threads, [](auto& t) { return t.second->long_write && !can_begin_anew(*t.second->long_write); });
}
}  // namespace

static bool may_leave_later(DeputyProcess&);

void ControlServer::on_ask(uint64_t client, const AskFrame& ask) {
    if (give_ups_.answers(client, ask)) return;
    if (ask.wish == Wish::list) return tell_all(client, ask.place == checkpoint::kAsksForStatus);
    if (ask.wish == Wish::call_off) return call_off(client, ask.pid);
    auto p = table_.process(ask.pid);
    if (!p) return control_.refuse(client, kNotInThisJob);
    if (table_.keeps_all_at_home() && ask.wish != Wish::whose && ask.wish != Wish::steer) return control_.refuse(client, kIsBeingSaved);
    // Its next supervisor would not hear of a change.
    if (!p->state.is_remote() && ask.wish != Wish::whose && (requests_.next_tracer_of(ask.pid) || p->state.is_handing_over()))
        return control_.refuse(client, kChangesSupervisor);
    if (ask.wish == Wish::detach && !control_.is_owner(client))
        return control_.refuse(client, "only its owner can let go of it");
    if (ask.wish == Wish::steer) return on_steer(client, ask, *p);
    if (ask.wish == Wish::balance) return balancing_.unpin(client, ask);
    if (ask.by_balancer && !p->balanced) return control_.refuse(client, "it has been pinned");
    if (ask.by_balancer && ask.place != kByOwnerOfHome && balancing_.is_locked(*p)) return control_.refuse(client, "it is locked");
    if (ask.wish == Wish::away || ask.wish == Wish::next_node) policy_.reread();
    if (ask.wish == Wish::whose) return tell_whose(client, ask, *p);
    if (p->state.is_exiting()) return control_.refuse(client, "it is about to end");
    if (ask.wish == Wish::away && !ask.by_balancer && is_in_other_move(*p)) return postpone(client, ask);
    if (ask.wish == Wish::home && (!ask.by_balancer || ask.place == kByOwnerOfHome)) call_off_waiting_moves(ask.pid);
    Asker asker{.client = client, .pid = ask.pid, .wish = ask.wish, .place = ask.place,
                .takes_over = ask.wish == Wish::detach && !ask.place.empty(), .has_pinned = p->balanced && !ask.by_balancer};
    if (ask.wish == Wish::away) {
        if (!leads_to_own_node(client, ask)) return;
        orders_.on_requested(ask.pid);
        if (auto fits = check_limits(ask.pid, setup_.node_limits); !fits && !p->state.is_remote())
            return control_.refuse(client, fits.error().what);
        asker.waits = may_leave_later(*p);
        if (auto refused = asker.waits ? "" : outgoing_.send_away(*p); !refused.empty()) return control_.refuse(client, refused);
    } else if (ask.wish == Wish::next_node) {
        // Only the command knows the name that the user gave, so a bare address never permits a plain link.
        auto node = node_in(ask).value_or(NodeSpec{ask.place});
        if (p->state.is_remote() && session_.leads_to(node.address))
            return control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done});
        auto refused = control_.is_owner(client) ? relay_.begin(*p, node) : "only its owner can take it to another node";
        if (!refused.empty()) return control_.refuse(client, refused);
    } else if (asker.takes_over && !ask.by_balancer) {
        asker.waits = p->is_in_its_own_code() && interrupt_writers(*p);
    }
    p->balanced &= ask.by_balancer;
    bool comes_home = ask.wish != Wish::away && ask.wish != Wish::next_node && !asker.waits;
    if (comes_home) bring_home(*p, ask.wish, ask.by_balancer, ask.place);
    requests_.requests().push_back(std::move(asker));
    if (comes_home && ask.wish == Wish::detach) detacher_.detach_at_home(*p);
}

// Such a move would undo a request to leave, or make it fail. A departure that a command has begun is joined instead.
bool ControlServer::is_in_other_move(const Process& p) const {
    if (p.state.is_remote() && p.is_moving()) return true;
    return requests_.is_requested(p.pid, Wish::home) || orders_.has_firm_order(p.pid);
}

void ControlServer::postpone(uint64_t client, const AskFrame& ask) {
    postponed_[client] = ask;
    control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::under_way, .text = "its previous move is not over yet"});
}

// They were asked for earlier, and would undo a user's request to come home.
void ControlServer::call_off_waiting_moves(HomePid pid) {
    orders_.call_off(pid, std::nullopt);
    auto is_its = [pid](const auto& each) { return each.second.pid == pid; };
    for (const auto& each : postponed_)
        if (is_its(each)) control_.refuse(each.first, Reason(Cause::called_off).text);
    std::erase_if(postponed_, is_its);
}

bool ControlServer::resume_postponed() {
    auto is_due = [this](const auto& each) {
        const auto* p = table_.process(each.second.pid);
        return !p || !is_in_other_move(*p);
    };
    auto due = std::ranges::find_if(postponed_, is_due);
    if (due == postponed_.end()) return false;
    auto request = postponed_.extract(due);
    if (control_.has(request.key())) on_ask(request.key(), request.mapped());
    return true;
}

// Of a request to go away. False: it has been answered, or has become an order.
bool ControlServer::leads_to_own_node(uint64_t client, const AskFrame& ask) {
    if (!session_.is_up() && ask.place.empty()) return control_.refuse(client, "the link to its node is gone"), false;
    auto node = node_in(ask);
    bool is_own = node ? session_.leads_to(node->address) && (setup_.allows_richer_cpus || !node->allows_richer_cpus)
                       : ask.place.empty() || ask.place == setup_.node_name || ask.place == place_of_address(setup_.node_address);
    if (is_own && session_.is_up()) return true;
    if (!control_.is_owner(client)) {
        control_.refuse(client, fmt::format("the node of its job is {}; only its owner can take it to another", setup_.node_name));
    } else if (node && group_.leader()) {
        orders_.start({.pid = ask.pid, .node = *node, .command = client});
    } else {
        auto is_named = [&](const SupervisorRow& row) { return row.state == SupervisorRow::State::open && row.name.get() == ask.place; };
        auto named = std::ranges::find_if(group_.rows(), is_named);
        auto address = named == group_.rows().end() ? "" : named->address.get();
        control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::other_node, .text = address.empty() ? setup_.node_name : address});
    }
    return false;
}

void ControlServer::bring_home(Process& p, Wish wish, bool by_balancer, std::string_view place) {
    if (wish == Wish::detach) p.state.want_detach();
    p.state.call_off_return(false);
    if (!by_balancer && !p.state.is_remote() && balancing_.has_balancer()) p.why = Cause::asked;
    p.state.want_home(by_balancer && place.empty() ? Reason("the balancer moved it") : Cause::asked);
    if (p.departure) outgoing_.stay(p, Cause::asked);
}

// A thread can't be detached in the middle of a write, which may last for ever. The balancer waits for that, and a user is
// told. Once another thread has been detached, the handover can only go on.
bool ControlServer::gives_up_handover(Asker& a, Process& p) {
    if (!a.takes_over || p.balanced) return false;
    auto is_awaited = [](auto& t) { return t.second->to_stop && t.second->call.is_at_home(); };
    if (a.waits && std::ranges::any_of(p.threads, is_awaited)) return false;
    if (!p.state.is_remote() && has_long_write(p) && TaskStatus(p.pid).number("Threads") == p.threads.size()) {
        p.state.cancel_detach();
        return true;
    }
    if (std::exchange(a.waits, false)) bring_home(p, Wish::detach, false, a.place), detacher_.detach_at_home(p);
    return false;
}

void ControlServer::on_steer(uint64_t client, const AskFrame& ask, Process& p) {
    auto& steering = p.steering;
    if (ask.place == checkpoint::kOrder) return order_checkpoint(client, p);
    if (ask.place == Steering::kAskAboutRecovery)
        return control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .bytes = steering.recoveries, .text = std::string(name(steering.recover))});
    if (ask.place == Steering::kAskAboutSharers)
        return control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .text = steering.stays_with_sharers() ? "yes" : ""});
    if (auto done = steer(steering, ask.place); !done) return control_.refuse(client, done.error().what);
    control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .text = to_hex(steering)});
}

void ControlServer::order_checkpoint(uint64_t client, Process& p) {
    if (!control_.is_owner(client)) return control_.refuse(client, "only its owner can take a checkpoint of it");
    if (!p.state.is_remote())
        return control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .text = "home"});
    auto answer = p.state.is_held_at_exec() ? Permission::starting : p.may_begin(Operation::checkpoint);
    if (is_refusal(answer)) return control_.refuse(client, std::string(explain(answer)));
    if (auto ordered = planner_.order(p, client); !ordered) control_.refuse(client, ordered.error().what);
}

// A mover answers, with the rights of this supervisor. So a caller in a sandbox is marked as such.
void ControlServer::on_library(int socket, std::string_view request) {
    auto peer = peer_credentials(socket);
    if (!peer) return;
    HomePid pid(peer->pid);
    auto p = table_.process(pid);
    bool has_fewer_rights = TaskStatus(pid).number("NoNewPrivs") != TaskStatus(HomePid(getpid())).number("NoNewPrivs");
    if (auto subject = asks_for_inheritance(request)) return send_job_of(*subject, socket, !has_fewer_rights);
    if (!p) return;
    policy_.reread();
    JobOptions options = setup_;
    options.rules = policy_.rules();
    LibraryRequest asked{peer->pid, has_fewer_rights || p->steering.confinement, std::string(request)};
    if (auto started = start_mover(asked, options, socket); !started) answer_library(socket, std::unexpected(started.error()));
}

void ControlServer::send_job_of(HomePid pid, int socket, bool with_descriptors) {
    auto p = table_.process(pid);
    if (!p) return send_no_inheritance(socket);
    JobStanding standing{.options = setup_, .trusts_other_users = trusts_other_users(), .is_away = p->state.is_remote()};
    standing.options.rules = policy_.rules();
    standing.cpu_suspects = p->cpu_needs.suspects();
    if (p->balanced) {
        standing.daemon = setup_.daemon;
    } else if (!p->state.is_wanted_home() && session_.is_up()) {
        standing.node = place_of_address(setup_.node_address);
        standing.has_embedded_node = setup_.node_address.empty();
    }
    // Only a supervisor with a balancer listens to the tie.
    std::array descriptors{reader_awaits_end(setup_.messages.get()) ? -1 : setup_.messages.get(), setup_.stats_file.get(),
                           setup_.trace_file.get(), standing.daemon.empty() ? -1 : setup_.tie.get()};
    if (!with_descriptors) descriptors.fill(-1);
    send_inheritance(socket, standing, descriptors);
}

void ControlServer::tell_whose(uint64_t client, const AskFrame& ask, const Process& p) {
    const char* text = p.balanced ? kIsBalanced : "";
    if (ask.place == kWouldLeave && would_leave(p)) text = kWouldLeave;
    control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done, .text = text});
}

// A save sends processes back to their nodes afterwards.
bool ControlServer::would_leave(const Process& p) const {
    if (p.state.is_exiting()) return false;
    if (const auto* target = orders_.target_of(p.pid); target && !target->empty()) return true;
    if (!session_.is_up() && !group_.is_listed()) return false;
    if (p.state.is_remote() || p.departure || table_.keeps_all_at_home()) return true;
    return !p.state.is_wanted_home() && (!p.balanced || p.why.cause == Cause::saved);
}

// The process goes on where it was, and who has asked hears so; or it is too late for that, and he hears that it is there.
void ControlServer::call_off(uint64_t client, HomePid pid) {
    if (postponed_.erase(client) > 0) return control_.refuse(client, Reason(Cause::called_off).text);
    if (orders_.call_off(pid, client)) return;
    auto asker = std::ranges::find(requests_.requests(), client, &Asker::client);
    auto p = asker == requests_.requests().end() ? nullptr : table_.process(asker->pid);
    if (!p) return;
    if (asker->wish == Wish::next_node) relay_.abort(p->pid, Cause::called_off);
    if (asker->wish == Wish::away && p->departure) outgoing_.stay(*p, Cause::called_off);
    if (asker->waits)
        p->balanced |= asker->has_pinned, control_.refuse(client, Reason(Cause::called_off).text),
            requests_.requests().erase(asker);
    else if (asker->wish != Wish::away && p->state.is_remote() && p->state.is_wanted_home() && !detacher_.is_asked_to_end()) {
        p->state.call_off_return();                                      // see lead_on
        if (p->coming_ahead && !p->homecoming) link_.send(FrameType::expected, 0, ExpectedFrame{p->pid, false});
    }
}

// It is at home, but for threads that are in calls of their deputies' still.
static bool may_leave_later(DeputyProcess& p) {
    bool nearly = !p.state.is_remote() && p.homecoming && !p.homecoming->dies.value && !p.state.is_to_detach();
    if (nearly) leave_calls(p);
    return nearly;
}

// As a whole, but for threads in calls that may last for long, and that their deputies finish.
static bool runs_at_home(const DeputyProcess& p) {
    return !p.state.is_remote() && std::ranges::all_of(p.threads, [](auto& entry) {
        auto& t = *entry.second;
        return t.call.is_at_home() || t.call.has_ended() || (t.call.is_posted() && goes_on_alone(t));
    });
}

// What those use that are away, the node has to be asked.
void ControlServer::tell_all(uint64_t client, bool with_protection) {
    if (with_protection) protections_.expose_intruded();
    if (with_protection) protections_.check_inputs(InputFiles::kMostFiles);
    for (auto& [pid, p] : table_.processes())
        if (with_protection) control_.send(client, FrameType::checkpoint, checkpoint::StatusFrame{protections_.status_of(*p)});
    std::vector<PlacedFrame> unanswered;
    for (auto& [pid, p] : table_.processes()) {
        if (!is_leader(pid)) continue;
        auto said = placed(*p);
        if (p->state.is_remote() && session_.silence().is_silent()) {
            unanswered.push_back(std::move(said));
            continue;
        }
        if (!p->state.is_remote() || !session_.is_up() || session_.is_broken()) {
            tell_one(client, std::move(said), std::nullopt);
            continue;
        }
        auto question = session_.new_query_id();               // of no thread
        listed_.emplace(question, Listed{client, std::move(said), steady_clock::now()});
        if (!listing_deadline_.is_set()) listing_deadline_.ring_in(kNodePatience);
        link_.send(FrameType::proc_ask, question, ProcAsk{.pid = pid, .task = HomeTid(pid.value),
                                                          .file = static_cast<uint8_t>(ProcFile::stat), .data = {}});
    }
    if (std::ranges::none_of(listed_, [&](auto& l) { return l.second.client == client; }))
        tell_unanswered(client, std::move(unanswered), {});
}

// It ends the listing.
void ControlServer::tell_unanswered(uint64_t client, std::vector<PlacedFrame> guests, milliseconds waited) {
    auto silence = std::max(session_.silence().length(), waited);
    if (!guests.empty())
        control_.send(client, FrameType::silence, NodeSilence{setup_.node_name, static_cast<uint64_t>(silence.count())});
    for (auto& said : guests) tell_one(client, std::move(said), std::nullopt);
    control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done});
}

// The oldest query comes first.
void ControlServer::end_overdue_listings() {
    while (!listed_.empty()) {
        auto client = listed_.begin()->second.client;
        auto waited = duration_cast<milliseconds>(steady_clock::now() - listed_.begin()->second.asked);
        if (waited < kNodePatience) return void(listing_deadline_.ring_in(kNodePatience - waited));
        // This supervisor has been the slow one.
        if (session_.is_up() && session_.silence().has_unread_answer()) return void(listing_deadline_.ring_in(SilenceWatch::kStep));
        std::vector<PlacedFrame> guests;
        auto is_its = [client](const auto& each) { return each.second.client == client; };
        for (const auto& each : listed_)
            if (is_its(each)) guests.push_back(each.second.placed);
        std::erase_if(listed_, is_its);
        tell_unanswered(client, std::move(guests), waited);
    }
}

bool ControlServer::completes_listing(uint64_t query, std::string_view text) {
    auto listed = listed_.extract(query);
    if (listed) tell_one(listed.mapped().client, std::move(listed.mapped().placed), text);
    return !listed.empty();
}

PlacedFrame ControlServer::placed(Process& p) {
    bool away = p.state.is_remote() || (p.homecoming && p.homecoming->state.phase() < MigrationPhase::releasing);
    auto looked = std::exchange(p.looked_at, {steady_clock::now(), p.calls});
    auto ms = std::max<uint64_t>(passed(looked.at, milliseconds()), 1);
    return {.pid = p.pid,
            .program = p.program,
            .place = away ? setup_.node_name : "home",
            .why = !p.is_leaving_its_node() || !away ? p.why.text
                   : p.homecoming->is_relay()        ? std::string(kMovesOn)
                                                     : "comes home: " + p.homecoming->reason.text,
            .calls = p.calls,
            .since_ms = passed(p.since, milliseconds()),
            .calls_s = (p.calls - looked.calls) * 1000 / ms,
            .moves = p.moves,
            .locked = p.steering.locked};
}

// `use_there`: the node's /proc/PID/stat, of one that is away.
void ControlServer::tell_one(uint64_t client, PlacedFrame said, std::optional<std::string_view> use_there) {
    auto home = read_unless_locked(HomeTid(said.pid.value), "stat");
    if (auto t = table_.thread(HomeTid(said.pid.value)); !home.empty()) {
        TaskStat stat(t ? procfs_.proc_text(*t, {t->tid, false, ProcFile::stat}, home, use_there, false) : home);
        said.cpu_ms = (stat[TaskStat::user] + stat[TaskStat::system]) * 1000 / static_cast<uint64_t>(sysconf(_SC_CLK_TCK));
        said.resident_bytes = stat[TaskStat::resident] * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
    }
    control_.send(client, FrameType::placed, said);
    if (use_there && std::ranges::none_of(listed_, [&](auto& l) { return l.second.client == client; }))
        control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done});
}

// What who asked for it is to hear of a journey now.
MovedFrame ControlServer::how_far(const Asker& a) {
    using Step = MovedFrame::Step;
    auto p = table_.process(a.pid);
    MovedFrame said{.bytes = a.bytes, .still_us = a.still_us, .asleep = a.asleep};
    auto is = [&](Step step, std::string_view text) { return said.step = step, said.text = text, said; };
    if (p && p->departure) {
        auto step = p->departure->state.phase();
        if (p->departure->precopy.stage() >= Precopy::Stage::sending && step == MigrationPhase::setup) return is(Step::under_way, "its memory goes, while it runs");
        return is(Step::under_way, step == MigrationPhase::setup   ? "the node fetches what it maps"
                                   : step == MigrationPhase::freezing ? "it comes to rest"
                                                                       : "its memory goes");
    }
    if (a.wish == Wish::next_node) {
        bool stands = p && p->is_leaving_its_node();
        if (a.outcome && !stands) return *a.outcome;
        return is(Step::under_way, stands || !p ? "its memory goes" : "its memory goes, while it runs");
    }
    if (!p && !a.takes_over && group_.supervisor_of(HomeTid(a.pid.value)).value_or(group_.id()) != group_.id())
        return is(Step::failed, kChangesSupervisor);
    bool runs_here = a.wish == Wish::home && p && runs_at_home(*p);
    if (p && p->is_leaving_its_node() && !runs_here)
        return is(Step::under_way, p->state.is_remote() ? "its memory comes" : "a call of it is not over yet");
    if (a.wish == Wish::away) {
        if (p && p->state.is_remote()) return is(Step::done, "");
        if (TaskStatus(a.pid).has_ended()) return is(Step::failed, "it has ended");
        return is(Step::failed, p ? p->why.text : "it has been let go");
    }
    if (p && p->state.is_remote() && !p->state.is_wanted_home())
        return is(Step::failed, p->why.text.empty() ? "it has been asked to leave again" : p->why.text);
    if (p && p->state.is_remote()) return is(Step::under_way, p->coming_ahead ? "its memory comes, while it runs" : "it comes to rest");
    // A main thread that has ended before the others stays ours until they have.
    auto ended = [](auto& t) { return t.second->call.has_ended(); };
    if (p && a.wish == Wish::detach && !(p->state.is_to_detach() && std::ranges::all_of(p->threads, ended)))
        return is(Step::under_way, has_long_write(*p) ? kWritesTooMuch : "");
    if (incoming_.others_bring_shared_memory(a.pid)) return is(Step::under_way, "who shares memory with it comes, too");
    bool gone = !p && (a.wish != Wish::detach || !is_leader(a.pid));
    return gone ? is(Step::failed, "it has ended") : is(Step::done, "");
}

// In each turn of the loop: who asked hears how far it is, ten times a second at most.
void ControlServer::tell_askers() {
    using Step = MovedFrame::Step;
    std::erase_if(requests_.requests(), [&](Asker& a) {
        if (!control_.has(a.client)) return true;
        auto p = table_.process(a.pid);
        auto refuse = [&](std::string why) { return p->balanced |= a.has_pinned, control_.refuse(a.client, std::move(why)), true; };
        if (p && gives_up_handover(a, *p)) return refuse(fmt::format("it can't leave: {}", kWritesTooMuch));
        constexpr nanoseconds runs{};
        if (p && p->coming_ahead) requests_.tell_how_far(a.pid, p->coming_ahead->bytes, runs);
        if (p && p->is_leaving_its_node() && !p->homecoming->is_relay())
            requests_.tell_how_far(a.pid, p->homecoming->bytes, p->homecoming->stood_still());
        if (p && p->departure) {
            auto& d = *p->departure;
            requests_.tell_how_far(a.pid, d.bytes, d.state.phase() == MigrationPhase::setup ? runs : steady_clock::now() - d.since);
        }
        constexpr unsigned kTries = 10;                            // such a handler is soon over, and none begins now that it is traced
        if (p && a.wish == Wish::away && p->is_in_its_own_code() && p->why.cause == Cause::reads_clock) a.waits = ++a.tries < kTries;
        if (p && a.waits && a.wish == Wish::away && !p->homecoming) {
            a.waits = false;
            if (auto refused = outgoing_.send_away(*p); !refused.empty()) return refuse(refused);
        }
        auto said = how_far(a);
        if (said.step == Step::under_way && (said.text.empty() || passed(a.told, milliseconds()) < 100)) return false;
        a.told = steady_clock::now();
        // Who has attached it lets go of it now. What it executes until we hear of that isn't to leave either.
        auto& first = setup_.held;
        bool was_to_begin = a.wish == Wish::away && !first.empty() && first.front().runs && first.front().pid == a.pid &&
                            !first.front().was_in_job;
        if (said.step == Step::failed && p) p->balanced |= a.has_pinned;
        if (said.step == Step::failed && was_to_begin && p && !p->state.is_remote() && p->moves == 0 && !p->balanced)
            p->state.want_detach();
        control_.send(a.client, FrameType::moved, said);
        return said.step != Step::under_way;
    });
}

}  // namespace omx

#include "supervisor/migration/between_nodes/relay_source.h"

#include "loader/image/hard_limits.h"
#include "loader/image/remote_regions.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "protocol/security/route_messages.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/checkpoints/families/migrants.h"
#include "supervisor/checkpoints/guard/protections.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/between_nodes/deputy_handovers.h"
#include "supervisor/migration/between_nodes/relayed_files.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

// Of pages that wait for the target.
constexpr size_t kPauseAboveBytes = 4 << 20, kResumeBelowBytes = 2 << 20, kMostQueuedBytes = 64 << 20;
constexpr double kLongestStallS = 30;
constexpr const char* kTargetStalls = "the next node does not take its memory";

void send_route(Link& link, const route::Message& message) { link.send(FrameType::route, 0, to_bytes(message)); }

}  // namespace

// The target is not heard while the deputy works, because a recovery cannot leave its rollback half done.
void RelaySource::Relay::advance(Stage next) {
    stage = next;
    progress_at = monotonic_seconds();
    channel->listen(stage != Stage::asking);
}

bool RelaySource::is_free(const DeputyThread& t) {
    return t.call.is_idle() && !t.call.active() && t.told.waiting.empty();
}

RelaySource::Relay* RelaySource::find(HomePid pid) {
    auto found = relays_.find(pid);
    return found == relays_.end() ? nullptr : &found->second;
}

std::string RelaySource::begin(Process& p, NodeSpec node) {
    auto answer = find(p.pid) ? Permission::moving : p.may_begin(Operation::relay);
    if (is_refusal(answer)) return std::string(explain(answer));
    if (session_.is_broken()) return "the link to its node is broken";
    // It gets a new checkpoint when it leaves home again, and is protected all the way.
    if (const auto* guest = protections_.find(p.pid); guest && guest->mode == RecoverMode::always)
        return "it must always be recoverable";
    if (auto may = may_leave(p.pid, true); !may) return may.error().what;
    node.allows_richer_cpus |= setup_.allows_richer_cpus;
    p.state.set_goal(Goal::other_node);
    relays_[p.pid] = {.pid = p.pid, .request = group_.find_node(node, kind_of_migrant(p))};
    return {};
}

void RelaySource::on_found(const NodeFound& found) {
    auto at = std::ranges::find(relays_, found.request, [](const auto& each) { return each.second.request; });
    if (at == relays_.end()) return;
    auto& relay = at->second;
    auto pid = relay.pid;
    if (!found.error.empty()) return give_up(pid, found.error);
    if (found.supervisor == group_.id())
        return give_up(pid,
                       relay.is_recovery ? "only the node that has lost it has room" : "it is on that node already");
    auto connection = group_.connect(found.supervisor, pid);
    if (!connection) return give_up(pid, connection.error().what);
    relay.target = found.supervisor;
    relay.channel = std::make_unique<RelayChannel>(std::move(*connection), loop_, [this, pid] { hear_target(pid); });
    relay.advance(Stage::preparing);
}

void RelaySource::abort(HomePid pid, const Reason& why) {
    if (const auto* relay = find(pid); relay && !relay->is_recovery) give_up(pid, why);
}

// Closing the channel makes the target drop what its node has got.
void RelaySource::give_up(HomePid pid, const Reason& why) {
    auto ended = relays_.extract(pid);
    if (!ended) return;
    auto& relay = ended.mapped();
    if (relay.is_recovery) {
        spare_nodes_.note_failure(relay.spare_node, why.text);
        return recover_at_home(pid);
    }
    pause(relay, false);
    const auto* p = table_.process(pid);
    if (p && !p->homecoming && !relay.rooms.empty()) link_.send(FrameType::expected, 0, ExpectedFrame{pid, false});
    report_failure(pid, why);
}

// A guest that is still being dumped stays when its image has come.
void RelaySource::report_failure(HomePid pid, const Reason& why) {
    requests_.end_relay(pid, {.step = MovedFrame::Step::failed, .text = why.text});
    auto* p = table_.process(pid);
    if (!p) return;
    if (setup_.node_features.has(Feature::peer_links)) send_route(link_, route::Close{pid});
    if (p->state.goal() == Goal::other_node) p->state.set_goal(Goal::none);
    if (why.cause == Cause::hard_limit) p->why = why.with_prefix("it can't go to another node: ");
    const auto* h = p->homecoming.get();
    if (h && h->is_relay() && h->image && h->state.phase() != MigrationPhase::aborting) incoming_.abort(*p, why);
}

void RelaySource::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        // A checkpoint ends in the same way, but leaves the goal alone.
        if (how == Resumption::stayed_on_node && p.state.goal() == Goal::none) abort(p.pid, Reason(p.why));
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        const auto* relay = find(p.pid);
        if (relay && relay->is_recovery) return void(relays_.erase(p.pid));
        // Pre-copied memory and a sent image are the old program's.
        bool has_begun = relay && (!relay->rooms.empty() || relay->stage >= Stage::restoring);
        if (end == ProgramEnd::exec && has_begun) abort(p.pid, "it has executed another program");
        if (end != ProgramEnd::exit) return;
        abort(p.pid, "it has ended");
        // Its deputy may have been in transit.
        requests_.end_relay(p.pid, {.step = MovedFrame::Step::failed, .text = "it has ended"});
    };
    registry.add({.resume = resume, .forget = forget});
}

// ---- what the target says ----

void RelaySource::hear_target(HomePid pid) {
    while (auto* relay = find(pid)) {
        if (relay->stage == Stage::asking || drop_if_not_awaited(*relay)) return;
        auto frame = relay->channel->link().receive();
        if (!frame) return give_up(pid, "the supervisor for the next node has ended");
        if (!*frame) return;
        if (auto fine = on_target_frame(*relay, *table_.process(pid), present(*frame)); !fine)
            give_up(pid, fine.error().what);
    }
}

Status RelaySource::on_target_frame(Relay& relay, Process& p, const Frame& frame) {
    if (frame.type == FrameType::hello) {
        on_hello(relay, p, frame.body);
    } else if (frame.type == FrameType::image_done) {
        auto done = OMX_VALUE(decode<ImageDone>(frame.body));
        if (!done.error.empty()) return fail(done.error);
        if (relay.is_recovery && !relay.has_sent_pages) return fail("the next node claims what it cannot have yet");
        relay.advance(Stage::restored);
    } else if (!relay.is_recovery) {
        if (relay.stage != Stage::preparing) link_.send(frame.type, 0, frame.body);
        if (relay.stage == Stage::preparing && !relay.ticket) open_route(relay);
    } else if (frame.type == FrameType::expected && relay.stage == Stage::preparing) {
        if (!is_free(*p.threads.at(p.homecoming->lead))) return fail("its threads are busy");
        ask_deputy(relay, p);
    } else if (frame.type == FrameType::ready && relay.stage == Stage::restoring && relay.bytes == 0) {
        relay.next_page = 0;
    }
    return {};
}

// The next node fetches what a guest maps while that still runs.
void RelaySource::on_hello(Relay& relay, Process& p, View body) {
    auto& node = relay.node;
    Parcel(Bytes(body.begin(), body.end())).get(node);
    auto forbidden = policy_.why_not_to(p, NodeName{node.name, std::string(place_of_address(node.address))});
    if (!forbidden.empty()) return give_up(p.pid, forbidden);
    if (auto fits = p.cpu_needs.check(node.cpu, setup_.hello.cpu); !fits) return give_up(p.pid, fits.error().what);
    if (auto fits = check_limits(p.pid, node.limits); !fits)
        return give_up(p.pid, {Cause::hard_limit, fits.error().what});
    if (relay.is_recovery && !node.features.has(Feature::checkpoints))
        return give_up(p.pid, fmt::format("node {} takes no checkpoints", node.name));
    relay.advance(Stage::preparing);
    auto files = relay.is_recovery ? std::vector<RelayedFile>() : files_to_prefetch(p.pid, kept_, file_server_);
    auto sent = send_with_files(*relay.channel, files, FrameType::expect, to_bytes(ExpectFrame{p.pid, {}, {}}));
    if (!sent) give_up(p.pid, sent.error().what);
}

// Without a peer link the pages pass through home.
void RelaySource::open_route(Relay& relay) {
    bool is_possible = setup_.node_features.has(Feature::peer_links) && relay.node.features.has(Feature::peer_links);
    auto ticket = is_possible ? PeerTicket::make() : fail("");
    if (!ticket) return on_prepared(relay);
    relay.ticket = ticket->id;
    send_route(relay.channel->link(), route::Accept{relay.pid, *ticket});
    send_route(link_, route::Connect{relay.pid, *ticket, {relay.node.address, relay.node.token}});
}

void RelaySource::on_prepared(Relay& relay) {
    relay.advance(Stage::freezing);
    table_.process(relay.pid)->state.ask(Next::pursue_goal);
}

void RelaySource::freeze_if_ready(Process& p) {
    const auto* relay = find(p.pid);
    if (relay && relay->stage == Stage::freezing && p.may_begin(Operation::relay) == Permission::yes)
        link_.send(FrameType::come, 0, ComeFrame{p.pid, std::string(kMovesOn)});
}

// ---- what the node says ----

bool RelaySource::intercepts(const Frame& frame) {
    using enum FrameType;
    constexpr std::array kAboutRelays{leave, neighboured, passed, expect, to_come, pages_ahead, pages};
    if (relays_.empty() || !std::ranges::count(kAboutRelays, frame.type)) return false;
    auto pid = Reader(frame.body).get<HomePid>();
    auto* relay = find(pid);
    if (!relay || relay->is_recovery) return false;
    if (frame.type == leave) {
        if (auto why = decode<LeaveFrame>(frame.body); why && !leaves_alone(why->reason)) abort(pid, why->reason);
        return false;
    }
    if (frame.type == neighboured && decode<ExpectedFrame>(frame.body) && relay->stage == Stage::preparing &&
        relay->ticket == frame.id)
        on_prepared(*relay);
    if (frame.type == neighboured || relay->stage < Stage::freezing) return false;
    if (frame.type == passed) {
        auto told = decode<PassedFrame>(frame.body);
        if (!told) return false;  // The router ends the link.
        relay->bytes = told->bytes;
        relay->progress_at = monotonic_seconds();
    } else if (frame.type == expect) {
        auto told = decode<ExpectFrame>(frame.body);
        if (!told) return false;
        relay->rooms = told->rooms;
        if (auto sent = send_with_files(*relay->channel, {}, expect, frame.body); !sent) abort(pid, sent.error().what);
    } else if (frame.type == to_come) {
        if (!decode<ToComeFrame>(frame.body)) return false;
        // Release 0.4 asks for this answer at the end of its rounds.
        link_.send(expected, 0, ExpectedFrame{pid, !relay->rooms.empty()});
    } else {
        pass_pages(*relay, frame);
    }
    return true;
}

void RelaySource::pass_pages(Relay& relay, const Frame& frame) {
    constexpr int kPatienceMs = 1000;
    auto& target = relay.channel->link();
    // A malformed frame would end the link of the next node, and so its other guests.
    auto pages = decode<PagesFrame>(frame.body);
    if (!pages) return session_.link_lost(pages.error());
    // These are left over from a relay that was aborted.
    if (frame.type == FrameType::pages ? relay.stage < Stage::restoring : relay.rooms.empty()) return;
    relay.bytes += pages->data.size();
    relay.progress_at = monotonic_seconds();
    target.send(frame.type, 0, frame.body);
    if (target.queued_bytes() <= kPauseAboveBytes) return;
    pause(relay, true);
    if (target.queued_bytes() <= kMostQueuedBytes) return;
    if (!target.flush(kPatienceMs)) abort(relay.pid, kTargetStalls);
}

void RelaySource::pause(Relay& relay, bool is_paused) {
    if (std::exchange(relay.is_paused, is_paused) == is_paused) return;
    relay.progress_at = monotonic_seconds();
    if (session_.is_up()) link_.send(FrameType::pace, is_paused, KillFrame{relay.pid});
}

// ---- the image ----

void RelaySource::on_image(Process& p, const HomecomingFrame& frame) {
    const auto* relay = find(p.pid);
    // The node may have frozen it for a relay that was aborted meanwhile.
    if (relay && relay->stage == Stage::freezing && lie_in(relay->rooms, frame.in_place))
        return incoming_.on_image(p, frame, relay->rooms);
    incoming_.abort(p, Cause::called_off);
}

void RelaySource::go_on(Process& p) {
    auto& h = *p.homecoming;
    if (auto* relay = find(p.pid); relay && relay->stage == Stage::asking) return run_errands(*relay, p);
    auto lead = incoming_.find_lead(p);
    // The result of a call that can be left, or that ends soon, belongs in the image.
    auto ends_soon = [](auto& each) {
        const auto& t = *each.second;
        return t.call.runs_guest_call() &&
               (may_be_left(t) || !may_block(t.call.active()->call.nr, t.call.active()->call.guest));
    };
    if (!lead || !find(p.pid) || std::ranges::any_of(p.threads, ends_soon)) return;
    if (auto may = may_pass_deputy(p, table_.count_away() > 1); !may || !*lead)
        return abort(p.pid, may ? "its threads are busy" : may.error().what);
    h.state.advance(MigrationPhase::mapping);
    h.lead = (*lead)->tid;
    ask_deputy(*find(p.pid), p);
}

// A recovery has planned the rollback of its descriptors already, so that comes first.
void RelaySource::ask_deputy(Relay& relay, Process& p) {
    incoming_.plan_actions(p);
    plan_questions(p, group_.leader());
    run_errands(relay, p);
}

void RelaySource::run_errands(Relay& relay, Process& p) {
    auto& h = *p.homecoming;
    auto* lead = table_.thread(h.lead);
    if (!lead || h.state.phase() == MigrationPhase::aborting) return;
    bool has_posted = relay.stage == Stage::asking;
    if (has_posted && (!lead->call.is_idle() || lead->call.active())) return;
    auto last = has_posted ? errand_done(*lead) : Status();
    relay.advance(Stage::asking);
    auto is_posted = last ? injector_.next_errand(*lead, h.work) : std::unexpected(last.error());
    if (is_posted && *is_posted) return;
    // After half a rollback the process cannot go on anywhere.
    if (!is_posted && relay.is_recovery) return recovery_.on_failure(p, is_posted.error().what);
    auto sent = is_posted ? send_image(relay, p) : std::unexpected(is_posted.error());
    if (!sent) give_up(p.pid, sent.error().what);
}

Status RelaySource::send_image(Relay& relay, Process& p) {
    auto& h = *p.homecoming;
    auto used = p.used;
    if (relay.is_recovery) {
        // The deputy's masks are those of a later time, so each is set anew.
        for (auto& thread : present(h.image).threads) thread.more_signals = false;
        auto cpu_time = p.remote_cpu;
        cpu_time.commit();
        used = cpu_time.total().value_or(CpuTimeUsed());
    } else if (!shared_.used_by(p.pid, h.lead).empty() || !kept_.may_pass_copies_on(p.pid)) {
        return fail("it has mapped a file shared");
    }
    auto image = OMX_VALUE(image_for_next_node(p, relay.state));
    if (std::ranges::any_of(image.files, is_remote) && !relay.node.features.has(Feature::remote_memory))
        return fail(fmt::format("node {} has no remote memory", relay.node.name));
    auto files =
        OMX_VALUE(relay.is_recovery ? files_of_checkpoint(recovery_.checkpoint_of(p.pid), image, kept_, file_server_)
                                    : files_of_guest(image, kept_, file_server_));
    auto body = to_bytes(image);
    if (body.size() > kMaxFrameBytes / 2) return fail("its memory has too many pieces");
    if (!relay.is_recovery) h.state.advance(MigrationPhase::transferring);
    relay.advance(Stage::restoring);
    relay.channel->link().send(FrameType::used, 0, UsedFrame{p.pid, used});
    ArrivalFrame arrival{.pid = p.pid, .monotonic = h.monotonic, .shared = {}, .in_place = h.in_place, .image = body};
    return send_with_files(*relay.channel, files, FrameType::arrival, to_bytes(arrival));
}

// ---- the commit ----

bool RelaySource::tend() {
    constexpr std::chrono::milliseconds kLookEvery{250};
    if (relays_.empty() && !recovery_.is_busy()) return false;
    if (!next_look_.is_set()) next_look_.ring_in(kLookEvery);
    bool has_more = false;
    std::vector<HomePid> pids;
    std::ranges::copy(std::views::keys(relays_), std::back_inserter(pids));
    for (auto pid : pids) {
        auto* relay = find(pid);
        if (!relay || drop_if_not_awaited(*relay)) continue;
        if (!relay->is_recovery) {
            tend_guest(*relay, *table_.process(pid));
            continue;
        }
        auto goes_on = tend_recovery(*relay, *table_.process(pid));
        if (!goes_on) give_up(pid, goes_on.error().what);
        has_more |= goes_on.value_or(true);
    }
    if (recovery_.is_busy()) begin_next_recovery();
    return has_more;
}

void RelaySource::tend_guest(Relay& relay, Process& p) {
    auto pid = p.pid;
    requests_.tell_how_far(pid, relay.bytes, p.homecoming ? p.homecoming->stood_still() : std::chrono::nanoseconds());
    if (relay.is_paused && relay.channel->link().queued_bytes() < kResumeBelowBytes) pause(relay, false);
    if (!p.state.has_guest() || p.state.is_ending())
        return abort(pid, p.state.is_remote() ? "it has ended" : "it is at home");
    bool awaits_target = relay.is_paused || relay.stage >= Stage::restoring;
    if (awaits_target && monotonic_seconds() > relay.progress_at + kLongestStallS) return abort(pid, kTargetStalls);
    if (relay.stage != Stage::restored || !std::ranges::all_of(p.threads, [](auto& t) { return is_free(*t.second); }))
        return;
    if (p.state.activity() != Activity::relaying || p.homecoming->state.phase() != MigrationPhase::transferring)
        return abort(pid, Cause::called_off);
    if (auto committed = commit_guest(relay, p); !committed) abort(pid, committed.error().what);
}

Status RelaySource::commit_guest(Relay& relay, Process& p) {
    OMX_TRY(may_pass_deputy(p, table_.count_away() > 1));
    auto on_end = [this, node = relay.node.name](Process& process, bool is_taken) {
        if (!is_taken && detacher_.is_asked_to_end()) process.state.want_home(Cause::asked);
        if (!is_taken) return report_failure(process.pid, "the supervisor for the next node has not taken it");
        stats_.processes.push_back({process.pid.value, process.program, "moved on", node, 0, 0, 0, 0});
        auto still = std::chrono::duration_cast<std::chrono::microseconds>(process.homecoming->stood_still());
        requests_.end_relay(process.pid, {.step = MovedFrame::Step::done,
                                          .bytes = process.homecoming->bytes,
                                          .still_us = static_cast<uint64_t>(still.count())});
    };
    p.homecoming->bytes = relay.bytes;
    pause(relay, false);
    return hand_over(relay, on_end);
}

// Stopping the deputy may end the process, and so the relay. Without an error the relay is over.
Status RelaySource::hand_over(Relay& relay, std::function<void(Process&, bool is_taken)> on_end) {
    auto pid = relay.pid;
    auto channel = [this, pid] { return find(pid) ? find(pid)->channel.get() : nullptr; };
    OMX_TRY(handovers_.give(pid, relay.target, channel, relay.state, std::move(on_end)));
    relays_.erase(pid);
    return {};
}

}  // namespace omx

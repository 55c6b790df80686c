// A process goes from the node that it is on to another one, and its job with it, or, if others stay behind, to a new supervisor
// (parts.cc). To the first node that looks like a way home (remote/migration/migration_source.cc), to the next one like the way from there
// (remote/migration/migration_destination.cc). But its memory doesn't come here, its deputy stays what it is, and a call that can't be left goes on.
//
//   hello       the next node is greeted, and fetches what the process maps, which still runs.
//   neighbour   the first one connects to it, for the contents of its memory (remote/migration/onward.cc); else they pass here.
//   come        the first one brings it to rest, with most of its memory ahead.
//   arrival     its image: where each thread stands, and what calls have brought meanwhile.
//   image_done  the next node has all of it. It lives there from here on, and the first one hears that the job is over.
//
// Until then it is whole where it was; whatever fails, it goes on there (stays.cc).
#include "supervisor/migration/relay_migration.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/dump/capture.h"
#include "loader/image/hard_limits.h"
#include "loader/image/image_check.h"
#include "loader/image/remote_regions.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/scheduling.h"
#include "protocol/syscalls/judges.h"
#include "protocol/wire/reasons.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/home_clocks.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/base/reasons.h"
#include "supervisor/base/stats.h"
#include "supervisor/calls/barriers.h"
#include "supervisor/calls/interrupted_calls.h"
#include "supervisor/control/migration_requests.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/group/supervisor_group.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/fs/metadata_server.h"
#include "supervisor/migration/incoming_migration.h"
#include "supervisor/migration/outgoing_migration.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/migration_registry.h"
#include "supervisor/process/process_table.h"
#include "supervisor/protection/protections.h"
#include "supervisor/rules/job_policy.h"
#include "supervisor/session/greeting.h"
#include "supervisor/session/job_report.h"
#include "supervisor/session/node_channel.h"
#include "supervisor/session/node_session.h"
#include "supervisor/signals/signal_router.h"
#include "supervisor/syscalls/syscall_server.h"

namespace omx {

namespace {
constexpr int kReachMs = 1000;                   // who has just been reached by the command that asks for this
constexpr off_t kFetchedAhead = 128 << 20;       // of bigger files the node fetches what is touched
constexpr size_t kRelayQueueBytes = 1 << 20;          // of pages that pass here: calls wait behind them,
constexpr int kQueueMs = 30'000;                 // for so long at most

// What the answer to a call writes, kept for a memory that is elsewhere.
class Elsewhere : public GuestMemory {
public:
    explicit Elsewhere(std::vector<NextNode::Brought>& brought) : brought_(brought) {}
    size_t read(GuestAddr, std::span<std::byte>) override { return 0; }
    size_t write(GuestAddr to, View in) override {
        brought_.push_back({to, Bytes(in.begin(), in.end())});
        return in.size();
    }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }

private:
    std::vector<NextNode::Brought>& brought_;
};

SessionToken token_at(const std::vector<FormerNode>& nodes, const std::string& address) {
    auto there = std::ranges::find(nodes, address, &FormerNode::address);
    return there == nodes.end() ? SessionToken() : there->token;
}
}  // namespace

bool RelayMigration::moves_on(HomePid pid) const { return next_ && next_->pid == pid; }

// Why it can't, if that is clear at once.
std::string RelayMigration::send_on(const Process& p, const std::string& place) {
    if (!p.away) return "it is at home";
    if (next_ || p.is_leaving_its_node() || p.coming_ahead || p.wanted_home || session_.is_broken()) return "it is on its way already";
    // It gets a new checkpoint when it leaves home again, and is protected all the way.
    if (const auto* guest = protections_.find(p.pid); guest && guest->mode == RecoverMode::always) return "it must always be recoverable";
    // Only the command knows the name that the user gave, so only it may decide on a plain link.
    auto channel = open_node_channel(place, {PlainLinks::never, kReachMs, setup_.patience_s});
    if (!channel) return channel.error().what;
    next_ = std::make_unique<NextNode>(p.pid, place, std::move(*channel), loop_);
    if (setup_.grace.count()) next_->link.keep_unseen();
    next_->link.send(FrameType::hello, 0, setup_.hello);
    loop_.watch_readable(next_->link.fd(), [this] { hear_next_node(); });
    return {};
}

// ---- what the next node says ----

// True: it has said something.
bool RelayMigration::hear_next_node() {
    for (bool any = false; next_; any = true) {
        auto frame = next_->link.receive();
        if (!frame) return stay_on_node(frame.error().what), true;
        if (!*frame) return any;
        next_->greeted ? on_next_frame(**frame) : greet_next_node(**frame);
    }
    if (session_.is_up() && link_.has_buffered_frame()) hooks_.hear_link();       // that link is the job's now
    return true;
}

void RelayMigration::greet_next_node(const Frame& frame) {
    auto hello = hello_of_node(frame, next_->address);
    if (!hello) return stay_on_node(hello.error().what);
    if (auto p = table_.process(next_->pid)) {
        auto forbidden = policy_.why_not_to(*p, NodeName{hello->host, std::string(place_of_address(next_->address))});
        if (!forbidden.empty()) return stay_on_node(forbidden);
        if (auto fits = p->cpu_needs.check(hello->cpu, setup_.hello.cpu); !fits) return stay_on_node(fits.error().what);
        if (auto fits = check_limits(p->pid, hello->hard_limits); !fits) return stay_on_node(fits.error().what);
    }
    next_->hello = std::move(*hello), next_->greeted = true;
    next_->link.send(FrameType::clock, 0, home_clocks(next_->hello.asked));
    // All that it asks: its clock is to go on from what the other node's has shown.
    session_.answer_first_questions(next_->link.fd(), [this] { return hear_next_node(); }, 16);
    if (!next_) return;
    ExpectFrame expect{.pid = next_->pid, .files = {}, .rooms = {}};
    for (int file : kept_.of(next_->pid)) {
        struct stat st;
        if (!cached_stat(file, st) || st.st_size > kFetchedAhead) continue;
        if (auto key = name_for_next_node(file)) expect.files.push_back(*key);
    }
    next_->link.send(FrameType::expect, 0, expect);
}

Result<FileKey> RelayMigration::name_for_next_node(int file) {
    UniqueFd copy(fcntl(file, F_DUPFD_CLOEXEC, 3));
    if (!copy) return fail_errno("a file that it maps");
    auto key = file_server_.register_file(*table_.process(next_->pid), std::move(copy));
    if (key) next_->files.insert(key->handle);
    return key;
}

void RelayMigration::on_next_frame(const Frame& f) {
    auto& link = next_->link;
    auto with = [&]<class Message>(void (RelayMigration::*handler)(const Message&)) {
        auto m = Message::decode(f.body);
        m ? (this->*handler)(*m) : stay_on_node(m.error().what);
    };
    switch (f.type) {
        case FrameType::clock_ask: {
            auto ask = ClockAsk::decode(f.body);
            return ask ? link.send(FrameType::clock, 0, home_clocks(ask->asked)) : stay_on_node(ask.error().what);
        }
        case FrameType::file_get: {
            auto get = FileGet::decode(f.body);
            bool known = get && next_->files.contains(get->handle);
            return known ? file_server_.on_file_get(f.id, *get) : stay_on_node("the next node asks for a file that it doesn't know");
        }
        case FrameType::file_done: {
            auto done = FileDone::decode(f.body);
            return done ? file_server_.on_file_done(*done) : stay_on_node(done.error().what);
        }
        case FrameType::held: {
            auto held = HeldFrame::decode(f.body);
            bool sound = held && held->pid == next_->pid;
            return sound ? link_.send(f.type, 0, f.body) : stay_on_node("the next node holds pages that make no sense");
        }
        case FrameType::expected: return with(&RelayMigration::on_next_expects);
        // Home's half of this is there: no file need travel as memory.
        case FrameType::ready: return link_.send(FrameType::ready, 0, ReadyFrame{next_->pid, {}});
        case FrameType::image_done: return with(&RelayMigration::on_next_has_it);
        case FrameType::ping: return link.send(FrameType::pong, f.id, f.body);
        case FrameType::seen: return;
        default: return stay_on_node(fmt::format("node {} sent a {} frame too early", next_->hello.host, name(f.type)));
    }
}

// What the process maps is there. Later: room for what comes ahead, of which the first node wants to know.
void RelayMigration::on_next_expects(const ExpectedFrame& expected) {
    if (next_->called) return link_.send(FrameType::expected, 0, expected);
    if (!link_.key() && !next_->link.key())
        return link_.send(FrameType::neighbour, 0, NeighbourFrame{next_->pid, next_->hello.token, next_->address});
    // A connection between the nodes would be plain, so the pages pass here.
    next_->called = true;
    if (auto p = table_.process(next_->pid)) call_for_next_node(*p);
}

// Not while it executes a program: it is called again then (on_image_done).
void RelayMigration::call_for_next_node(Process& p) {
    if (!next_->called || p.image_on_its_way || p.homecoming) return;
    link_.send(FrameType::come, 0, ComeFrame{p.pid, std::string(kMovesOn)});
}

// ---- from node to node ----

// A frame of the first node's. True: it was for the next one.
bool RelayMigration::pass_on(const Frame& f) {
    auto& next = *next_;
    bool pages = f.type == FrameType::pages || f.type == FrameType::pages_ahead;
    if (f.type == FrameType::expect) {
        auto expect = ExpectFrame::decode(f.body);
        if (!expect || expect->pid != next.pid) return false;
        auto p = table_.process(next.pid);
        next.rooms = expect->rooms;
        expect->former = p ? token_at(p->former_nodes, next.address) : SessionToken();
        return next.link.send(f.type, 0, *expect), true;
    } else if (f.type == FrameType::to_come) {
        auto to_come = ToComeFrame::decode(f.body);
        if (!to_come || to_come->pid != next.pid) return false;
    } else if (f.type == FrameType::passed) {
        auto passed = PassedFrame::decode(f.body);
        if (passed && passed->pid == next.pid) next.bytes = passed->bytes;
        return passed.has_value();
    } else if (f.type == FrameType::neighboured) {
        next.called = true;
        if (auto p = table_.process(next.pid)) call_for_next_node(*p);
        return true;
    } else if (f.type == FrameType::leave) {
        auto leave = LeaveFrame::decode(f.body);
        if (leave && leave->pid == next.pid && !leaves_alone(leave->reason)) stay_on_node(leave->reason);
        return false;
    } else if (pages) {
        auto part = PagesFrame::decode(f.body);
        if (!part || part->pid != next.pid) return false;
        next.bytes += part->data.size();
    } else {
        return false;
    }
    next.link.send(f.type, 0, f.body, pages ? Link::Priority::bulk : Link::Priority::urgent);
    if (next.link.queued_bytes() < kRelayQueueBytes) return true;
    if (auto gone = next.link.flush(kQueueMs); !gone) stay_on_node(gone.error().what);
    return true;
}

// In every turn of the loop.
void RelayMigration::tend_next_node() {
    if (!next_) return;
    auto p = table_.process(next_->pid);
    if (!p || !p->away || p->ending || p->guest_gone) return stay_on_node("it has ended");
    auto is_idle = [](auto& t) { return t.second->call.is_idle(); };
    if (next_->has_it && std::ranges::all_of(p->threads, is_idle)) return part_with(p->pid);
    if (!next_->arrival.empty() && next_->link.queued_bytes() == 0)
        next_->link.send(FrameType::arrival, 0, View(std::exchange(next_->arrival, {})));
}

std::unique_ptr<NextNode> RelayMigration::drop_next_node() {
    auto next = std::move(next_);
    loop_.unwatch_readable(next->link.fd());
    file_server_.drop_files_if([&](uint64_t handle) { return next->files.contains(handle); });
    return next;
}

// The next node gets nothing of it, or nothing more.
void RelayMigration::stay_on_node(std::string why) {
    if (!next_) return;
    auto next = drop_next_node();
    say_job_is_over(next->link);
    why_not_next_ = why;
    auto p = table_.process(next->pid);
    if (p && !p->homecoming && !next->rooms.empty()) link_.send(FrameType::expected, 0, ExpectedFrame{p->pid, false});
    if (p && p->homecoming && p->homecoming->is_relay() && p->homecoming->image) incoming_.cannot_come_home(*p, why);
}

// ---- its image ----

void RelayMigration::on_next_homecoming(Process& p, const HomecomingFrame& frame) {
    auto& h = *p.homecoming;
    if (!moves_on(p.pid)) return incoming_.cannot_come_home(p, why_not_next_);
    if (!lie_in(next_->rooms, frame.in_place)) return session_.link_lost({"the node says that memory has gone ahead which hasn't"});
    auto image = Image::decode(View(h.body));
    if (!image) return session_.link_lost(image.error());
    h.image = std::move(*image);
    if (h.image->pid != p.pid) return session_.link_lost({"the node sent another process's image"});
    for (auto& [tid, t] : p.threads)
        if (t->stands) interrupt(*t);                              // see works_for_journey
    leave_calls(p);
    incoming_.make_room(p);
}

// When its threads are those of its image. Whose call can be left has to have left it: its answer is in the image.
void RelayMigration::ask_for_next_image(Process& p, Thread* lead) {
    auto leaves = [](auto& t) {
        return t.second->call.runs_guest_call() && may_be_left(*t.second);
    };
    if (std::ranges::any_of(p.threads, leaves)) return;            // until then: collect_at_home
    auto ends_soon = [](auto& t) {
        auto active = t.second->call.active();
        return t.second->call.runs_guest_call() && !may_block(active->call.nr, active->call.guest);
    };
    if (!lead && std::ranges::any_of(p.threads, ends_soon)) return;
    if (!lead) return stay_on_node("its threads are in calls that can't be interrupted");
    auto& h = *p.homecoming;
    h.state.advance(MigrationPhase::mapping);
    h.lead = lead->tid;
    incoming_.plan_actions(p);
    // Yama: ours is no ancestor, but a supervisor that we make may trace whom we may. Others may be handed to us meanwhile.
    auto ours = static_cast<uint64_t>(getpid());
    if (leaves_others_behind() || !group_.rows().empty()) plan_ops(h, {op(SYS_prctl, {PR_SET_PTRACER, ours}, OMX_OP_MAY_FAIL)});
    plan_ops(h, asking_for_barriers());
    h.work.push_back([this, &h, lead] {
        h.image->barriers = barriers_told(lead->process->slots->slot(lead->slot).ops);
        return ask_for_actions(*lead);
    });
    incoming_.lead_on(p);
}

void RelayMigration::send_next_image(Process& p) {
    auto& h = *p.homecoming;
    auto image = next_image(p);
    if (!image) return stay_on_node(image.error().what);
    auto body = encode_frame(*image);
    if (body.size() > kMaxFrameBytes / 2) return stay_on_node("its memory has too many pieces");
    h.state.advance(MigrationPhase::transferring);
    next_->link.send(FrameType::used, 0, UsedFrame{p.pid, p.used});
    next_->arrival = encode_frame(ArrivalFrame{
        .pid = p.pid, .monotonic = h.monotonic, .shared = {}, .in_place = h.in_place, .image = View(body)});
    tend_next_node();
}

Result<Image> RelayMigration::next_image(Process& p) {
    auto& h = *p.homecoming;
    auto image = *h.image;
    if (leaves_others_behind()) OMX_TRY(may_part(p));
    if (std::ranges::count(image.cpu_timers, CpuTimerState::Kind::limit, &CpuTimerState::kind))
        return fail("its CPU time is limited");
    OMX_TRY(may_leave(p.pid));
    if (!shared_.used_by(p.pid, h.lead).empty() || !kept_.pass_copies_on({p.pid, p.calls})) return fail("it has mapped a file shared");
    for (auto& g : image.regions) {
        if (g.traits & trait::sealed) return fail("its memory is sealed");
        if (g.kind != RegionKind::shared_anonymous) continue;
        auto& memory = image.files[static_cast<size_t>(g.file)];
        memory.bytes = std::max(memory.bytes, g.file_offset + (g.end - g.start));
    }
    for (auto& key : image.files) {
        if (is_remote(key) && next_->hello.features.has(Feature::remote_memory)) continue;
        if (key.device == 0) {                                     // memory that it could share, under a name of ours
            key.inode = file_server_.next_handle()++;
            continue;
        }
        int file = kept_.find(p.pid, key);
        auto named = file < 0 ? fail("a file that it maps can't be opened any more") : name_for_next_node(file);
        if (!named) return std::unexpected(named.error());
        key = *named;
    }
    auto process = ProcDir::open(p.pid);
    if (!process) return std::unexpected(process.error());
    auto name = std::exchange(image.name, {});
    auto brk = image.mm.brk;
    OMX_TRY(capture_facts(*process, image));
    image.name = std::move(name), image.mm.brk = std::max(image.mm.start_brk, brk);
    read_actions(*table_.thread(h.lead), image);
    image.pending.clear();                                         // those come by themselves
    next_->threads.clear(), next_->brought.clear();
    for (auto& s : image.threads) {
        OMX_TRY(put_in_front(*table_.thread(s.tid), s));
        auto& stands = next_->threads.back();
        // Who makes a call again tells its mask with that.
        stands.more_signals = s.more_signals &= !stands.calls && !stands.interrupted && !s.sleep_ns;
    }
    OMX_TRY(check_image(image));
    return image;
}

// Of the call that it was in, which it makes again there, unless that is over. Nothing here changes: it may stay after all.
Status RelayMigration::put_in_front(const Thread& t, ThreadState& s) {
    auto scheduling = scheduling_of(t.tid);
    if (!scheduling) return std::unexpected(scheduling.error());
    s.scheduling = std::move(*scheduling);
    auto& stands = next_->threads.emplace_back(
        NextNode::Stands{.tid = t.tid, .blocked = s.blocked, .calls = t.call.has_guest_call(), .scheduling = s.scheduling});
    auto& r = s.regs;
    auto number = std::exchange(r.orig_rax, ~uint64_t{0});
    auto was_left = std::exchange(s.call, 0) != 0;
    auto meant = -static_cast<int64_t>(r.rax);
    if (static_cast<int64_t>(number) < 0 || !begins_again(meant)) return {};
    if (auto late = t.call.kept(); late && (was_left || (late->made_again && late->nr == number))) {
        Elsewhere memory(next_->brought);                          // Even an interrupted select or ppoll has written its time left.
        auto applied = apply_reply(View(late->body), late->nr, {}, memory);
        OMX_CHECK(applied, "applying a reply of our own");
        if (!late->restart) {
            r.rax = static_cast<uint64_t>(applied->head.result);
            return {};
        }
        meant = late->restart;
        if (late->time_left) (late->time_left->argument == 2 ? r.rdx : r.r10) = late->time_left->value;
    }
    if (number == SYS_restart_syscall) return fail(fmt::format("thread {} is in a wait that can't be begun anew", t.tid.value));
    r.rax = number, r.rip -= 2;
    if (stands.calls) return {};                                   // natively it would be in it still
    auto class_of = static_cast<uint16_t>(meant);
    if (comes_back(r)) stands.interrupted = class_of;
    if (!s.sleep_ns) s.interrupted = as_if_begun_anew(class_of);
    return {};
}

// ---- commit ----

void RelayMigration::on_next_has_it(const ImageDone& done) {
    if (next_->called) hooks_.hear_link();                                // how much has gone straight, which is said there
    if (!next_) return;
    auto p = table_.process(next_->pid);
    if (!done.error.empty()) return stay_on_node(fmt::format("node {}: {}", next_->hello.host, done.error));
    bool could = p && p->homecoming && p->homecoming->state.phase() == MigrationPhase::transferring && next_->arrival.empty();
    if (!could) return stay_on_node("the next node says that it has a process which it can't have yet");
    if (p->kill_sent || !p->held.empty()) return stay_on_node("it has ended");     // of which this node knows nothing
    if (!leaves_others_behind()) return has_moved_on(*p);
    if (auto may = may_part(*p); !may) return stay_on_node(may.error().what);
    next_->has_it = true;                                          // see tend_next_node
}

// That node has sent memory ahead, and so keeps it.
void RelayMigration::note_former_node(Process& p, const NextNode& next, UniqueFd link) {
    constexpr size_t kMost = 4;
    auto address = peer_address(link_.fd()).value_or(setup_.node_address);
    std::erase_if(p.former_nodes, [&](auto& node) { return node.address == address || node.address == next.address; });
    if (p.former_nodes.size() == kMost) p.former_nodes.erase(p.former_nodes.begin());
    p.former_nodes.push_back({address, setup_.token, std::move(link)});
}

// From here on it lives there.
void RelayMigration::has_moved_on(Process& p) {
    auto next = std::move(next_);
    auto h = std::move(p.homecoming);
    loop_.unwatch_readable(link_.fd());
    loop_.unwatch_readable(next->link.fd());
    if (!next->rooms.empty()) note_former_node(p, *next, UniqueFd(fcntl(link_.fd(), F_DUPFD_CLOEXEC, 3)));
    link_.swap(next->link);
    metadata_.forget_names();
    requests_.tell_how_far(p.pid, next->bytes, h->stood_still());
    go_on_there(p, *next, *h);
    take_up_link(*next);
}

// The link is that node's. `standing`: its threads, if they have just been taken hold of.
void RelayMigration::go_on_there(Process& p, NextNode& next, Homecoming& h, std::span<const ParkedThread> standing) {
    record_event(FlightEvent::migration_commit, p.pid.value);
    p.is_now(true, "");
    p.moves++;
    p.remote_cpu.commit();
    p.signals_on_their_way = 0;                                    // to the former node, which has nothing more to say
    for (auto& [at, data] : next.brought)
        link_.send(FrameType::written, 0, PagesFrame{.pid = p.pid, .address = at.value, .last = false, .data = View(data)});
    for (auto& stands : next.threads) {
        auto t = table_.thread(stands.tid);
        if (!t) continue;
        t->interrupted = stands.interrupted;
        t->scheduling = std::move(stands.scheduling);
        unpark(*t);
        if (!stands.more_signals) t->new_mask = stands.blocked;
        t->blocked_for_call = 0;
        t->call.drop_queued();                                    // it hadn't begun: see put_in_front
        if (!stands.calls) t->call.take_kept();
        else if (t->call.has_guest_call()) t->call.outlive_migration();
    }
    registry_.resume(p, Resumption::moved_on);
    auto signals = std::move(h.image->pending);
    std::ranges::move(h.signals, std::back_inserter(signals));
    signals_.tell_of_signals(p, signals);
    if (p.stopped) link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, true});
    link_.send(FrameType::go_on, 0, KillFrame{p.pid});
    auto pid = p.pid;
    go_on_from(standing);
    if (!table_.process(pid)) return;
    for (auto& [tid, t] : p.threads)
        if (t->call.is_idle()) syscalls_.run_waiting(*t);
    if (p.stopped)                                                 // its deputy has worked for the journey all the same
        for (auto& [tid, t] : p.threads) interrupt(*t);
    if (p.wanted_home) incoming_.ask_home(p, kAsked);
}

// All that was the former node's goes.
void RelayMigration::take_up_link(NextNode& next) {
    stats_.processes.push_back({next.pid.value, table_.process(next.pid)->program, "moved on", next.hello.host, 0, 0, 0, 0});
    stats_.node = setup_.node_name = next.hello.host;
    setup_.node_address = next.address;
    setup_.node_cpus = next.hello.cpus;
    setup_.node_cpu = next.hello.cpu;
    setup_.node_features = next.hello.features;
    setup_.node_limits = next.hello.hard_limits;
    setup_.token = next.hello.token;
    session_.go_on_with_new_node();
    file_server_.drop_files_if([&](uint64_t handle) { return !next.files.contains(handle); });
    shared_.forget_all();                                          // of which it has nothing mapped any more: see next_image
    say_job_is_over(next.link, next.rooms.empty() ? FrameType::over : FrameType::moved_on);
    report_.add_former_link(next.link);
    hooks_.repeat_listing_queries();
}

// ---- afterwards ----

// Where its file is wanted.
Link& RelayMigration::link_for(const Transfer& t) { return next_ && next_->files.contains(t.handle) ? next_->link : link_; }

}  // namespace omx

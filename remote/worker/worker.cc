#include "protocol/recorder/flight_recorder.h"
#include "protocol/base/clocks.h"
#include "remote/worker/worker.h"
#include "protocol/transport/dispatch.h"

#include <sys/wait.h>

#include <algorithm>
#include <csignal>

#include "loader/os/scheduling.h"
#include "protocol/transport/pass_socket.h"
#include "protocol/wire/fatal_signal.h"
#include "protocol/wire/frame_type.h"

namespace omx {

Worker::Worker(WorkerSetup setup, Loop& loop, Link& link)
    : setup_(std::move(setup)), loop_(loop), link_(link), clocks_(std::move(setup_.clocks)),
      contents_(link, std::move(setup_.cache), std::bind_front(&PieceReader::read_mapped, &pieces_)),
      lazy_files_(link, setup_.lazy_bytes, std::bind_front(&PieceReader::read_mapped, &pieces_)), shared_copies_(link) {
    // The order of their handlers: journals are replayed first, and one-way calls are flushed after the components that queue them.
    enlist(registry_, journals_, files_, descriptors_, delegations_, fast_path_, remote_accesses_, destination_, one_way_,
           restorer_, mappings_, timekeeper_, masks_, metadata_, forwarder_, checkpoints_);
}

Worker::~Worker() { end_everything(); }

Status Worker::run() {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    if (sigprocmask(SIG_BLOCK, &set, nullptr) < 0) return fail_errno("sigprocmask");
    ask_for_short_turns();
    auto take = [this] { stops_.take_stops(); };
    OMX_TRY(setup_.waitid ? loop_.watch_children(take) : loop_.Loop::watch_children(take));
    loop_.watch_readable(link_.fd(), [this] { on_link(); });
    if (setup_.side_door) loop_.watch_readable(setup_.side_door.get(), [this] { on_side_door(); });
    OMX_TRY(fast_path_.prepare());
    on_link();                                       // what came together with the hello makes nothing readable
    while (!session_.is_over()) {
        guests_.retired().free();
        source_.send_pages();
        bool more = source_.send_ahead();
        destination_.take_early_expects();
        more |= destination_.offer_pages();
        families_.tend();
        more |= checkpoints_.send_from_snapshots();
        more |= source_.can_send_pages();
        one_way_.tell_in_time();
        setup_.tasks.publish(guests_.thread_count());
        OMX_TRY(loop_.run_once(more ? 0 : -1));
    }
    end_everything();
    setup_.tasks.publish(0);
    return session_.outcome();
}

// ---- frames ----

void Worker::on_reconnected() {
    loop_.watch_readable(link_.fd(), [this] { on_link(); });
    absent_home_.on_return(clocks_.now());
}

void Worker::on_link() {
    if (grace_.is_running()) return;
    do {
        guests_.retired().free();
        auto frame = link_.receive();
        if (!frame) return grace_.link_broke(frame.error());
        if (!*frame) return;
        on_frame(**frame);
    } while (!session_.is_over() && link_.has_buffered_frame());
}

void Worker::dispatch(const Frame& f, auto& component, auto handler) {
    if (auto done = decode_and_call(f, component, handler); !done) session_.link_ended(done.error());
}

void Worker::on_frame(const Frame& f) {
    record_frame(f.type);
    journals_.before_frame();
    if (f.type != FrameType::seen && f.type != FrameType::clock && f.type != FrameType::cache) guests_.moments().advance();
    if (!delegations_.on_frame(f)) return session_.link_ended({"home sent a delegation frame that makes no sense", EPROTO});
    switch (f.type) {
        case FrameType::delegation: return;
        case FrameType::names: return dispatch(f, metadata_, &MetadataCache::on_names);
        case FrameType::cache: return on_cache(f.body);
        case FrameType::reply: return forwarder_.on_reply(f.id, f.body);
        case FrameType::image: return dispatch(f, restorer_, &Restorer::on_image);
        case FrameType::mask: return dispatch(f, masks_, &SignalMasks::on_more_signals);
        case FrameType::signal:
            if (f.id == kFatalSignal) return dispatch(f, signals_, &SignalDelivery::on_fatal_signal);
            return dispatch(f, signals_, &SignalDelivery::on_signal);
        case FrameType::kill:
            if (f.id == kKillOldCopy) return dispatch(f, source_, &MigrationSource::on_kill_old_copy);
            return dispatch(f, signals_, &SignalDelivery::on_kill);
        case FrameType::freeze: return dispatch(f, signals_, &SignalDelivery::on_freeze);
        case FrameType::come: return dispatch(f, source_, &MigrationSource::on_come);
        case FrameType::scheduling: return dispatch(f, signals_, &SignalDelivery::on_scheduling);
        case FrameType::checkpoint:
            if (!checkpoints_.on_frame(f.body)) session_.link_ended({"home sent a checkpoint frame that makes no sense", EPROTO});
            return;
        case FrameType::let_come: return dispatch(f, source_, &MigrationSource::on_let_come);
        case FrameType::stays: return dispatch(f, source_, &MigrationSource::on_stays);
        case FrameType::ready: return dispatch(f, source_, &MigrationSource::on_ready);
        case FrameType::expect: return dispatch(f, destination_, &MigrationDestination::on_expect);
        case FrameType::arrival: return dispatch(f, destination_, &MigrationDestination::on_arrival);
        case FrameType::pages: return dispatch(f, destination_, &MigrationDestination::on_pages);
        case FrameType::pages_ahead: return dispatch(f, destination_, &MigrationDestination::on_pages_ahead);
        case FrameType::expected: return dispatch(f, source_, &MigrationSource::on_expected);
        case FrameType::held: return dispatch(f, source_, &MigrationSource::on_held);
        case FrameType::to_come: return dispatch(f, destination_, &MigrationDestination::on_to_come);
        case FrameType::route: return on_route(f.body);
        case FrameType::pace: return dispatch(f, *this, &Worker::on_pace);
        case FrameType::go_on: return dispatch(f, destination_, &MigrationDestination::on_go_on);
        case FrameType::proc_ask: return dispatch(f, procfs_, &NodeProcfs::on_proc_ask);
        case FrameType::activity: return activity_.answer();
        case FrameType::clock: return dispatch(f, *this, &Worker::on_clock);
        case FrameType::written: return dispatch(f, source_, &MigrationSource::on_written);
        case FrameType::used: return dispatch(f, timekeeper_, &Timekeeper::on_used);
        case FrameType::mapping: return mappings_.on_messages(f.body);
        case FrameType::shared: return dispatch(f, mappings_, &GuestMappings::on_shared);
        case FrameType::shared_over: return dispatch(f, mappings_, &GuestMappings::on_shared_over);
        case FrameType::pieces:
            if (!pieces_.on_frame(f.body, [this](auto& named) { delegations_.name_content(named.delegation, named.content); }))
                session_.link_ended({"home sent a pieces frame that makes no sense", EPROTO});
            return;
        case FrameType::ping: return link_.send(FrameType::pong, f.id, f.body);
        case FrameType::over: return session_.link_ended({"home has said that the job is over", ECONNRESET});
        case FrameType::seen: return;                             // the link has seen to it
        default:
            return session_.link_ended({fmt::format("home sent a {} frame, which only a node may send", name(f.type)), EPROTO});
    }
}

void Worker::on_pace(uint64_t holds_back, const KillFrame& guest) {
    if (auto p = guests_.process(guest.pid)) p->holds_pages_back = holds_back != 0;
}

void Worker::on_cache(View body) {
    auto take = [this]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, cache::FileContent>) files_.on_content(message);
        else if constexpr (std::is_same_v<Message, cache::Location>) metadata_.on_location(message);
        else programs_.on_state(message);
        return true;
    };
    if (!codec::for_each<cache::FromHome>(body, take)) session_.link_ended({"home sent a cache frame that makes no sense", EPROTO});
}

void Worker::on_route(View body) {
    auto take = [this]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, route::Accept>) destination_.open_route(peers_, message);
        else if constexpr (std::is_same_v<Message, route::Connect>) source_.open_route(peers_, message);
        else source_.close_route(message.pid);
        return true;
    };
    if (!codec::for_each<route::Message>(body, take)) session_.link_ended({"home sent a route frame that makes no sense", EPROTO});
}

// An answer, or home's word that the clocks have been set, or that it is time to ask again. Until the first guest,
// whose CLOCK_MONOTONIC stays as it is set then, some more questions go the way.
void Worker::on_clock(const ClockFrame& frame) {
    constexpr int kQuestionsAtFirst = 16;
    if (frame.asked && clocks_.settled())      // by the guests' clock when we asked, so that a late answer shows no lead
        absent_home_.on_clock(frame.asked, std::chrono::nanoseconds(frame.asked + clocks_.monotonic() - clocks_.now() - frame.monotonic));
    clocks_.heard(frame);
    bool more = !clocks_.settled() && (clocks_.gap().samples() < kQuestionsAtFirst || !clocks_.may_settle());
    unsigned at_work = setup_.load ? std::max(1u, load_.runnable()) - 1 : 0;                  // but for us
    if (more || !frame.asked) link_.send(FrameType::clock_ask, thread_cpu_time() / std::chrono::microseconds(1), ClockAsk{clocks_.now(), at_work});
    if (clocks_.settled() || !clocks_.may_settle()) return;
    destination_.take_early_expects();
    restorer_.start_waiting_stubs();
}

// Guests without a home must not go on, and none may be left when the worker has gone. In our own pid namespace -1
// means exactly our guests. Stopped and traced ones die of SIGKILL like all others.
void Worker::end_everything() {
    families_.drop_bases();
    if (getpid() == 1) {
        kill(-1, SIGKILL);
        while (waitpid(-1, nullptr, __WALL) > 0 || errno == EINTR) {}
    }
    for (auto& [pid, p] : guests_.processes())
        if (p->listener) loop_.unwatch_readable(p->listener->fd());
    loop_.unwatch_children();
    if (setup_.side_door) loop_.unwatch_readable(setup_.side_door.get());
}

// What arrives over the side door: who may use it the daemon has looked at.
void Worker::on_side_door() {
    auto taken = take_socket(setup_.side_door.get());
    if (taken.gone) loop_.unwatch_readable(setup_.side_door.get());      // the daemon has ended
    if (!taken.gone && taken.as == Joins::peer_out) return peers_.on_dialed(std::move(taken.socket), taken.number);
    if (!taken.gone && taken.as == Joins::no_more) {
        if (taken.number != kNodeExpels) grace_.on_shutdown();
        return session_.say_ending(taken.number);
    }
    if (!taken.gone && taken.as == Joins::memory_verdict) {
        auto verdict = MemoryVerdict::unpacked(taken.number);
        // Snapshots and bases go first. The verdict is repeated if that is not enough.
        return verdict.excess_bytes > 0 && (snapshots_.drop_all() || families_.drop_bases()) ? void() : limits_.on_verdict(verdict);
    }
    if (!taken.socket) return;
    switch (taken.as) {
        case Joins::link: return grace_.go_on_over(std::move(taken.socket), taken.number);
        case Joins::peer_in: return peers_.on_incoming(std::move(taken.socket), taken.number);
        case Joins::other: case Joins::peer_out: case Joins::no_more: case Joins::memory_verdict: return;
    }
}

}  // namespace omx

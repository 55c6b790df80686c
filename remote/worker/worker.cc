#include "remote/worker.h"
#include "loader/os/scheduling.h"
#include "remote/base/debug.h"
#include <algorithm>
#include <csignal>
#include <fcntl.h>
#include <sys/wait.h>

namespace omx {

namespace {
constexpr std::chrono::milliseconds kTellLater{1};       // much longer than a thread that runs takes to come to its handler
}

Worker::Worker(WorkerSetup setup, Loop& loop, Link& link)
    : setup_(std::move(setup)), loop_(loop), link_(link), clocks_(std::move(setup_.clocks)),
      contents_(link, std::move(setup_.cache), std::move(setup_.big_pages)),
      lazy_files_(link, setup_.lazy_bytes), shared_copies_(link) {}

Worker::~Worker() { end_everything(); }

Status Worker::run() {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    if (sigprocmask(SIG_BLOCK, &set, nullptr) < 0) return fail_errno("sigprocmask");
    ask_for_short_turns();
    auto take = [this] { take_stops(); };
    OMX_TRY(setup_.waitid ? loop_.watch_children(take) : loop_.Loop::watch_children(take));
    loop_.watch_readable(link_.fd(), [this] { on_link(); });
    if (setup_.side_door) loop_.watch_readable(setup_.side_door.get(), [this] { on_side_door(); });
    OMX_TRY(prepare_for_lanes());
    take_in_pages_of(link_);
    on_link();                                       // what came together with the hello makes nothing readable
    while (!ended_) {
        send_pages();
        bool waits_for_home = calls_on_the_way_ > 0;
        auto frames = link_.counters().frames_in;
        auto idle_since = Spinner::Clock::now();
        bool more = send_ahead();
        more |= fill_rooms();
        auto next = sending_.empty() ? nullptr : guests_.process(sending_.front());
        more |= next && way_of_pages(*next).queued_bytes() == 0;         // else it says when it takes more
        tell_in_time();
        auto turn = loop_.run_once(more ? 0 : -1);
        if (!turn) return std::unexpected(turn.error());
        if (waits_for_home && link_.counters().frames_in != frames)
            spinner_.slept(Spinner::Clock::now() - idle_since);
        if (!more) OMX_TRY(spin_for_reply());
    }
    end_everything();
    if (ended_->code == ECONNRESET) return {};
    return std::unexpected(*ended_);
}

Estate Worker::estate() {
    if (!moved_on_ || !setup_.has_daemon) return {};
    return {keeper_.pages.take_all(), UniqueFd(fcntl(link_.fd(), F_DUPFD_CLOEXEC, 0)), std::move(setup_.side_door)};
}

// What no call takes along. To set a timer, and to take it back, is an exit of a virtual machine each: so there is one for many waits,
// and none to say that signals are here, which home needs to know only of a call. But calls over a lane don't come by us.
void Worker::tell_in_time() {
    auto has_lane = [&](HomePid pid) {
        auto p = guests_.process(pid);
        return p && p->lane.state == GuestLane::State::on;
    };
    bool is_due = !calls_to_tell_.empty() || contents_.has_to_tell() || std::ranges::any_of(about_to_stop_, has_lane);
    if (is_due && !time_to_tell_.is_set() && !time_to_tell_.ring_in(kTellLater)) tell_the_rest();
}

// ---- frames ----

void Worker::on_link() {
    if (broken_) return;
    do {
        auto frame = link_.receive();
        if (!frame) return link_broke(frame.error());
        if (!*frame) return;
        on_frame(**frame);
        if (news_) let_out_who_waits();
    } while (!ended_ && link_.has_buffered_frame());
}

void Worker::on_frame(const Frame& f) {
    auto with = [&]<class Message>(void (Worker::*handler)(const Message&)) {
        auto m = Message::decode(f.body);
        if (!m) return link_ended(m.error());
        (this->*handler)(*m);
    };
    switch (f.type) {
        case FrameType::names: return with(&Worker::on_names);
        case FrameType::reply: return on_reply(f.id, f.body);
        case FrameType::image: return with(&Worker::on_image);
        case FrameType::mask: return with(&Worker::on_more_signals);
        case FrameType::signal: return with(&Worker::on_signal);
        case FrameType::kill: return with(&Worker::on_kill);
        case FrameType::freeze: return with(&Worker::on_freeze);
        case FrameType::come: return with(&Worker::on_come);
        case FrameType::scheduling: return with(&Worker::on_scheduling);
        case FrameType::let_come: return with(&Worker::on_let_come);
        case FrameType::stays: return with(&Worker::on_stays);
        case FrameType::ready: return with(&Worker::on_ready);
        case FrameType::expect: return with(&Worker::on_expect);
        case FrameType::arrival: return with(&Worker::on_arrival);
        case FrameType::pages: return with(&Worker::on_pages);
        case FrameType::pages_ahead: return with(&Worker::on_pages_ahead);
        case FrameType::expected: return with(&Worker::on_expected);
        case FrameType::held: return with(&Worker::on_held);
        case FrameType::to_come: return with(&Worker::on_to_come);
        case FrameType::neighbour: return with(&Worker::on_neighbour);
        case FrameType::go_on: return with(&Worker::on_go_on);
        case FrameType::proc_ask: {
            auto m = ProcAsk::decode(f.body);
            return m ? on_proc_ask(f.id, *m) : link_ended(m.error());
        }
        case FrameType::clock: return with(&Worker::on_clock);
        case FrameType::written: return with(&Worker::on_written);
        case FrameType::used: return with(&Worker::on_used);
        case FrameType::shared: return with(&Worker::on_shared);
        case FrameType::shared_over: return with(&Worker::on_shared_over);
        case FrameType::file_data: {
            auto m = FileData::decode(f.body, f.tail);
            if (!m) return link_ended(m.error());
            auto fine = LazyFiles::ours(f.id) ? lazy_files_.on_data(f.id, *m) : contents_.on_data(f.id, *m);
            if (!fine) link_ended(fine.error());
            return;
        }
        case FrameType::ping: return on_ping(f);
        case FrameType::lane_reply: return on_lane_reply(f.id, f.body);
        case FrameType::moved_on: moved_on_ = true; [[fallthrough]];
        case FrameType::over: return link_ended({"home has said that the job is over", ECONNRESET});
        case FrameType::seen: return;                             // the link has seen to it
        default:
            return link_ended({fmt::format("home sent a {} frame, which only a node may send", name(f.type)), EPROTO});
    }
}

// An answer, or home's word that the clocks have been set, or that it is time to ask again. Until the first guest,
// whose CLOCK_MONOTONIC stays as it is set then, some more questions go the way.
void Worker::on_clock(const ClockFrame& frame) {
    constexpr int kQuestionsAtFirst = 16;
    clocks_.heard(frame);
    clock_asked_ = false;
    bool more = !clocks_.settled() && (clocks_.gap().samples() < kQuestionsAtFirst || !clocks_.may_settle());
    unsigned at_work = setup_.load ? std::max(1u, load_.runnable()) - 1 : 0;                  // but for us
    if (more || !frame.asked) link_.send(FrameType::clock_ask, 0, ClockAsk{clocks_.now(), at_work}), clock_asked_ = more;
    OMX_DEBUG("home's clock is {} ns ahead, within {} ns", clocks_.gap().ahead(), clocks_.gap().uncertainty());
    if (clocks_.settled() || !clocks_.may_settle()) return;
    for (auto& early : std::exchange(expected_early_, {})) on_expect(early);
    start_waiting_stubs();
}

// Home's kernel schedules a guest's thread otherwise. One that is still being made here has it when it runs.
void Worker::on_scheduling(const SchedulingFrame& frame) {
    auto restore = restores_.find(HomePid(frame.tid.value));
    if (restore != restores_.end()) {
        auto& threads = restore->second->image.threads;
        if (!threads.empty()) threads.front().scheduling = frame.scheduling;           // else the image will say it
    }
    else if (guests_.thread(frame.tid)) setup_.scheduling->apply(frame.tid, frame.scheduling);
    else if (clone_) early_scheduling_.push_back(frame);
}

void Worker::link_ended(const Error& why) {
    if (ended_) return;
    OMX_DEBUG("the link has ended: {}", why.what);
    ended_ = why;
    loop_.unwatch_readable(link_.fd());
}

// Guests without a home must not go on, and none may be left when the worker has gone. In our own pid namespace -1
// means exactly our guests. Stopped and traced ones die of SIGKILL like all others.
void Worker::end_everything() {
    if (getpid() == 1) {
        kill(-1, SIGKILL);
        while (waitpid(-1, nullptr, __WALL) > 0 || errno == EINTR) {}
    }
    for (auto& [pid, p] : guests_.processes())
        if (p->listener) loop_.unwatch_readable(p->listener->fd());
    loop_.unwatch_children();
    if (setup_.side_door) loop_.unwatch_readable(setup_.side_door.get());
}

}  // namespace omx

// How home waits for its node: by looking while calls come in bursts, so that nobody has to wake it, and never so long that others
// who have news must wait.
#include <poll.h>

#include <atomic>

#include "supervisor/job.h"

namespace omx {

// The node measures the way by asking for our clocks, and for that each answer must come at once. Until its first image
// it has nothing else to do, and until our command is exec'ed nor have we.
void Job::answer_first_questions(int fd, const std::function<bool()>& hear, int questions) {
    constexpr auto kLongest = std::chrono::milliseconds(2);
    constexpr int kPatienceMs = 1;
    auto since = Spinner::Clock::now();
    pollfd link{fd, POLLIN, 0};
    for (int i = 0; i < questions && Spinner::Clock::now() - since < kLongest; i++)
        if (!spinner_.wait(hear) && (poll(&link, 1, kPatienceMs) != 1 || !hear())) return;
}

// An answer has left: in a burst the next call is only microseconds away, and mostly comes where the last one came. The loop knows
// of all others. To ask it has whoever calls next wake a poll: so that is done only now and then, unless they take turns.
// A burst may never end, while commands, timers and signals wait for the loop. True: it goes on behind a turn of that.
Result<bool> Job::spin() {
    constexpr auto kLongest = std::chrono::milliseconds(5);
    constexpr unsigned kLooksPerTurn = 16, kLately = 256;
    constexpr uint64_t kMuch = 64 << 10;         // the memory of a process that comes home is nothing but news, for a second or more
    Status fine;
    auto take_turn = [&] {
        auto ran = loop_.run_once(0);
        if (!ran) fine = std::unexpected(ran.error());
        return !ran || *ran;
    };
    auto news = [&] {
        if (collect_watched()) return true;
        bool others = ++looks_ < kLately || looks_ % kLooksPerTurn == 0;
        if ((!lanes_.empty() || next_) && others && take_turn()) return true;
        answer_senders();
        auto bytes = link_.counters().bytes_in;
        if (!hear()) return hear_children();
        if (link_.counters().bytes_in - bytes >= kMuch) take_turn();
        return true;
    };
    auto until = Spinner::Clock::now() + kLongest;
    while (fine && link_up_ && !processes_.empty() && link_.queued_bytes() == 0 && sending_.empty() && filling_.empty() &&
           spinner_.wait(news)) {
        tend_journeys();
        go_on_emptying();
        send_files();
        if (fine && Spinner::Clock::now() > until) return true;
    }
    OMX_TRY(fine);
    return false;
}

// ---- calls that may wait ----
//
// The two ends of a pipe, or a server and its clients, wait for each other all the time, and never for long. To wait for one of them
// would keep the other from being served, and a deputy's report by a stop takes as long as the rest of its call. So while we look
// for frames we look at their slots, too.

// True: one of them is over.
bool Job::collect_watched() {
    if (watched_.empty()) return false;
    auto long_ago = Spinner::Clock::now() - spinner_.budget();
    auto is_due = [&](HomeTid tid) {
        auto t = thread(tid);
        if (!t || !t->active || t->active->since < long_ago) return true;
        return std::atomic_ref(t->process->slots->slot(t->slot).state).load() != OMX_POSTED_WATCHED;
    };
    auto due = std::ranges::find_if(watched_, is_due);
    return due != watched_.end() && stop_watching(*due);
}

// Before we sleep, and before any stop of that thread is seen to: from then on it reports by itself. True: it was done.
bool Job::stop_watching(HomeTid tid) {
    bool done = false;
    while (std::erase(watched_, tid)) {                  // what has waited behind that call begins, too
        auto t = thread(tid);
        if (!t || t->state != Thread::State::calling || leave_to_report(*t)) break;
        stats_.run_inline++, stats_.run_async--;
        collect(*t);
        done = true;
    }
    return done;
}

// ---- children ----

// A bell takes some 50 µs to make: worth it for a process that calls much, which is who has a lane, and where the kernel has
// many to look through when it is asked.
bool Job::hear_children() {
    constexpr size_t kMany = 16;
    if (!children_bell_ && (!lanes_.empty() || threads_.size() > kMany) && std::exchange(may_have_bell_, false))
        children_bell_ = Bell::of_children();
    if (children_bell_ && !children_bell_->rang()) return false;
    bool news = on_children();
    if (children_bell_) children_bell_->listen();
    return news;
}

// Handles what has come where the last frame came from; false: nothing has. A part of a frame is news, too: the rest is
// on its way.
bool Job::hear() {
    if (auto lane = lanes_.find(last_heard_); !lane || lane->ended) last_heard_ = 0;
    return last_heard_ ? hear_lane(last_heard_) : hear_link();
}

void Job::heard_over(uint64_t lane) {
    if (std::exchange(last_heard_, lane) != lane) looks_ = 0;
}

bool Job::hear_link() {
    if (!heard_at_) heard_at_ = Spinner::Clock::now();
    bool any = false;
    while (link_up_ && !broken_ && (!processes_.empty() || setup_.colleagues || !residents_.empty())) {
        auto bytes = link_.counters().bytes_in;
        auto frame = link_.receive();
        if (!frame) return link_broke(frame.error()), true;
        if (link_.counters().bytes_in != bytes || *frame) any = true, heard_over(0);
        if (!*frame) break;
        on_frame(**frame);
        check_limits(link_);
        if (!link_up_) break;
        if (!link_.has_buffered_frame()) break;
    }
    if (told_by_ != HomeTid()) see_to_told();
    return any;
}

bool Job::hear_lane(uint64_t number) {
    if (!heard_at_) heard_at_ = Spinner::Clock::now();
    bool any = false;
    for (auto lane = lanes_.find(number); lane && !lane->ended && lane == lanes_.find(number);) {
        auto bytes = lane->link.counters().bytes_in;
        auto frame = lane->link.receive();
        if (!frame) return lanes_.end(*lane), true;
        if (lane->link.counters().bytes_in != bytes || *frame) any = true, heard_over(number);
        if (!*frame) break;
        if ((*frame)->type != FrameType::call) {
            link_lost({fmt::format("the node sent a {} frame over a lane", name((*frame)->type))});
            return true;
        }
        if ((*frame)->id) lane->last_call = (*frame)->id;
        on_call((*frame)->id ? CallOrigin{(*frame)->id, number} : CallOrigin{}, (*frame)->body);      // it may only tell
        check_limits(lane->link);
        if (lane != lanes_.find(number) || !lane->link.has_buffered_frame()) break;
    }
    return any;
}

}  // namespace omx

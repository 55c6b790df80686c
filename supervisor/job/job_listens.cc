// How home waits for its node: by looking while calls come in bursts, so that nobody has to wake it, and never so long that others
// who have news must wait.
#include <poll.h>

#include <atomic>

#include "supervisor/job/job.h"

namespace omx {

bool Job::tend_journeys() {
    bool has_news = group_.deliver();
    relay_.tend_next_node();
    handovers_.tend();
    control_server_.tell_askers();
    has_news |= orders_.tend();
    detacher_.settle_who_is_home();
    return has_news || group_.has_messages();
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
        if (syscalls_.collect_watched()) return true;
        bool others = ++looks_ < kLately || looks_ % kLooksPerTurn == 0;
        if ((!lanes_.empty() || relay_.is_relaying()) && others && take_turn()) return true;
        signals_.answer_senders();
        auto bytes = link_.counters().bytes_in;
        if (!hear()) return hear_children();
        if (link_.counters().bytes_in - bytes >= kMuch) take_turn();
        return true;
    };
    auto until = Spinner::Clock::now() + kLongest;
    while (fine && session_.is_up() && !table_.processes().empty() && link_.queued_bytes() == 0 && !outgoing_.sends_memory() && !incoming_.receives_memory() && !recovery_.is_busy() &&
           spinner_.wait(news)) {
        tend_journeys();
        deferred_.go_on_emptying();
        file_server_.send_files();
        if (fine && Spinner::Clock::now() > until) return true;
    }
    OMX_TRY(fine);
    return false;
}

// ---- children ----

// A bell takes some 50 µs to make: worth it for a process that calls much, which is who has a lane, and where the kernel has
// many to look through when it is asked.
bool Job::hear_children() {
    constexpr size_t kMany = 16;
    if (!children_bell_ && (!lanes_.empty() || table_.threads().size() > kMany) && std::exchange(may_have_bell_, false))
        children_bell_ = Bell::of_children();
    if (children_bell_ && !children_bell_->rang()) return false;
    bool news = stops_.on_children();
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
    auto needs_node = [this] {
        return !table_.processes().empty() || !group_.rows().empty() || !residents_.empty() || session_.silence().awaits_receipt();
    };
    while (session_.is_up() && !session_.is_broken() && needs_node()) {
        auto bytes = link_.counters().bytes_in;
        auto frame = link_.receive();
        if (!frame) return session_.link_broke(frame.error()), true;
        if (link_.counters().bytes_in != bytes || *frame) any = true, heard_over(0);
        if (!*frame) break;
        on_frame(**frame);
        check_limits(link_);
        if (!session_.is_up()) break;
        if (!link_.has_buffered_frame()) break;
    }
    if (syscalls_.has_told_calls()) syscalls_.see_to_told();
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
            session_.link_lost({fmt::format("the node sent a {} frame over a lane", name((*frame)->type))});
            return true;
        }
        if ((*frame)->id) lane->last_call = (*frame)->id;
        syscalls_.on_call((*frame)->id ? CallOrigin{(*frame)->id, number} : CallOrigin{}, (*frame)->body);      // it may only tell
        check_limits(lane->link);
        if (lane != lanes_.find(number) || !lane->link.has_buffered_frame()) break;
    }
    return any;
}

}  // namespace omx

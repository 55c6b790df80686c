// How home waits for its node: by looking while calls come in bursts, so that nobody has to wake it, and never so long that others
// who have news must wait.
#include <poll.h>

#include <atomic>

#include "supervisor/job/loop/job.h"

namespace omx {

bool Job::tend_journeys() {
    // A deputy is taken before the messages that have followed it.
    deputy_handovers_.tend();
    arrivals_.tend();
    bool has_news = group_.deliver();
    handovers_.tend();
    driver_.run();
    has_news |= freezer_.tend();
    has_news |= relay_.tend();
    control_server_.tell_askers();
    has_news |= orders_.tend();
    detacher_.settle_who_is_home();
    has_news |= driver_.has_work();
    driver_.run();
    return has_news || group_.has_messages();
}

// An answer has left: in a burst the next call is only microseconds away.
// A burst may never end, while commands, timers and signals wait for the loop. True: it goes on behind a turn of that.
Result<bool> Job::spin() {
    constexpr auto kLongest = std::chrono::milliseconds(5);
    constexpr unsigned kLooksPerTurn = 16;
    constexpr uint64_t kMuch = 64 << 10;         // the memory of a process that comes home is nothing but news, for a second or more
    Status fine;
    auto take_turn = [&] {
        auto ran = loop_.run_once(0);
        if (!ran) fine = std::unexpected(ran.error());
        return !ran || *ran;
    };
    auto news = [&] {
        if (syscalls_.collect_watched()) return true;
        if ((relay_.is_busy() || arrivals_.is_busy()) && ++looks_ % kLooksPerTurn == 0 && take_turn()) return true;
        driver_.answer_senders();
        driver_.run();
        auto bytes = link_.counters().bytes_in;
        if (!hear_link()) return hear_children();
        if (link_.counters().bytes_in - bytes >= kMuch) take_turn();
        return true;
    };
    auto until = Spinner::Clock::now() + kLongest;
    while (fine && session_.is_up() && !table_.processes().empty() && link_.queued_bytes() == 0 && !outgoing_.sends_memory() && !incoming_.receives_memory() && !recovery_.is_busy() &&
           spinner_.wait(news)) {
        tend_journeys();
        deferred_.go_on_emptying();
        file_server_.send_files();
        pieces_.send_some();
        if (fine && Spinner::Clock::now() > until) return true;
    }
    OMX_TRY(fine);
    return false;
}

// ---- children ----

// A bell takes some 50 µs to make: worth it for a job that calls much, and where the kernel has
// many to look through when it is asked.
bool Job::hear_children() {
    constexpr size_t kMany = 16, kManyCalls = 256;
    if (!children_bell_ && (stats_.round_trips > kManyCalls || table_.threads().size() > kMany) && std::exchange(may_have_bell_, false))
        children_bell_ = Bell::of_children();
    if (children_bell_ && !children_bell_->rang()) return false;
    bool news = driver_.on_children();
    if (children_bell_) children_bell_->listen();
    return news;
}

// False: nothing has come. A part of a frame is news, too: the rest is on its way.
bool Job::hear_link() {
    if (!heard_at_) heard_at_ = Spinner::Clock::now();
    bool any = false;
    auto needs_node = [this] {
        return !table_.processes().empty() || !group_.rows().empty() || !residents_.empty() || session_.silence().awaits_receipt();
    };
    while (session_.is_up() && !session_.is_broken() && needs_node()) {
        table_.retired().free();
        auto bytes = link_.counters().bytes_in;
        auto frame = link_.receive();
        if (!frame) {
            session_.link_broke(frame.error());
            any = true;
            break;
        }
        if (link_.counters().bytes_in != bytes || *frame) any = true;
        if (!*frame) break;
        on_frame(**frame);
        check_limits(link_);
        if (!session_.is_up()) break;
        if (!link_.has_buffered_frame()) break;
    }
    if (syscalls_.has_told_calls()) syscalls_.see_to_told();
    driver_.run();
    return any;
}

}  // namespace omx

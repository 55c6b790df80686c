// What a turn of the loop hears from the node and from the job's other supervisors.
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
    has_news |= control_server_.resume_postponed();
    has_news |= driver_.has_work();
    driver_.run();
    return has_news || group_.has_messages();
}

// False: nothing has come. A part of a frame is news, too: the rest is on its way.
bool Job::hear_link() {
    bool any = false;
    auto needs_node = [this] {
        return !table_.processes().empty() || !group_.rows().empty() || session_.silence().awaits_receipt();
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

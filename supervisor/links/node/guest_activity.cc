#include "supervisor/links/node/guest_activity.h"

#include "protocol/base/clocks.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

void GuestActivity::refresh(std::function<void()> on_answer) {
    if (waiting_.empty()) {
        asked_at_ = monotonic_seconds();
        link_.send(FrameType::activity, 0, View());
    }
    waiting_.push_back(std::move(on_answer));
}

void GuestActivity::on_answer(const ActivityFrame& active) {
    std::erase_if(last_run_, [this](const auto& each) { return !table_.process(each.first); });
    for (auto pid : active.guests)
        if (table_.process(pid)) last_run_[pid] = asked_at_;
    for (const auto& callback : std::exchange(waiting_, {})) callback();
}

bool GuestActivity::has_run_since(HomePid pid, double time) const {
    const auto found = last_run_.find(pid);
    return found != last_run_.end() && found->second > time;
}

}  // namespace omx

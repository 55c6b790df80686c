#include "remote/process/start/guest_priority.h"

#include <fcntl.h>

namespace omx {

void GuestPriority::lower_autogroup(HomePid pid) {
    if (nice_ == 0) return;
    waiting_.push_back(pid);
    if (!retry_.is_set()) lower_waiting();
}

// The kernel accepts ten changes a second from all ordinary users together.
void GuestPriority::lower_waiting() {
    auto text = std::to_string(nice_);
    for (; !waiting_.empty(); waiting_.pop_front()) {
        UniqueFd file(open(fmt::format("/proc/{}/autogroup", waiting_.front().value).c_str(), O_WRONLY | O_CLOEXEC));
        if (file && write(file.get(), text.data(), text.size()) < 0 && errno == EAGAIN)
            return void(retry_.ring_in(std::chrono::milliseconds(105)));
    }
}

}  // namespace omx

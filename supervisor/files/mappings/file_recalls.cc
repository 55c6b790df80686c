#include "supervisor/files/mappings/file_recalls.h"

namespace omx {

namespace {
constexpr std::chrono::milliseconds kRepeatEvery{200};
}

// A file may be released in the middle of another step, so processes go on only in the loop's next turn.
FileRecalls::FileRecalls(Loop& loop, Link& link, SharedFiles& shared)
    : link_(link), shared_(shared), returned_(loop, [this] { retry_waiting(); }), repeat_(loop, [this] { repeat(); }) {
    shared.set_hooks({.on_recalled = [this] { repeat_.ring_in(kRepeatEvery); },
                      .on_released =
                          [this] {
                              if (!waiting_.empty()) returned_.ring_in(std::chrono::nanoseconds(1));
                          }});
}

bool FileRecalls::hold(HomePid pid, HomeTid through, std::function<void()> retry) {
    auto files = shared_.used_by(pid, through);
    for (auto* file : files)
        shared_.recall(*file, link_, fmt::format("process {} also uses a file that it maps shared", pid.value));
    if (!files.empty()) waiting_[pid] = std::move(retry);
    return !files.empty();
}

void FileRecalls::on_lease_break() { shared_.recall_wanted(link_); }

void FileRecalls::retry_waiting() {
    for (auto& [pid, retry] : std::exchange(waiting_, {})) retry();
}

// The node ignores a recall for a guest that is still arriving or starting.
void FileRecalls::repeat() {
    if (shared_.repeat_recalls(link_)) repeat_.ring_in(kRepeatEvery);
}

}  // namespace omx

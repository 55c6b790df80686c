#include "supervisor/process/tripwires/announced_calls.h"

#include <sys/syscall.h>

#include <algorithm>
#include <cerrno>

#include "loader/os/call_registers.h"

namespace omx {

void AnnouncedCalls::add(HomeTid tid, uint64_t stack) {
    // A handler has left the earlier one by longjmp.
    std::erase_if(calls_, [&](const Call& call) { return call.tid == tid && call.stack == stack; });
    calls_.push_back({tid, stack});
}

void AnnouncedCalls::on_call_end(HomeTid tid, uint64_t nr, uint64_t stack, int64_t result) {
    // It is more than glibc needs on its way to the call, and less than the frame of a signal.
    constexpr uint64_t kMostDepth = 768;
    constexpr uint64_t kRedZone = 128;  // The check of a static program runs below it.
    auto is_here = [&](const Call& call) {
        return call.tid == tid && call.stack + kRedZone - stack < kMostDepth + kRedZone;
    };
    if (nr == SYS_rt_sigreturn) {
        if (result == -EINTR) std::erase_if(calls_, [&](auto& call) { return is_here(call) && call.is_interrupted; });
    } else if (begins_again(-result)) {
        for (auto& call : calls_) call.is_interrupted |= is_here(call);
    } else if (nr != SYS_rt_sigprocmask) {  // That one is still part of the announcement.
        std::erase_if(calls_, is_here);
    }
}

void AnnouncedCalls::forget(HomeTid tid) {
    std::erase_if(calls_, [tid](const Call& call) { return call.tid == tid; });
}

bool AnnouncedCalls::has(HomeTid tid) const { return std::ranges::count(calls_, tid, &Call::tid) > 0; }

}  // namespace omx

// Holds trapped calls in ptrace stops, on kernels that can lose the answer to a seccomp notification
// (docs/admin/kernels.md). Only SIGKILL ends such a stop, so a call is answered exactly once. It owns the calls that
// are held.
#pragma once
#include <linux/seccomp.h>

#include <optional>
#include <unordered_map>

#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

class CallStops {
public:
    // The data of SECCOMP_RET_TRACE that marks such a call.
    static constexpr uint32_t kMark = 1;
    // The one call that is still a notification, because only those can install a descriptor. Linux has no such number.
    static constexpr uint32_t kInstallCall = 0x3fff'6f6d;

    explicit CallStops(int listener) : listener_(listener) {}

    // Must see each stop of each thread first. Returns the call if the thread has stopped in one. `request` is the
    // ptrace request that resumes it.
    std::optional<seccomp_notif> on_stop(HomeTid, int status, int request);
    // A stop consumes a pending PTRACE_INTERRUPT, which a notification does not. So it is made again after the call.
    void note_interrupt(HomeTid tid) { threads_[tid].is_interrupted = true; }
    void forget(HomeTid tid) { threads_.erase(tid); }

    // These mean the same as in Listener.
    bool answer(uint64_t id, int64_t result);
    bool proceed(uint64_t id);
    [[nodiscard]] bool is_held(uint64_t id) const;
    Status install(uint64_t id, int ours, int number);

private:
    struct ThreadState {
        uint64_t id = 0;  // 0 unless it is held.
        int nr = 0, request = 0;
        uint64_t site = 0,
                 skipped_to = 0;  // Behind the call's instruction. The second is 0 unless the call was skipped.
        bool is_interrupted = false;
    };
    [[nodiscard]] Status serve_install(HomeTid, int ours, int number) const;

    int listener_;
    uint64_t last_id_ = 0;
    std::unordered_map<HomeTid, ThreadState> threads_;
};

// Installs a copy of `ours` as `number` in the thread that waits for the answer to notification `id`.
Status add_descriptor(int listener, uint64_t id, int ours, int number);

}  // namespace omx

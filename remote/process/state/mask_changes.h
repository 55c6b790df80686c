// Decides which changes of a thread's signal mask need no reply from home
// (docs/internals/forwarding.md#actions-and-masks).
#pragma once
#include <optional>

#include "remote/process/state/snapshot.h"

namespace omx {

class MaskChanges {
public:
    // Home has found no signal pending. It reports that only for a thread whose changes may be asynchronous.
    void on_report(SnapshotTime when) { is_allowed_ = true, quiet_ = when, not_pending_ = ~uint64_t{0}; }
    void on_reply() { is_unconfirmed_ = has_unblocked_ = false; }

    [[nodiscard]] bool is_allowed() const { return is_allowed_; }
    // Home may still have the former mask. The thread must have no effect meanwhile that could outlast a fatal signal.
    [[nodiscard]] bool is_unconfirmed() const { return is_unconfirmed_; }
    // Home may hold signals that the thread no longer blocks, so it must not learn anything that came after them.
    [[nodiscard]] bool has_unblocked() const { return has_unblocked_; }
    [[nodiscard]] const std::optional<SnapshotTime>& quiet() const { return quiet_; }

    // False if home has to make the change. `is_quiet` says whether quiet() still holds, and `now` is what the thread
    // knows.
    bool change(uint64_t from, uint64_t to, bool is_quiet, Moment now) {
        if (!is_quiet) not_pending_ = 0;
        uint64_t blocked = to & ~from, unblocked = from & ~to;
        if (unblocked & ~not_pending_) return false;
        // What home has not blocked it has sent, ahead of anything that the thread knows.
        if (!is_quiet && !has_unblocked_) quiet_ = SnapshotTime{now};
        if (is_quiet || !has_unblocked_) not_pending_ |= blocked;
        is_unconfirmed_ = true;
        has_unblocked_ |= unblocked != 0;
        return true;
    }

private:
    bool is_allowed_ = false, is_unconfirmed_ = false, has_unblocked_ = false;
    std::optional<SnapshotTime> quiet_;
    uint64_t not_pending_ = 0;  // As of `quiet_`.
};

}  // namespace omx

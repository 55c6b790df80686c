// Spares a watched process at home the stops at calls that ask for no usage (docs/internals/tripwires.md). It belongs
// to one program for one stay at home, and owns the switches in that program's memory.
#pragma once
#include <set>

#include "supervisor/process/records/deputies.h"
#include "supervisor/process/tripwires/announced_calls.h"

namespace omx {

class LibcPatch;
struct MapsEntry;

class Tripwires {
public:
    [[nodiscard]] bool is_armed() const { return page_ != 0; }
    // Those of a static program see neither reads nor waits.
    [[nodiscard]] bool sees_only_own_time() const { return is_static_; }
    [[nodiscard]] bool has_check_at(uint64_t address) const;
    // Whether this thread may run without stopping at its calls.
    [[nodiscard]] bool spares(HomeTid tid) const { return is_armed() && !announced_.has(tid); }

    void on_call_stop(HomeTid, const user_regs_struct&);
    void on_announcement(HomeTid tid, uint64_t stack) { announced_.add(tid, stack); }
    // Behind a successful call. Returns false if the thread has left its stop.
    bool arm_if_due(DeputyThread&, const user_regs_struct&, const ProcessTable&, DeputyInjector&,
                    const std::function<bool()>& needs_only_own_time);
    // At the first stop of a child. Gives null if it has to begin without.
    [[nodiscard]] std::shared_ptr<Tripwires> for_child(const DeputyProcess& child) const;
    void switch_off(HomeTid through);

private:
    // Arming costs about as much as the stops at some dozens of calls, which most short programs would not regain.
    static constexpr uint64_t kCallsBeforeArming = 200;

    [[nodiscard]] std::vector<DeputyThread*> computing_beside(const DeputyThread&) const;
    [[nodiscard]] bool has_foreign_sites(HomeTid, const LibcPatch&) const;
    void switch_on(const DeputyProcess&, HomeTid through, uint64_t page);

    uint64_t page_ = 0;
    bool is_static_ = false;
    AnnouncedCalls announced_;
    std::map<HomeTid, user_regs_struct> in_call_;  // At the entry.
    std::set<uint64_t> sites_;                     // Of the calls before arming.
    uint64_t calls_ = 0, next_try_ = kCallsBeforeArming;
};

// The caller sees to it that all threads stop before their next calls, if those are still to be watched.
void disarm_tripwires(DeputyProcess&, HomeTid through);

// Whether this call may install something that would judge the calls of the checks.
bool may_install_filter(const user_regs_struct&);

bool is_announcement(const siginfo_t&);
// At the stop for a signal. If the thread announces a call, gives the signal to resume it with.
std::optional<int> answer_announcement(DeputyThread&, const siginfo_t&);

}  // namespace omx

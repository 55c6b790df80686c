// Decides for each call of a protected guest what keeps it protected: an entry in the undo log, held output, a reply
// that is kept with the checkpoint, a new checkpoint first, or leave to make the call twice. If nothing does, it marks
// the guest exposed before the call runs. It calls higher layers only through its hooks.
#pragma once
#include "supervisor/checkpoints/guard/protections.h"
#include "supervisor/checkpoints/guard/repeat_rules.h"

namespace omx {

class CallGuard : DeputyNames {
public:
    struct Hooks {
        // True if the call is to be made again later. `is_carriable` is as from can_be_carried.
        std::function<bool(Process&, uint32_t nr, bool is_carriable)> checkpoint_first;
        std::function<void()> on_schedule_change;
        // A copy of the descriptor, if the supervisor may write to it after the call has returned.
        std::function<UniqueFd(HomePid, int number)> borrow_for_late_writes;
    };
    struct Verdict {
        enum class Kind : uint8_t { run, not_yet, done };
        Kind kind = Kind::run;
        int64_t result = 0;
    };
    CallGuard(const JobSetup& setup, ProcessTable& table, Protections& protections, Hooks hooks)
        : table_(table), protections_(protections), hooks_(std::move(hooks)), repeats_(setup) {}

    // The thread may be gone afterwards.
    Verdict admit(Thread&, const CallHead&, View body);
    void on_done(Thread&, const HomeCall&, const ReplyHead&);
    // For every reply, however its call was made. `reports_late_error`: it tells of an earlier write that has failed.
    void on_reply(Thread&, const ActiveCall&, const ReplyHead&, bool reports_late_error);
    // True if the call is kept, and will come again.
    bool defers_one_way_call(Thread&, const CallHead&, View body);
    void on_handed_back(HomePid, const siginfo_t&);
    // Nothing if its calls are not guarded.
    [[nodiscard]] std::optional<RecoverMode> mode_of(HomePid) const;
    [[nodiscard]] bool has_deferred_calls() const;
    // Runs `make`, which does what the node has done with a delegated descriptor, and gives the result of that call.
    void around_delegated(HomePid, const CallHead&, const std::function<int64_t()>& make);
    // Whether the node may answer writes to this descriptor by itself. With -1 it is about pipes between guests.
    bool allows_delegated_writes(HomePid, int number);

private:
    bool admit_action(const Process&, Protection&, int signal) const;
    bool complete(Process&, Protection&, const CallHead&, int64_t result, std::span<const int> pair = {});
    void hasten_checkpoint(Protection&) const;
    bool admit_to_log(Process&, Protection&, const CallHead&, CallClass, View body);
    bool is_harmless(Process&, Protection&, const CallHead&, CallClass, View body);
    bool may_overtake_output(Process&, Protection&, const CallHead&, CallClass);
    bool may_be_crossed(Process&, Protection&, const CallHead& write);
    std::optional<int64_t> hold(Process&, Protection&, const CallHead&, View body);
    bool may_carry(Process&, Protection&, const CallHead&);
    bool carries(Process&, Protection&, const CallHead&, View body, bool is_in_previous);
    bool may_repeat(Process&, Protection&, const CallHead&, View body);
    void expose_by(Process&, uint32_t nr, bool is_by_files = false);
    void expose_by(Process&, const CallHead&);
    void expose_owner_of_memory(const Thread& caller, const ActiveCall&);

    ProcessTable& table_;
    Protections& protections_;
    Hooks hooks_;
    RepeatRules repeats_;
};

}  // namespace omx

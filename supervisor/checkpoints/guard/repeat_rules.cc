#include "supervisor/checkpoints/guard/repeat_rules.h"

#include "loader/os/local_files.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"

namespace omx {
namespace {

bool makes_or_removes_name(const CallHead& call) {
    const auto kind = file_call_of(call.nr, call.args);
    return (kind >= FileCall::makes_name && kind <= FileCall::removes_name) ||
           (open_flags_of(call.nr, call.args).value_or(0) & O_EXCL);
}

}  // namespace

bool RepeatRules::is_file_effect(Protection& guest, const UndoLog::Context& context, const CallHead& call) {
    auto& undo = present(guest.epoch).undo;
    if (!may_be_made_twice(call.nr, call.args)) return false;
    if (file_call_of(call.nr, call.args) < FileCall::writes) return !undo.may_read_back(context, -1);
    auto number = changed_descriptor(call);
    return undo.file_behind(context, number) && !undo.may_read_back(context, number);
}

bool RepeatRules::admit_progress(Protection& guest, const UndoLog::Context& context, const CallHead& call) const {
    if (context.must_be_certain || file_call_of(call.nr, call.args) != FileCall::writes) return false;
    auto& undo = present(guest.epoch).undo;
    const ProgressOutputs outputs(setup_.messages.get(), setup_.command);
    const int number = changed_descriptor(call);
    auto copy = undo.file_behind(context, number) ? UniqueFd() : get_descriptor(context.pidfd, context.pid, number);
    if (!copy || !outputs.is_terminal(copy.get())) return false;
    undo.repeats().add_progress();
    if (!outputs.is_terminal_of_stderr(copy.get())) undo.repeats().add_terminal(std::move(copy));
    return true;
}

// Even an effect that may be repeated is better made once, as long as that costs little. A checkpoint before an open
// would only stand in the middle of a new file. A second run could not make or remove a name again, or rename a file
// from before the checkpoint.
bool RepeatRules::prefers_checkpoint(Protection& guest, const UndoLog::Context& context, const CallHead& call,
                                     UndoLog::Paths paths) {
    auto& undo = present(guest.epoch).undo;
    auto kind = file_call_of(call.nr, call.args);
    if (context.repeats_files && makes_or_removes_name(call)) return true;
    if (context.repeats_files && kind == FileCall::renames)
        return paths.empty() || !undo.is_made_again(context, call, paths.front());
    return kind != FileCall::opens && guest.schedule.is_cheap() && undo.repeats().is_empty();
}

bool RepeatRules::admit(Protection& guest, const UndoLog::Context& context, const CallHead& call,
                        UndoLog::Paths paths) const {
    auto& epoch = present(guest.epoch);
    const bool is_progress = admit_progress(guest, context, call);
    if (!is_progress) {
        if (!context.repeats_files || epoch.has_far_reaching_call()) return false;
        // On a file server only the result tells whether the call changes anything. A checkpoint that is on its way can
        // carry the call, so it is not staked on that.
        if (makes_or_removes_name(call)) return !epoch.previous() && epoch.undo.expect_failure(call);
        if (!is_file_effect(guest, context, call) || !epoch.undo.admit_repeated(context, call, paths)) return false;
        guest.schedule.on_file_effect(monotonic_seconds());
    }
    guest.schedule.on_repeat(monotonic_seconds(), false);
    return true;
}

}  // namespace omx

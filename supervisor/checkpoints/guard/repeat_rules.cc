#include "supervisor/checkpoints/guard/repeat_rules.h"

#include <filesystem>

#include "loader/os/local_files.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "protocol/syscalls/heap_arena.h"
#include "supervisor/base/options/job_setup.h"

namespace omx {
namespace {

bool may_use_lock(FileCall kind) { return kind == FileCall::claims_name || kind == FileCall::removes_name; }

std::optional<bool> will_fail(const CallHead& call, const std::string& path) {
    bool is_claim = file_call_of(call.nr, call.args) == FileCall::claims_name;
    return name_exists(call.tid, path).transform([&](bool exists) { return exists == is_claim; });
}

}  // namespace

ProgressOutputs RepeatRules::outputs() const { return {setup_.messages.get(), setup_.command}; }

Repeat RepeatRules::of_write(Protection& guest, const UndoLog::Context& context, int number) const {
    auto& undo = present(guest.epoch).undo;
    auto id = guest.mode == RecoverMode::always ? std::nullopt : undo.id_behind(context, number);
    if (!id) return Repeat::never;
    bool is_file = undo.file_behind(context, number).has_value();
    bool repeats_file = is_file && guest.mode == RecoverMode::repeat;
    if ((number == STDERR_FILENO || repeats_file) && outputs().is_stderr(*id)) return Repeat::progress;
    if (is_file) return repeats_file && !undo.may_read_back(context, number) ? Repeat::file : Repeat::never;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    return copy && outputs().is_terminal(copy.get()) ? Repeat::progress : Repeat::never;
}

bool RepeatRules::is_file_effect(Protection& guest, const UndoLog::Context& context, const CallHead& call) {
    auto kind = file_call_of(call.nr, call.args);
    auto& undo = present(guest.epoch).undo;
    if (kind < FileCall::writes)
        return kind != FileCall::none && !may_use_lock(kind) && !undo.may_read_back(context, -1);
    auto number = changed_descriptor(call);
    return undo.file_behind(context, number) && !undo.may_read_back(context, number);
}

bool RepeatRules::admit_progress(Protection& guest, const UndoLog::Context& context, const CallHead& call) const {
    auto& undo = present(guest.epoch).undo;
    if (!undo.admit_repeated(context, call, Repeat::progress)) return false;
    auto copy = get_descriptor(context.pidfd, context.pid, changed_descriptor(call));
    if (copy && outputs().is_terminal(copy.get()) && !outputs().is_terminal_of_stderr(copy.get()))
        undo.repeats().add_terminal(std::move(copy));
    return true;
}

std::vector<std::string> RepeatRules::paths_of(HomePid pid, const CallHead& head, View body) {
    if (file_call_of(head.nr, head.args) >= FileCall::writes) {
        std::error_code is_closed;
        return {
            std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", pid.value, changed_descriptor(head)), is_closed)
                .string()};
    }
    HeapArena arena;
    auto call = decode_call(body, arena);
    return call && !arena.has_partial_buffer() ? paths_changed_by(*call) : std::vector<std::string>();
}

// Even an effect that may be repeated is better made once, as long as that costs little. A checkpoint before an open
// would only stand in the middle of a new file. A second run could not claim or remove a name again, or rename a file
// from before the checkpoint.
bool RepeatRules::prefers_checkpoint(Protection& guest, HomePid pid, const CallHead& call, View body) {
    auto& undo = present(guest.epoch).undo;
    auto kind = file_call_of(call.nr, call.args);
    if ((kind == FileCall::renames || may_use_lock(kind)) && guest.mode == RecoverMode::repeat) {
        auto paths = paths_of(pid, call, body);
        if (paths.empty()) return true;
        if (kind == FileCall::renames) return !undo.names().is_rewritten(paths.front());
        return !will_fail(call, paths.front()).value_or(false);
    }
    return kind != FileCall::opens && kind != FileCall::closes && guest.schedule.is_cheap() &&
           undo.repeats().is_empty();
}

bool RepeatRules::admit(Protection& guest, const UndoLog::Context& context, const CallHead& call, View body) {
    auto& epoch = present(guest.epoch);
    auto& repeats = epoch.undo.repeats();
    auto kind = file_call_of(call.nr, call.args);
    if (kind == FileCall::writes && of_write(guest, context, changed_descriptor(call)) == Repeat::progress) {
        if (!admit_progress(guest, context, call)) return false;
        return guest.schedule.on_repeat(monotonic_seconds(), false), true;
    }
    if (guest.mode != RecoverMode::repeat || epoch.has_far_reaching_call()) return false;
    if (!may_use_lock(kind) && !is_file_effect(guest, context, call)) return false;
    auto paths = paths_of(context.pid, call, body);
    if (paths.empty() || !std::ranges::all_of(paths, may_be_changed_twice)) return false;
    if (may_use_lock(kind)) {
        // A checkpoint that is on its way can carry the call, so it is not staked on a guess.
        if (!will_fail(call, paths.front()).value_or(!epoch.previous())) return false;
        return epoch.undo.expect_failure(call), true;
    }
    if ((kind == FileCall::renames && !epoch.undo.names().note_rename(paths.front(), paths.back())) ||
        !epoch.undo.admit_repeated(context, call, Repeat::file, paths.front()))
        return false;
    for (auto& path : paths) repeats.add_file(std::move(path));
    // Home holds a closed file until the next checkpoint.
    guest.schedule.on_repeat(monotonic_seconds(), kind == FileCall::closes);
    guest.schedule.on_file_effect(monotonic_seconds());
    return true;
}

}  // namespace omx

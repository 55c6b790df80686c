// The changes to files that stay at a rollback under recover = "repeat", because they cannot be taken back.
#include <fcntl.h>
#include <sys/syscall.h>

#include <filesystem>

#include "supervisor/checkpoints/undo/undo_log.h"

namespace omx {

std::string UndoLog::plain_path(const Context& context, const CallHead& call, const CallPath& path) {
    const auto plain = std::filesystem::path(path.absolute(call.tid, context.has_own_root)).lexically_normal();
    return plain.has_filename() ? plain : plain.parent_path();
}

bool UndoLog::may_stay(const Context& context, const CallHead& call, const CallPath& path) {
    return context.repeats_files && may_be_made_twice(call.nr, call.args) &&
           may_be_changed_twice(plain_path(context, call, path));
}

// A database in a transaction holds a record lock, and a library's scratch file has no name.
bool UndoLog::may_read_back(const Context& context, int number) {
    if (auto found = obstacles(context); found.may_hold_lock || found.has_ofd_lock) return true;
    const auto* descriptor = number < 0 ? nullptr : look_up(context, number);
    return descriptor && descriptor->is_deleted && !descriptor->is_new;
}

bool UndoLog::is_made_again(const Context& context, const CallHead& call, const CallPath& path) const {
    MountView mounts(call.tid);
    const auto place = NamePlace::of(path.through_proc(call.tid, context.has_own_root), mounts);
    return repeated_names_.is_rewritten(plain_path(context, call, path)) || (place && own_names_.find(*place));
}

bool UndoLog::is_rewriting() const {
    return std::ranges::any_of(known_, [](const auto& each) { return each.second.is_rewritten; });
}

// Their records would keep files on the disk that the guest goes on to replace.
void UndoLog::release_kept_files() {
    for (const auto id : changes_.kept_own_files()) {
        for (auto& path : own_names_.forget_file(id)) repeated_names_.note_rewritten(std::move(path));
        forget_written(id);
    }
}

// An effect that stays may build on the guest's own files, as emptying an input does on its result.
bool UndoLog::keep_own_files() {
    if (!changes_.keep_own_files()) return false;
    release_kept_files();
    return own_names_.is_empty();
}

bool UndoLog::keep_opened(int number, const std::string& path, bool is_rewritten) {
    auto& descriptor = known_.at(number);
    if (descriptor.kind != Descriptor::Kind::file || !keep_own_files() || !changes_.keep(descriptor.id)) return false;
    descriptor.is_rewritten = is_rewritten;
    if (is_rewritten) repeated_names_.note_rewritten(path);
    if (is_rewritten) inputs_.ignore(descriptor.id);
    repeats().add_file(path);
    return true;
}

bool UndoLog::admit_repeated_open(const Context& context, const CallHead& call, const CallPath& path) {
    struct stat facts{};
    MountView mounts(call.tid);
    const auto seen = path.through_proc(call.tid, context.has_own_root);
    const bool is_known = stat_without_event(seen, facts, mounts) || stat_from_cache(seen, facts);
    const bool empties = open_flags_of(call.nr, call.args).value_or(0) & O_TRUNC;
    const auto name = plain_path(context, call, path);
    return expect(call, CallClass::opens, [this, name, is_known, empties](const Context& now, int64_t result) {
        const auto number = static_cast<int>(result);
        const auto* descriptor = add_opened(now, number);
        if (descriptor && !is_known && !inputs_.note_created(descriptor->id)) inputs_.ignore(descriptor->id);
        return descriptor && keep_opened(number, name, empties);
    });
}

bool UndoLog::admit_repeated_rename(const Context& context, const CallHead& call, Paths paths) {
    const auto source = plain_path(context, call, paths.front()), target = plain_path(context, call, paths.back());
    if (!repeated_names_.note_rename(source, target)) return false;
    for (const auto& path : paths)
        inputs_.forget_name(context.pid, context.has_own_root, path.absolute(call.tid, context.has_own_root));
    return true;
}

// An offset that serves only for writing is put back unless another process has moved it too, whose bytes would then be
// overwritten. One from which the guest can read must be exact.
bool UndoLog::admit_repeated_move(const Context& context, const CallHead& call, Descriptor& descriptor) {
    bool can_only_write = (descriptor.flags & O_ACCMODE) == O_WRONLY, is_seek = call.nr == SYS_lseek;
    Pending pending{.call = call,
                    .kind = is_seek ? CallClass::seeks : CallClass::writes,
                    .position = descriptor.flags & O_APPEND ? -1 : 0,
                    .is_repeated = can_only_write};
    bool needs_offset = call.nr != SYS_pwrite64 && call.nr != SYS_pwritev && !(can_only_write && pending.position < 0);
    if (needs_offset && !admit_move(context, pending, descriptor)) return false;
    if (!changes_.keep(descriptor.id)) return false;
    if (is_seek && pending.offset && pending.offset->actual() != pending.offset->expected) return false;
    pending_[call.tid] = pending;
    return true;
}

bool UndoLog::admit_repeated(const Context& context, const CallHead& call, Paths paths) {
    pending_.erase(call.tid);
    const auto kind = file_call_of(call.nr, call.args);
    const auto stays = [&](const CallPath& path) { return may_stay(context, call, path); };
    if (kind < FileCall::writes) {
        if (paths.empty() || !std::ranges::all_of(paths, stays)) return false;
        if (kind == FileCall::renames && !is_made_again(context, call, paths.front())) return false;
        if (!keep_own_files()) return false;
        for (const auto& path : paths) {
            MountView mounts(call.tid);
            if (const auto place = NamePlace::of(path.through_proc(call.tid, context.has_own_root), mounts))
                inputs_.before_change_in(place->directory->get());
            repeats().add_file(plain_path(context, call, path));
        }
        if (kind == FileCall::opens) return admit_repeated_open(context, call, paths.front());
        return kind != FileCall::renames || admit_repeated_rename(context, call, paths);
    }
    const auto number = changed_descriptor(call);
    auto* descriptor = look_up(context, number);
    std::error_code error;
    const std::string path =
        std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", context.pid.value, number), error);
    if (!descriptor || descriptor->kind != Descriptor::Kind::file || !may_be_changed_twice(path)) return false;
    // That consumes an input, as a removal does.
    if (call.nr == SYS_ftruncate && call.args[1] == 0 && !descriptor->is_rewritten) return false;
    if (kind == FileCall::copies) {
        const auto* source = look_up(context, copied_descriptor(call));
        if (!source || !source->is_new || !descriptor->is_new) return false;
    }
    if (!keep_own_files()) return false;
    const bool is_transfer = kind == FileCall::writes || kind == FileCall::seeks;
    if (is_transfer ? !admit_repeated_move(context, call, *descriptor) : !changes_.keep(descriptor->id)) return false;
    if (kind != FileCall::seeks && (kind != FileCall::writes || call.args[2] != 0)) inputs_.ignore(descriptor->id);
    repeats().add_file(path);
    return true;
}

}  // namespace omx

// The rule for a guest's own files: it may do anything to a file or private directory that it has created since its
// checkpoint, and to the content of a file that it has emptied without having looked at it. Each change is judged by a
// look before the call, and confirmed by one afterwards.
#include <fcntl.h>
#include <sys/syscall.h>

#include <filesystem>

#include "loader/dump/original_files.h"
#include "protocol/base/file_systems.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/checkpoints/undo/undo_log.h"

namespace omx {
namespace {

FileId id_of_facts(const struct stat& facts) { return {facts.st_dev, facts.st_ino}; }

// The supervisor would find its own descriptors there.
bool names_descriptor(std::string_view path) { return path.starts_with("/dev/std") || path.contains("/fd/"); }

// Such a file looks regular, but what one reader takes from it no other gets.
bool is_consumed_by_reads(int file, bool is_in_proc) {
    return lseek(file, 0, SEEK_CUR) < 0 || (is_in_proc && link_of_descriptor(file).ends_with("/kmsg"));
}

// Nothing, with errno, if it is missing or served.
std::optional<struct stat> look_at(const UndoLog::Context& context, const CallHead& call, const CallPath& path) {
    struct stat facts{};
    MountView mounts(call.tid);
    const bool is_found =
        stat_without_event(path.through_proc(call.tid, context.has_own_root), facts, mounts, path.last);
    return is_found ? std::optional(facts) : std::nullopt;
}

std::optional<NamePlace> place_of_path(const UndoLog::Context& context, const CallHead& call, const CallPath& path) {
    MountView mounts(call.tid);
    return NamePlace::of(path.through_proc(call.tid, context.has_own_root), mounts);
}

// Reads of such a file are not recorded.
bool may_be_system_file(const UndoLog::Context& context, const CallHead& call, const CallPath& path) {
    MountView mounts(call.tid);
    const auto file = find_local_file(path.through_proc(call.tid, context.has_own_root), mounts);
    return !file || is_system_path(link_of_descriptor(file.get())) ||
           is_system_path(path.absolute(call.tid, context.has_own_root));
}

bool is_missing_error(int error) { return error == ENOENT || error == ENOTDIR; }

}  // namespace

// Opening a FIFO or a device is an effect. Unless the log must be certain, the result shows that in time.
bool UndoLog::admit_open(const Context& context, const CallHead& call, Paths paths) {
    const auto flags = open_flags_of(call.nr, call.args).value_or(0);
    const bool may_change = flags & (O_CREAT | O_TRUNC);
    const auto plain = [this](const Context& now, int64_t number) {
        return complete_open(now, static_cast<int>(number));
    };
    if (!may_change && !context.must_be_certain) return expect(call, CallClass::opens, plain);
    if (paths.empty()) return false;
    const auto& path = paths.front();
    if (path.text == "/dev/null" || path.text == "/dev/urandom") return expect(call, CallClass::opens, plain);
    if (names_descriptor(path.text)) return false;
    // In a container an absolute link leads us to another file, which only the result shows.
    if (context.must_be_certain && ((flags & (O_TRUNC | O_EXCL)) || (may_change && context.has_own_root))) return false;
    const auto facts = look_at(context, call, path);
    if (!facts && !may_change) return expect(call, CallClass::opens, plain);
    if (!facts && (context.must_be_certain || !is_missing_error(errno))) return false;
    if (!facts) return flags & O_CREAT ? admit_creation(context, call, path) : expect_failure(call);
    if ((flags & O_CREAT) && (flags & O_EXCL)) return expect_failure(call);
    if (!S_ISREG(facts->st_mode) && !S_ISDIR(facts->st_mode)) return false;
    if (!may_change) return expect(call, CallClass::opens, plain);
    if (flags & O_TRUNC) return S_ISREG(facts->st_mode) && admit_emptying(context, call, path, *facts);
    // Our descriptor keeps a new file from getting the same inode number. A written file is held already, and before
    // Linux 6.10 even O_PATH would raise an event there.
    const auto id = id_of_facts(*facts);
    auto held = std::make_shared<UniqueFd>();
    if (MountView mounts(call.tid); !changes_.find(id)) {
        *held = find_local_file(path.through_proc(call.tid, context.has_own_root), mounts);
        if (cached_id_of(held->get()) != id) return false;
    }
    return expect(call, CallClass::opens, [this, id, held](const Context& now, int64_t result) {
        const auto number = static_cast<int>(result);
        return complete_open(now, number) && known_.at(number).id == id;
    });
}

bool UndoLog::complete_open(const Context& context, int number) {
    using enum Descriptor::Kind;
    auto* descriptor = add_opened(context, number);
    if (!descriptor) return false;
    if ((descriptor->flags & O_PATH) || descriptor->kind == harmless_device) return true;
    if (const auto* written = changes_.find(descriptor->id))
        return written->is_kept || explain_own_open(context, number) ||
               (context.repeats_files && changes_.keep(descriptor->id));
    const auto copy = get_descriptor(context.pidfd, context.pid, number);
    if (!copy) return errno == kServed && descriptor->kind == file && note_input(context, number, *descriptor);
    return descriptor->kind != other && !is_consumed_by_reads(copy.get(), descriptor->kind == proc_file) &&
           note_input(context, number, *descriptor);
}

// Equal events merge, so another process's open could hide behind the guest's. It would refuse the lease, or show by
// its close. A rollback truncates a file through its only open file, whereas a created file may be open many times.
bool UndoLog::explain_own_open(const Context& context, int number) {
    const auto& descriptor = known_.at(number);
    auto* written = changes_.find(descriptor.id);
    const bool is_created = written && written->content == WrittenFile::Content::created && written->is_own();
    if (!written || (!is_created && (descriptor.flags & O_ACCMODE) == O_RDONLY)) return false;
    const auto copy = get_descriptor(context.pidfd, context.pid, number);
    const auto lease = copy ? FileLease::take(copy.get(), F_WRLCK) : nullptr;
    if (!lease) {
        const auto holders = copy && is_created ? context.scan.holders_of(copy.get()) : std::nullopt;
        const auto is_guests = [&](const FileHolder& holder) { return holder.pid == context.pid; };
        if (!holders || !std::ranges::all_of(*holders, is_guests)) return false;
    }
    written->watch->explain_open();
    return true;
}

// Null if the file is not empty, or another process has it open.
WrittenFile* UndoLog::adopt(const Context& context, int number, WrittenFile::Content content, bool may_repeat) {
    using enum PrivateFiles::Origin;
    auto* descriptor = add_opened(context, number);
    const auto copy = get_descriptor(context.pidfd, context.pid, number);
    struct stat facts{};
    if (!descriptor || !copy || !cached_stat(copy.get(), facts) || !S_ISREG(facts.st_mode) || facts.st_size != 0)
        return nullptr;
    auto* written = changes_.find(descriptor->id);
    if (written && !explain_own_open(context, number)) return nullptr;
    if (!written)
        written = changes_.track_content(copy.get(), facts, context.private_files,
                                         content == WrittenFile::Content::created ? created : opened);
    if (!written) return nullptr;
    written->watch->explain_write();
    written->expected = 0;
    written->content = std::max(written->content, content);
    written->number = number;
    written->may_repeat &= may_repeat;
    descriptor->is_rewritten = written->may_repeat;
    return written;
}

bool UndoLog::admit_creation(const Context& context, const CallHead& call, const CallPath& path) {
    const auto place = place_of_path(context, call, path);
    if (!place) return is_missing_error(errno) && expect_failure(call);
    if (faccessat(place->directory->get(), ".", W_OK, AT_EACCESS) < 0) return expect_failure(call);
    // A dangling link would lead the call to another place.
    if (!place->is_free() || !own_names_.has_room_at(*place) || !changes_.has_room()) return false;
    inputs_.before_change_in(place->directory->get());
    const bool may_repeat = may_stay(context, call, path);
    const auto name = may_repeat ? plain_path(context, call, path) : "";
    return expect(call, CallClass::opens, [this, place = *place, may_repeat, name](const Context& now, int64_t result) {
        const auto number = static_cast<int>(result);
        const auto* written = adopt(now, number, WrittenFile::Content::created, may_repeat);
        if (!known_.contains(number)) return false;
        const auto id = known_.at(number).id;
        if (!inputs_.note_created(id)) return false;
        if (written) return own_names_.add(place, id);
        return may_repeat && keep_opened(number, name, true);
    });
}

// A second run empties the file again. Until then it finds it empty, so it must not have looked at earlier content.
// After a checkpoint in mid-run, that content may be the program's result so far, which a second run need not improve.
bool UndoLog::admit_emptying(const Context& context, const CallHead& call, const CallPath& path,
                             const struct stat& facts) {
    const auto id = id_of_facts(facts);
    const auto* known = changes_.find(id);
    const bool loses_content = known ? known->original > 0 : facts.st_size > 0;
    if (loses_content && !context.begins_again) return false;
    if (loses_content && (known || inputs_.is_needed(id) || may_be_system_file(context, call, path))) return false;
    if (known ? known->is_kept || known->is_written_by_others() : !changes_.has_room()) return false;
    const bool may_lease = facts.st_uid == geteuid() || geteuid() == 0;
    if (!may_lease || !inputs_.is_as_found(facts)) return false;
    const auto modified = known ? known->modified : loses_content ? std::nullopt : std::optional(facts.st_mtim);
    const bool may_repeat = may_stay(context, call, path);
    const auto name = may_repeat ? plain_path(context, call, path) : "";
    return expect(call, CallClass::opens, [this, id, modified, may_repeat, name](const Context& now, int64_t result) {
        const auto number = static_cast<int>(result);
        auto* written = adopt(now, number, WrittenFile::Content::emptied, may_repeat);
        if (!known_.contains(number) || known_.at(number).id != id) return false;
        inputs_.ignore(id);
        if (!written) return may_repeat && keep_opened(number, name, true);
        if (may_repeat) repeated_names_.note_rewritten(name);
        written->modified = modified;
        return true;
    });
}

std::optional<FileId> UndoLog::own_name_at(const NamePlace& place) {
    release_kept_files();
    return own_names_.find(place);
}

void UndoLog::forget_written(FileId id) {
    const auto* written = changes_.find(id);
    for (auto& [tid, pending] : pending_)
        if (pending.written == written) pending.written = nullptr;
    changes_.forget(id);
}

// Before a name of the guest's own goes away. A symbolic link and a directory's ".." may have led it to other files.
void UndoLog::bypass_link(const Context& context, const CallHead& call, const CallPath& path, const NamePlace& place) {
    std::error_code error;
    const auto entry = fmt::format("/proc/self/fd/{}/{}", place.directory->get(), place.name);
    const auto target = std::filesystem::read_symlink(entry, error);
    const std::filesystem::path name = path.absolute(call.tid, context.has_own_root);
    if (error)
        inputs_.bypass_link(context.pid, context.has_own_root, name / "..", name.parent_path());
    else
        inputs_.bypass_link(context.pid, context.has_own_root, name, name.parent_path() / target);
}

// The guest has removed this name of its own. A file that has none left is the guest's alone, unless it was met before.
bool UndoLog::drop_name(const NamePlace& place, FileId id) {
    own_names_.forget(place);
    if (own_names_.has(id)) return true;
    if (const auto* written = changes_.find(id)) {
        struct stat facts{};
        if (written->is_opened_by_others() || fstat(written->path.get(), &facts) < 0 || facts.st_nlink > 0)
            return false;
        for (auto& [number, descriptor] : known_)
            if (descriptor.id == id) descriptor.kind = Descriptor::Kind::own_file;
        forget_written(id);
    }
    inputs_.forget_created(id);
    return true;
}

bool UndoLog::admit_new_name(const Context& context, const CallHead& call, Paths paths) {
    const auto place = place_of_path(context, call, paths.back());
    if (!place) return (is_missing_error(errno) || errno == EINVAL) && expect_failure(call);
    if (place->look()) return expect_failure(call);
    // Another run may find a directory there and rely on it, which leaves no trace. Only a temporary one is private.
    const bool is_for_others = directory_mode_of(call.nr, call.args).value_or(0) & (S_IRWXG | S_IRWXO);
    if (is_for_others && !own_names_.has(place->directory_id)) return false;
    std::optional<FileId> linked;
    if (paths.size() > 1) {
        const auto source = place_of_path(context, call, paths.front());
        linked = source ? own_name_at(*source) : std::nullopt;
        auto* written = linked ? changes_.find(*linked) : nullptr;
        if (!written) return false;
        written->may_repeat = false;
    }
    if (!own_names_.has_room_at(*place)) return false;
    inputs_.before_change_in(place->directory->get());
    return expect(call, CallClass::changes_file, [this, place = *place, linked](const Context&, int64_t) {
        const auto facts = place.look();
        if (!facts || S_ISREG(facts->st_mode) != linked.has_value()) return false;
        const auto id = linked.value_or(id_of_facts(*facts));
        return (linked || inputs_.note_created(id)) && own_names_.add(place, id);
    });
}

bool UndoLog::admit_removal(const Context& context, const CallHead& call, const CallPath& path) {
    const auto place = place_of_path(context, call, path);
    if (place ? place->is_free() : is_missing_error(errno)) return expect_failure(call);
    const auto id = place ? own_name_at(*place) : std::nullopt;
    if (!place || !id) return false;
    bypass_link(context, call, path, *place);
    inputs_.before_change_in(place->directory->get());
    return expect(call, CallClass::changes_file, [this, place = *place, id = *id](const Context&, int64_t) {
        return place.is_free() && drop_name(place, id);
    });
}

bool UndoLog::admit_rename(const Context& context, const CallHead& call, Paths paths) {
    const auto source = place_of_path(context, call, paths.front());
    if (source ? source->is_free() : is_missing_error(errno)) return expect_failure(call);
    const auto target = place_of_path(context, call, paths.back());
    if (!source || !target) return false;
    const auto id = own_name_at(*source), replaced = own_name_at(*target);
    if (!id || id == replaced || !(replaced || target->is_free()) || !own_names_.has_room_at(*target)) return false;
    if (auto* written = changes_.find(*id)) written->may_repeat &= may_stay(context, call, paths.back());
    bypass_link(context, call, paths.front(), *source);
    if (replaced) bypass_link(context, call, paths.back(), *target);
    inputs_.before_change_in(source->directory->get());
    inputs_.before_change_in(target->directory->get());
    return expect(call, CallClass::changes_file,
                  [this, source = *source, target = *target, id = *id, replaced](const Context&, int64_t) {
                      if (replaced && !drop_name(target, *replaced)) return false;
                      own_names_.forget(source);
                      return own_names_.add(target, id);
                  });
}

bool UndoLog::admit_attributes(const CallHead& call, FileId id) {
    release_kept_files();
    if (!own_names_.has(id)) return false;
    if (auto* written = changes_.find(id)) written->may_repeat &= may_be_made_twice(call.nr, call.args);
    return expect(call, CallClass::changes_file, [this, id](const Context&, int64_t) {
        auto* written = changes_.find(id);
        return (!written || written->follow_change()) && own_names_.note_attributes(id);
    });
}

// A rollback releases a lock by closing the descriptor. Whoever waits for it has had to open the file.
bool UndoLog::admit_content_change(const Context& context, const CallHead& call, Descriptor& descriptor) {
    const auto kind = file_call_of(call.nr, call.args);
    if (kind == FileCall::copies) {
        const auto* source = look_up(context, copied_descriptor(call));
        if (!source || !source->is_new || source->kind == Descriptor::Kind::proc_file) return false;
    }
    if (descriptor.kind == Descriptor::Kind::own_file) return true;
    if (kind == FileCall::changes_attributes) return admit_attributes(call, descriptor.id);
    auto* written = changes_.find(descriptor.id);
    if (!descriptor.is_new) return false;
    // HDF5 locks each file that it has emptied, which a repeated open may have done.
    if (!written && kind == FileCall::locks && descriptor.is_rewritten) {
        written = adopt(context, changed_descriptor(call), WrittenFile::Content::emptied, context.repeats_files);
        if (written) written->modified.reset();
    }
    if (!written || !written->is_own()) return false;
    written->is_locked |= kind == FileCall::locks;
    pending_[call.tid] = {.call = call, .kind = CallClass::changes_file, .written = written};
    return true;
}

bool UndoLog::admit_file_change(const Context& context, const CallHead& call, Paths paths) {
    const auto kind = file_call_of(call.nr, call.args);
    if (kind >= FileCall::writes) {
        auto* descriptor = look_up(context, changed_descriptor(call));
        return descriptor && admit_content_change(context, call, *descriptor);
    }
    const auto is_descriptor = [](const CallPath& path) { return names_descriptor(path.text); };
    if (paths.empty() || std::ranges::any_of(paths, is_descriptor)) return false;
    switch (kind) {
        case FileCall::makes_name:
        case FileCall::links:
            return admit_new_name(context, call, paths);
        case FileCall::removes_name:
            return admit_removal(context, call, paths.front());
        case FileCall::renames:
            return admit_rename(context, call, paths);
        default: {
            // In a container an absolute link would lead us to another file than the call.
            CallPath itself = paths.front();
            itself.last = LastLink::keep;
            const auto facts = look_at(context, call, itself);
            if (!facts) return is_missing_error(errno) && expect_failure(call);
            if (S_ISLNK(facts->st_mode) && paths.front().last == LastLink::follow) return false;
            return admit_attributes(call, id_of_facts(*facts));
        }
    }
}

}  // namespace omx

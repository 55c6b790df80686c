#include "supervisor/checkpoints/undo/undo_log.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <filesystem>

#include "loader/dump/original_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/process/open_files/container_procfs.h"

namespace omx {
namespace {

bool can_write(int flags) { return (flags & O_ACCMODE) != O_RDONLY; }

// A main thread that has exited shows no descriptors, although the others have them.
bool is_not_open(const UndoLog::Context& context, int number) {
    return !get_descriptor(context.pidfd, context.pid, number) && errno == EBADF &&
           !TaskStatus(context.pid).has_ended();
}

// A delegation is granted after a trial write of nothing. Fortran opens each input for writing too.
bool changes_file(const CallHead& call) {
    using enum FileCall;
    const auto kind = file_call_of(call.nr, call.args);
    return kind == writes ? call.args[2] != 0 : kind == copies || kind == resizes || kind == changes_attributes;
}

// Such a file looks regular, but what one reader takes from it no other gets.
bool is_consumed_by_reads(int file, bool is_in_proc) {
    return lseek(file, 0, SEEK_CUR) < 0 || (is_in_proc && link_of_descriptor(file).ends_with("/kmsg"));
}

}  // namespace

UndoLog::Descriptor UndoLog::describe(int fd, bool is_served) {
    using enum Descriptor::Kind;
    constexpr unsigned kNull = 3, kZero = 5, kRandom = 8, kUrandom = 9;
    struct stat facts{};
    if (!cached_stat(fd, facts)) return {};
    Descriptor found{
        .flags = fcntl(fd, F_GETFL), .id = {facts.st_dev, facts.st_ino}, .is_deleted = facts.st_nlink == 0};
    auto device = S_ISCHR(facts.st_mode) && major(facts.st_rdev) == 1 ? minor(facts.st_rdev) : 0;
    if (device == kNull || device == kZero || device == kRandom || device == kUrandom) found.kind = harmless_device;
    if (S_ISREG(facts.st_mode) || S_ISDIR(facts.st_mode))
        found.kind = !is_served && is_in_proc(fd, facts) ? proc_file : file;
    return found;
}

UndoLog::Descriptor* UndoLog::look_up(const Context& context, int number) {
    if (auto found = known_.find(number); found != known_.end()) return &found->second;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    if (copy) return &(known_[number] = describe(copy.get()));
    if (errno != kServed) return nullptr;
    auto& served = known_[number] = describe(path_of_descriptor(HomeTid(context.pid.value), number).get(), true);
    served.flags = DescriptorInfo(context.pid, number).flags();
    return &served;
}

// A rollback closes new descriptors, and any close releases the process's POSIX locks on that file. Giving a descriptor
// back takes a few free numbers above the others.
UndoLog::Obstacles UndoLog::obstacles(const Context& context) {
    constexpr rlim_t kFreeNumbers = 4;
    if (obstacles_) return *obstacles_;
    rlimit limit{};
    Obstacles found{.lacks_numbers = prlimit(context.pid.value, RLIMIT_NOFILE, nullptr, &limit) < 0};
    std::error_code error;
    auto directory = fmt::format("/proc/{}/fdinfo", context.pid.value);
    for (const auto& entry : std::filesystem::directory_iterator(directory, error)) {
        found.lacks_numbers |= std::stoul(entry.path().filename()) + kFreeNumbers >= limit.rlim_cur;
        auto info = read_proc_file(entry.path());
        found.may_hold_lock |= info.contains(" POSIX ");
        found.has_ofd_lock |= info.contains(" OFDLCK ");
    }
    found.may_hold_lock |= error || TaskStatus(context.pid).has_ended();
    return obstacles_.emplace(found);
}

// False if there are too many.
bool UndoLog::note_input(const Context& context, int number, Descriptor& descriptor) {
    const bool can_read = (descriptor.flags & O_ACCMODE) != O_WRONLY && !(descriptor.flags & O_PATH);
    if (descriptor.is_input || descriptor.kind != Descriptor::Kind::file || !can_read) return true;
    descriptor.is_input = true;
    return inputs_.add(context.pid, fmt::format("/proc/{}/fd/{}", context.pid.value, number),
                       [&] { return get_descriptor(context.pidfd, context.pid, number); });
}

bool UndoLog::rely_on_sharers(const Context& context, int number, int copy) {
    auto sleepers = context.sharers.find_sleepers({context.pid, number, copy, !context.must_be_certain}, context.scan);
    // A sharer of a served file may sleep with the offset's lock, which a rollback cannot test there.
    if (sleepers && !sleepers->empty() && is_path_only(copy) && job_may_have_file_server()) return false;
    if (sleepers) changes_.rely_on(*sleepers, copy);
    return sleepers.has_value();
}

bool UndoLog::is_under_way(const std::function<bool(const Pending&)>& is_meant) const {
    return std::ranges::any_of(pending_, [&](const auto& each) { return is_meant(each.second); });
}

bool UndoLog::admit(const Context& context, const CallHead& call, CallClass kind, Repeat repeat) {
    using enum Descriptor::Kind;
    pending_.erase(call.tid);
    Pending pending{.call = call, .kind = kind};
    auto number = static_cast<int>(call.args[call.nr == SYS_mmap ? 4 : 0]);
    auto* descriptor = kind == CallClass::opens ? nullptr : look_up(context, number);
    if (!descriptor && kind != CallClass::opens) return is_not_open(context, number);
    const bool may_read = kind == CallClass::reads || kind == CallClass::reads_at || kind == CallClass::seeks;
    const bool is_recorded = !may_read || note_input(context, number, *descriptor);
    if (!is_recorded) return false;
    bool is_admitted = false;
    switch (kind) {
        case CallClass::opens:
            is_admitted = !obstacles(context).may_hold_lock;
            break;
        case CallClass::closes:
            is_admitted = admit_close(context, number);
            break;
        case CallClass::duplicates: {
            if (obstacles(context).may_hold_lock) return false;
            auto target = static_cast<int>(call.args[1]);
            is_admitted = (call.nr != SYS_dup2 && call.nr != SYS_dup3) || target == number ||
                          (look_up(context, target) ? admit_close(context, target) : is_not_open(context, target));
            break;
        }
        case CallClass::sets_flags:
            return descriptor->is_new;
        case CallClass::reads_at:
            return descriptor->kind != other &&
                   (call.nr != SYS_mmap || !(call.args[3] & MAP_SHARED) || !can_write(descriptor->flags));
        case CallClass::reads:
        case CallClass::seeks:
            if (descriptor->kind == harmless_device) return true;
            is_admitted = admit_move(context, pending, *descriptor);
            break;
        case CallClass::writes:
            if (descriptor->kind == harmless_device) return true;
            is_admitted = descriptor->kind == file && admit_write(context, pending, *descriptor, repeat);
            break;
        default:
            break;
    }
    if (is_admitted) pending_[call.tid] = pending;
    return is_admitted;
}

bool UndoLog::admit_close(const Context& context, int number, bool is_repeated) {
    const auto& descriptor = known_.at(number);
    if (auto found = obstacles(context); found.may_hold_lock || found.lacks_numbers) return false;
    if (originals_.contains(number)) return true;
    // A copy would keep a reader from seeing the end of a pipe, a written file from being executed, or a lock held.
    if (descriptor.kind == Descriptor::Kind::other || (can_write(descriptor.flags) && !is_repeated)) return false;
    // The text that a reader of /proc is in the middle of belongs to the descriptor's number.
    if (descriptor.kind == Descriptor::Kind::proc_file) return false;
    const DescriptorInfo info(context.pid, number);
    if (info.text().empty() || !info.locks().empty() || kept_files_ >= FileChanges::kMostFiles ||
        !can_spare_descriptor(WantedFor::copy))
        return false;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    struct stat facts{};
    if (!copy || (is_repeated && (!cached_stat(copy.get(), facts) || (facts.st_mode & S_IXUSR)))) return false;
    kept_files_++;
    originals_[number] = {std::move(copy), (info.flags() & O_CLOEXEC) != 0};
    return true;
}

bool UndoLog::admit_move(const Context& context, Pending& pending, Descriptor& descriptor) {
    if (descriptor.is_new) return true;
    if (descriptor.kind != Descriptor::Kind::file) return false;
    // At a rollback, a sharer could hold the offset's lock while it waits for a server that waits for us.
    if (pending.is_repeated && job_may_have_file_server()) return false;
    if (!descriptor.offset) {
        auto number = static_cast<int>(pending.call.args[0]);
        auto copy = get_descriptor(context.pidfd, context.pid, number);
        std::optional<FileHolder> served;
        // A served descriptor cannot be closed in this epoch, unless it was made in it.
        if (!copy && errno == kServed && !originals_.contains(number)) {
            served = {context.pid, number};
            copy = path_of_descriptor(HomeTid(context.pid.value), number);
        }
        if (!copy || (!pending.is_repeated && !rely_on_sharers(context, number, copy.get()))) return false;
        descriptor.offset = changes_.track_offset(std::move(copy), served);
    }
    auto* offset = pending.offset = descriptor.offset;
    if (!offset) return false;
    offset->id = descriptor.id;
    offset->can_only_write = (descriptor.flags & O_ACCMODE) == O_WRONLY;
    if (pending.is_repeated) return true;
    if (offset->restore != TrackedOffset::Restore::must) return false;
    if (pending.kind == CallClass::reads) return offset->is_read = true;
    // The offset is read again after a seek or an append, which would hide another process's move.
    return !is_under_way([&](const Pending& other) { return other.offset == offset; }) &&
           offset->actual() == offset->expected;
}

bool UndoLog::admit_write(const Context& context, Pending& pending, Descriptor& descriptor, Repeat repeat) {
    if (descriptor.is_rewritten) return false;
    const auto& call = pending.call;
    auto number = static_cast<int>(call.args[0]);
    auto copy = context.must_be_certain ? UniqueFd() : get_descriptor(context.pidfd, context.pid, number);
    struct stat facts{};
    if (!copy || !cached_stat(copy.get(), facts) || !S_ISREG(facts.st_mode)) return false;
    bool is_positional = call.nr == SYS_pwrite64 || call.nr == SYS_pwritev;
    if (!(fcntl(copy.get(), F_GETFL) & O_APPEND))
        pending.position = is_positional ? static_cast<int64_t>(call.args[3]) : offset_in(copy.get());
    auto* appended = changes_.find(descriptor.id);
    if (pending.position != -1 && pending.position < (appended ? appended->original : facts.st_size)) return false;
    if (appended && appended->is_kept) return false;
    if (!descriptor.is_new && !descriptor.is_checked_for_sharers && !rely_on_sharers(context, number, copy.get()))
        return false;
    descriptor.is_checked_for_sharers = true;
    if (!appended) appended = changes_.track_size(copy.get(), descriptor.id, facts.st_size, context.private_files);
    if (!appended) return false;
    bool is_alone = !is_under_way([&](const Pending& other) { return other.appended == appended; });
    if (is_alone && appended->is_written_by_others()) {
        context.sharers.note_shared(number);
        return false;
    }
    if (changes_file(call)) inputs_.ignore(descriptor.id);
    appended->number = number;
    pending.appended = appended;
    appended->repeat = appended->repeat.value_or(repeat) == repeat ? repeat : Repeat::never;
    return is_positional || admit_move(context, pending, descriptor);
}

// A database in a transaction holds a record lock, and a library's scratch file has no name.
bool UndoLog::may_read_back(const Context& context, int number) {
    if (auto found = obstacles(context); found.may_hold_lock || found.has_ofd_lock) return true;
    const auto* descriptor = number < 0 ? nullptr : look_up(context, number);
    return descriptor && descriptor->is_deleted && !descriptor->is_new;
}

bool UndoLog::admit_repeated(const Context& context, const CallHead& call, Repeat repeat, const std::string& path) {
    pending_.erase(call.tid), existing_.erase(call.tid);
    auto kind = file_call_of(call.nr, call.args);
    auto number = changed_descriptor(call);
    auto* descriptor = kind >= FileCall::writes ? look_up(context, number) : nullptr;
    if (descriptor && changes_file(call)) inputs_.ignore(descriptor->id);
    if (repeat == Repeat::progress && kind == FileCall::writes)
        return descriptor && changes_.keep(descriptor->id, repeat);
    // A lock that is held meanwhile may be what keeps others away from this file.
    for (const auto& [other_number, other] : known_)
        if (other.is_locked && (!descriptor || other.id != descriptor->id)) return false;
    if (kind == FileCall::opens) {
        pending_[call.tid] = {.call = call, .kind = CallClass::opens, .is_repeated = true, .path = path};
    }
    if (kind < FileCall::writes) return true;
    if (!descriptor || descriptor->kind != Descriptor::Kind::file) return false;
    switch (kind) {
        case FileCall::closes:
            if (!admit_close(context, number, true)) return false;
            return pending_[call.tid] = {.call = call, .kind = CallClass::closes}, true;
        case FileCall::locks:
            return admit_lock(context, number, *descriptor);
        case FileCall::copies: {
            const auto* source = look_up(context, copied_descriptor(call));
            return source && source->is_new && descriptor->is_new && changes_.keep(descriptor->id, repeat);
        }
        case FileCall::writes:
        case FileCall::seeks:
            return admit_repeated_move(context, call, *descriptor);
        case FileCall::resizes:
            // That consumes an input, as a removal does.
            if (call.nr == SYS_ftruncate && call.args[1] == 0 && !descriptor->is_rewritten) return false;
            return changes_.keep(descriptor->id, repeat);
        default:
            return true;
    }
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
    if (!changes_.keep(descriptor.id, Repeat::file)) return false;
    if (is_seek && pending.offset && pending.offset->actual() != pending.offset->expected) return false;
    return pending_[call.tid] = pending, true;
}

// HDF5 locks each file that it creates. Closing the descriptor takes that back, if nobody else has opened the file.
bool UndoLog::admit_lock(const Context& context, int number, Descriptor& descriptor) {
    auto copy = descriptor.is_rewritten ? get_descriptor(context.pidfd, context.pid, number) : UniqueFd();
    if (!copy || !FileLease::take(copy.get(), F_WRLCK)) return false;
    auto* file = changes_.find(descriptor.id);
    if (!file) file = changes_.track_size(copy.get(), descriptor.id, 0, context.private_files);
    if (!file || !changes_.keep(descriptor.id, Repeat::file)) return false;
    return file->is_locked = descriptor.is_locked = true;
}

bool UndoLog::complete_repeated_open(const Context& context, const Pending& open, int number) {
    const auto& call = open.call;
    originals_.try_emplace(number);
    known_.erase(number);
    auto* descriptor = look_up(context, number);
    if (!descriptor || descriptor->kind != Descriptor::Kind::file) return false;
    descriptor->is_new = true;
    descriptor->is_rewritten = call.nr == SYS_creat || (call.args[call.nr == SYS_openat ? 2 : 1] & O_TRUNC);
    if (descriptor->is_rewritten) {
        names_.note_rewritten(open.path);
        inputs_.ignore(descriptor->id);
    }
    explain_own_open(context, number);
    return changes_.keep(descriptor->id, Repeat::file);
}

// A rollback needs the only open file for its lease, and truncates through it.
bool UndoLog::explain_own_open(const Context& context, int number) {
    const auto& descriptor = known_.at(number);
    auto* appended = changes_.find(descriptor.id);
    if (!appended || !can_write(descriptor.flags)) return false;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    auto lease = copy ? FileLease::take(copy.get(), F_WRLCK) : nullptr;
    if (lease && !(appended->is_locked && appended->watch->uses().is_met)) appended->watch->explain_open();
    return lease != nullptr;
}

bool UndoLog::is_rewriting() const {
    return std::ranges::any_of(known_, [](const auto& each) { return each.second.is_rewritten; });
}

void UndoLog::cut() {
    originals_before_cut_ = std::exchange(originals_, {});
    known_.clear();
    existing_.clear();
    obstacles_.reset();
    kept_files_ = 0;
    names_ = {};
    changes_.cut();
    inputs_.cut();
}

void UndoLog::forget_before_cut() {
    originals_before_cut_.clear();
    changes_.forget_before_cut();
    inputs_.forget_before_cut();
}

void UndoLog::remove_cut() {
    for (auto& [number, original] : std::exchange(originals_before_cut_, {})) {
        kept_files_ += static_cast<bool>(original.file);
        originals_[number] = std::move(original);
    }
    changes_.remove_cut();
    inputs_.remove_cut();
}

// An appended file is held already. Before Linux 6.10 even O_PATH would raise an event there.
bool UndoLog::expect_existing(HomeTid tid, const std::string& path, const struct stat& seen) {
    auto& existing = existing_[tid] = {.id = {seen.st_dev, seen.st_ino}};
    if (changes_.find(existing.id)) return true;
    MountView mounts(tid);
    existing.path = find_local_file(path, mounts);
    return cached_id_of(existing.path.get()) == existing.id;
}

bool UndoLog::complete_open(const Context& context, const CallHead& call, int number) {
    auto existing = existing_.extract(call.tid);
    originals_.try_emplace(number);
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    if (!copy && errno == kServed) {
        known_.erase(number);
        auto* served = look_up(context, number);
        if (served) served->is_new = true;
        return served && served->kind == Descriptor::Kind::file &&
               !(call.args[call.nr == SYS_openat ? 2 : 1] & O_CREAT) && note_input(context, number, *served);
    }
    if (!copy) return false;
    auto& descriptor = known_[number] = describe(copy.get());
    descriptor.is_new = true;
    if ((descriptor.flags & O_PATH) || descriptor.kind == Descriptor::Kind::harmless_device) return true;
    bool may_create = call.args[call.nr == SYS_openat ? 2 : 1] & O_CREAT;
    if (may_create && (!existing || existing.mapped().id != descriptor.id)) return false;
    if (const auto* appended = changes_.find(descriptor.id))
        return explain_own_open(context, number) || appended->is_kept ||
               changes_.keep(descriptor.id, appended->repeat.value_or(Repeat::never));
    return descriptor.kind != Descriptor::Kind::other &&
           !is_consumed_by_reads(copy.get(), descriptor.kind == Descriptor::Kind::proc_file) &&
           note_input(context, number, descriptor);
}

bool UndoLog::complete(const Context& context, HomeTid tid, int64_t result) {
    auto node = pending_.extract(tid);
    if (!node) return true;
    const auto& [call, kind, offset, appended, position, is_repeated, path] = node.mapped();
    auto number = static_cast<int>(call.args[0]), made = static_cast<int>(result);
    if (kind == CallClass::closes) known_.erase(number);
    if (result < 0) return existing_.erase(tid), true;
    if (kind == CallClass::barrier) return false;
    if (kind == CallClass::opens)
        return is_repeated ? complete_repeated_open(context, node.mapped(), made) : complete_open(context, call, made);
    if (kind == CallClass::duplicates && made != number) {
        originals_.try_emplace(made);
        known_.erase(made);
        if (auto source = known_.find(number); source != known_.end()) known_[made] = source->second;
    }
    if (appended && result > 0) {
        appended->expected = std::max(appended->expected, (position == -1 ? appended->expected : position) + result);
        appended->watch->explain_write();
    }
    bool is_counted = kind == CallClass::reads || (kind == CallClass::writes && position != -1);
    if (offset) offset->expected = is_counted ? offset->expected + result : offset->actual();
    // A sharer's write could have merged with this call's event, and its seek with this call's offset.
    return !(appended || (offset && !is_counted)) || changes_.check_sharers().has_value();
}

bool UndoLog::admit_delegated_open(const Context& context, int number) {
    if (obstacles(context).may_hold_lock) return false;
    originals_.try_emplace(number);
    known_[number] = {.kind = Descriptor::Kind::file, .flags = O_RDONLY, .is_new = true, .is_input = true};
    return true;
}

void UndoLog::forget_descriptors() {
    std::erase_if(known_, [this](const auto& each) { return !originals_.contains(each.first); });
    obstacles_.reset();
}

std::optional<FileId> UndoLog::id_behind(const Context& context, int number) {
    const auto* descriptor = look_up(context, number);
    return descriptor ? std::optional(descriptor->id) : std::nullopt;
}

std::optional<FileId> UndoLog::file_behind(const Context& context, int number) {
    const auto* descriptor = look_up(context, number);
    return descriptor && descriptor->kind != Descriptor::Kind::other ? std::optional(descriptor->id) : std::nullopt;
}

bool UndoLog::concerns(const Context& context, int number) {
    return originals_.contains(number) || originals_before_cut_.contains(number) ||
           (!changes_.is_empty() && file_behind(context, number));
}

std::string UndoLog::find_intrusion(const Context& context) {
    // The event of the guest's own open comes before its result.
    if (is_under_way([](const Pending& each) { return each.kind == CallClass::opens; })) return {};
    auto intrusion =
        changes_.find_intrusion(!is_under_way([](const Pending& each) { return each.appended || each.offset; }));
    if (intrusion && intrusion->shared_number >= 0) context.sharers.note_shared(intrusion->shared_number);
    return intrusion ? intrusion->what : "";
}

Result<std::map<int, UndoLog::Original>> UndoLog::roll_back(const Context& context) {
    for (const auto& [number, descriptor] : known_)
        if (auto* appended = changes_.find(descriptor.id); appended && can_write(descriptor.flags))
            appended->number = number;
    OMX_TRY(changes_.roll_back([&](int number) { return get_descriptor(context.pidfd, context.pid, number); }));
    return std::move(originals_);
}

// The former address of each tracked offset tells the next supervisor which descriptors refer to it.
void UndoLog::save(Parcel& parcel) const {
    parcel.put(known_, originals_, changes_, names_, inputs_, kept_files_);
    for (const auto& offset : changes_.offsets()) parcel.put(std::bit_cast<uintptr_t>(offset.get()));
}

void UndoLog::load(Parcel& parcel) {
    parcel.get(known_, originals_, changes_, names_, inputs_, kept_files_);
    std::map<uintptr_t, TrackedOffset*> moved;
    for (const auto& offset : changes_.offsets()) moved[parcel.take<uintptr_t>()] = offset.get();
    for (auto& [number, descriptor] : known_) descriptor.offset = moved[std::bit_cast<uintptr_t>(descriptor.offset)];
}

}  // namespace omx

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
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/process/open_files/container_procfs.h"

namespace omx {
namespace {

// A main thread that has exited shows no descriptors, although the others have them.
bool is_not_open(const UndoLog::Context& context, int number) {
    return !get_descriptor(context.pidfd, context.pid, number) && errno == EBADF &&
           !TaskStatus(context.pid).has_ended();
}

std::string link_to_descriptor(HomePid pid, int number) { return fmt::format("/proc/{}/fd/{}", pid.value, number); }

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

UndoLog::Descriptor* UndoLog::add_opened(const Context& context, int number) {
    originals_.try_emplace(number);
    known_.erase(number);
    auto* descriptor = look_up(context, number);
    if (descriptor) descriptor->is_new = true;
    return descriptor;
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
    return inputs_.add(context.pid, link_to_descriptor(context.pid, number),
                       [&] { return get_descriptor(context.pidfd, context.pid, number); });
}

// A change also depends on its directory. ENOENT may mean that a program's interpreter or another path is missing.
bool UndoLog::note_lookups(const Context& context, const CallHead& call, Paths paths, const LookupAnswer& answer) {
    const auto result = answer.result;
    const auto kind = file_call_of(call.nr, call.args);
    const bool opens_to_write = open_flags_of(call.nr, call.args).value_or(0) & (O_ACCMODE | O_CREAT | O_TRUNC);
    const bool is_change = kind > FileCall::opens || opens_to_write;
    const bool is_exec = call.nr == SYS_execve || call.nr == SYS_execveat;
    for (const auto& path : paths) {
        NameLookups::Lookup lookup{.name = {path.absolute(call.tid, context.has_own_root), path.last},
                                   .is_for_a_change = is_change};
        if (result == -ENOENT && paths.size() == 1 && !is_exec) lookup.exists = false;
        if (result >= 0 && kind <= FileCall::opens) lookup.exists = true;
        lookup.facts = answer.facts;
        lookup.link_target = answer.link_target;
        struct stat opened{};
        const auto number = static_cast<int>(result.value_or(-1));
        if (number >= 0 && class_of(call.nr, call.args) == CallClass::opens &&
            cached_stat(link_to_descriptor(context.pid, number), opened))
            lookup.facts = opened;
        const std::string directory = std::filesystem::path(lookup.name.path).lexically_normal().parent_path();
        if (is_change && !inputs_.add_lookup(context.pid, context.has_own_root, {.name = {directory}})) return false;
        if (!inputs_.add_lookup(context.pid, context.has_own_root, std::move(lookup))) return false;
    }
    return true;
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

bool UndoLog::expect(const CallHead& call, CallClass kind, OnSuccess on_success) {
    pending_[call.tid] = {.call = call, .kind = kind, .on_success = std::move(on_success)};
    return true;
}

bool UndoLog::expect_failure(const CallHead& call) {
    return expect(call, CallClass::barrier, [](const Context&, int64_t) { return false; });
}

bool UndoLog::admit(const Context& context, const CallHead& call, CallClass kind, Paths paths) {
    pending_.erase(call.tid);
    if (kind == CallClass::opens) return !obstacles(context).may_hold_lock && admit_open(context, call, paths);
    // Under "always" the other kinds of call wait for a checkpoint, which holds whatever happens later.
    if (kind >= CallClass::syncs && context.must_be_certain) return false;
    switch (kind) {
        case CallClass::changes_file:
            return admit_file_change(context, call, paths);
        case CallClass::makes_object:
            return expect(call, kind, [this, call](const Context& now, int64_t number) {
                return complete_object(now, call, static_cast<int>(number));
            });
        case CallClass::changes_process:
            // Afterwards a relative path would mean another directory.
            if (!note_lookups(context, call, paths, {}) || !process_.admit(context.pid, call)) return false;
            return expect(call, kind,
                          [this](const Context& now, int64_t) { return process_.has_hard_limits_of(now.pid); });
        default:
            return admit_on_descriptor(context, call, kind);
    }
}

bool UndoLog::admit_on_descriptor(const Context& context, const CallHead& call, CallClass kind) {
    using enum Descriptor::Kind;
    Pending pending{.call = call, .kind = kind};
    auto number = static_cast<int>(call.args[call.nr == SYS_mmap ? 4 : 0]);
    auto* descriptor = look_up(context, number);
    if (!descriptor) return is_not_open(context, number);
    const bool may_read = kind == CallClass::reads || kind == CallClass::reads_at || kind == CallClass::seeks;
    if (may_read && !note_input(context, number, *descriptor)) return false;
    const bool lists = (call.nr == SYS_getdents || call.nr == SYS_getdents64) && descriptor->kind == file;
    if (lists && !inputs_.add_listing(context.pid, link_to_descriptor(context.pid, number))) return false;
    bool is_admitted = false;
    switch (kind) {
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
        case CallClass::sets_descriptor_flag:
            return originals_.contains(number) ||
                   (!originals_before_cut_.contains(number) && process_.admit_descriptor_flag(context.pid, number));
        case CallClass::sets_file_flags:
            return descriptor->is_new;
        case CallClass::reads_at:
            return descriptor->kind < own_stream &&
                   (call.nr != SYS_mmap || !(call.args[3] & MAP_SHARED) || !descriptor->can_write());
        case CallClass::reads:
        case CallClass::seeks:
            if (descriptor->kind == harmless_device || descriptor->is_own_object()) return true;
            is_admitted = descriptor->kind != new_socket && admit_move(context, pending, *descriptor);
            break;
        case CallClass::writes:
            if (descriptor->kind == harmless_device || descriptor->is_own_object()) return true;
            is_admitted = descriptor->kind == file && admit_write(context, pending, *descriptor);
            break;
        case CallClass::syncs:
            is_admitted = true;
            break;
        case CallClass::uses_object:
            return descriptor->is_own_object();
        case CallClass::connects:
            is_admitted = descriptor->kind == new_socket;
            break;
        default:
            break;
    }
    if (is_admitted) pending_[call.tid] = pending;
    return is_admitted;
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
    if (pending.kind == CallClass::reads) return true;
    // The offset is read again after a seek or an append, which would hide another process's move.
    return !is_under_way([&](const Pending& other) { return other.offset == offset; }) &&
           offset->actual() == offset->expected;
}

bool UndoLog::admit_write(const Context& context, Pending& pending, Descriptor& descriptor) {
    using enum PrivateFiles::Origin;
    const auto& call = pending.call;
    auto number = static_cast<int>(call.args[0]);
    auto* written = changes_.find(descriptor.id);
    if (context.must_be_certain || (written ? written->is_kept : descriptor.is_rewritten)) return false;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    struct stat facts{};
    if (!copy || !cached_stat(copy.get(), facts) || !S_ISREG(facts.st_mode)) return false;
    bool is_positional = call.nr == SYS_pwrite64 || call.nr == SYS_pwritev;
    if (!(fcntl(copy.get(), F_GETFL) & O_APPEND))
        pending.position = is_positional ? static_cast<int64_t>(call.args[3]) : offset_in(copy.get());
    if (pending.position != -1 && pending.position < (written ? written->original : facts.st_size)) return false;
    if (!descriptor.is_new && !descriptor.is_checked_for_sharers && !rely_on_sharers(context, number, copy.get()))
        return false;
    descriptor.is_checked_for_sharers = true;
    if (!written)
        written = changes_.track_content(copy.get(), facts, context.private_files,
                                         descriptor.is_new ? opened : before_checkpoint);
    if (!written) return false;
    bool is_alone = !is_under_way([&](const Pending& other) { return other.written == written; });
    if (is_alone && written->is_written_by_others()) {
        context.sharers.note_shared(number);
        return false;
    }
    // A delegation is granted after a trial write of nothing. Fortran opens each input for writing too.
    if (call.args[2] != 0) {
        if (!inputs_.is_as_found(facts)) return false;
        inputs_.ignore(descriptor.id);
    }
    written->number = number;
    written->may_repeat = written->may_repeat && context.repeats_files && !may_read_back(context, number);
    pending.written = written;
    return is_positional || admit_move(context, pending, descriptor);
}

bool UndoLog::complete_object(const Context& context, const CallHead& call, int number) {
    using enum Descriptor::Kind;
    auto* descriptor = add_opened(context, number);
    if (!descriptor) return false;
    if (call.nr == SYS_socket)
        descriptor->kind = new_socket;
    else
        descriptor->kind = descriptor->kind == file ? own_file : own_stream;
    return true;
}

bool UndoLog::complete(const Context& context, HomeTid tid, int64_t result, std::span<const int> pair) {
    auto node = pending_.extract(tid);
    if (!node) return true;
    const auto& [call, kind, offset, written, position, is_repeated, on_success] = node.mapped();
    auto number = static_cast<int>(call.args[0]), made = static_cast<int>(result);
    if (kind == CallClass::closes && !complete_close(context, number)) return false;
    // The C library tries nscd's socket for each user's name. The kernel reports an error of a writeback only once.
    if (kind == CallClass::connects) return result == -ENOENT;
    if (kind == CallClass::syncs) return result >= 0 || result == -EINVAL;
    // These may have allocated or copied a part before their failure.
    if (result < 0 && kind == CallClass::changes_file && written) return written->follow_change();
    if (result < 0) return true;
    if (on_success && !pair.empty()) return on_success(context, pair.front()) && on_success(context, pair.back());
    if (on_success) return on_success(context, result);
    if (kind == CallClass::changes_file) return !written || written->follow_change();
    if (kind == CallClass::duplicates && made != number) {
        originals_.try_emplace(made);
        known_.erase(made);
        if (auto source = known_.find(number); source != known_.end()) known_[made] = source->second;
    }
    if (written && result > 0) {
        written->expected = std::max(written->expected, (position == -1 ? written->expected : position) + result);
        written->watch->explain_write();
    }
    bool is_counted = kind == CallClass::reads || (kind == CallClass::writes && position != -1);
    if (offset) offset->expected = is_counted ? offset->expected + result : offset->actual();
    // A sharer's write could have merged with this call's event, and its seek with this call's offset.
    return !(written || (offset && !is_counted)) || changes_.check_sharers().has_value();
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

void UndoLog::cut() {
    release_kept_files();
    originals_before_cut_ = std::exchange(originals_, {});
    process_before_cut_ = std::exchange(process_, {});
    known_.clear();
    obstacles_.reset();
    kept_files_ = 0;
    repeated_names_ = {};
    changes_.cut();
    own_names_.cut();
    inputs_.cut();
}

void UndoLog::forget_before_cut() {
    originals_before_cut_.clear();
    process_before_cut_ = {};
    changes_.forget_before_cut();
    own_names_.forget_before_cut();
    inputs_.forget_before_cut();
}

void UndoLog::remove_cut() {
    for (auto& [number, original] : std::exchange(originals_before_cut_, {})) {
        kept_files_ += static_cast<bool>(original.file);
        originals_[number] = std::move(original);
    }
    process_before_cut_.append(std::move(process_));
    process_ = std::exchange(process_before_cut_, {});
    changes_.remove_cut();
    own_names_.remove_cut();
    inputs_.remove_cut();
}

std::optional<FileId> UndoLog::file_behind(const Context& context, int number) {
    const auto* descriptor = look_up(context, number);
    return descriptor && descriptor->kind < Descriptor::Kind::own_stream ? std::optional(descriptor->id) : std::nullopt;
}

bool UndoLog::is_own_stream(int number) const {
    const auto found = known_.find(number);
    return found != known_.end() && found->second.kind == Descriptor::Kind::own_stream;
}

bool UndoLog::concerns(const Context& context, int number) {
    return originals_.contains(number) || originals_before_cut_.contains(number) || may_delay_close() ||
           (!changes_.is_empty() && file_behind(context, number));
}

bool UndoLog::is_empty() const {
    return originals_.empty() && originals_before_cut_.empty() && changes_.is_empty() && own_names_.is_empty() &&
           process_.is_empty() && process_before_cut_.is_empty() && pending_.empty();
}

std::string UndoLog::find_intrusion(const Context& context) {
    // The event of the guest's own open comes before its result.
    if (is_under_way([](const Pending& each) { return each.kind == CallClass::opens; })) return {};
    const auto moves = [](const Pending& each) {
        return each.written || each.offset || each.kind == CallClass::changes_file;
    };
    auto intrusion = changes_.find_intrusion(!is_under_way(moves));
    if (intrusion && intrusion->shared_number >= 0) context.sharers.note_shared(intrusion->shared_number);
    return intrusion ? intrusion->what : "";
}

// The guest's own change would look like another's until its call is complete.
Status UndoLog::check_some(const Context& context, size_t most) {
    const auto changes_names = [](const Pending& each) {
        return each.kind == CallClass::opens || each.kind == CallClass::changes_file;
    };
    if (is_under_way(changes_names)) return {};
    release_kept_files();
    OMX_TRY(own_names_.check());
    return inputs_.check_some(context.pid, most);
}

Result<UndoLog::Restoration> UndoLog::roll_back(const Context& context) {
    for (const auto& [number, descriptor] : known_)
        if (auto* written = changes_.find(descriptor.id); written && descriptor.can_write()) written->number = number;
    // The guest may have closed the only open file, through which it has written.
    const auto borrow = [&](int number, FileId id) {
        auto copy = get_descriptor(context.pidfd, context.pid, number);
        for (const auto& [closed, original] : originals_)
            if (original.file && !original.reopening && cached_id_of(original.file.get()) == id)
                copy.reset(fcntl(original.file.get(), F_DUPFD_CLOEXEC, 0));
        return copy;
    };
    if (const auto intrusion = changes_.find_intrusion(true)) return fail(intrusion->what);
    release_kept_files();
    OMX_TRY(own_names_.check());
    OMX_TRY(own_names_.check_visitors(context.pid));
    OMX_TRY(process_.restore_limits(context.pid));
    OMX_TRY(changes_.roll_back(borrow));
    release_kept_files();
    OMX_TRY(own_names_.remove_all());
    // Another process may have opened a file in the instant before its removal.
    OMX_TRY(changes_.check_created_files());
    OMX_TRY(reopen_closed_files());
    return Restoration{std::move(originals_), std::move(process_)};
}

bool UndoLog::can_be_saved() const {
    return !changes_.has_written() && own_names_.is_empty() && pending_.empty() && !may_delay_close();
}

// The former address of each tracked offset tells the next supervisor which descriptors refer to it.
void UndoLog::save(Parcel& parcel) const {
    parcel.put(known_, originals_, changes_, repeated_names_, process_, inputs_, kept_files_);
    for (const auto& offset : changes_.offsets()) parcel.put(std::bit_cast<uintptr_t>(offset.get()));
}

void UndoLog::load(Parcel& parcel) {
    parcel.get(known_, originals_, changes_, repeated_names_, process_, inputs_, kept_files_);
    std::map<uintptr_t, TrackedOffset*> moved;
    for (const auto& offset : changes_.offsets()) moved[parcel.take<uintptr_t>()] = offset.get();
    for (auto& [number, descriptor] : known_) descriptor.offset = moved[std::bit_cast<uintptr_t>(descriptor.offset)];
}

}  // namespace omx

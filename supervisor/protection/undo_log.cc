#include "supervisor/protection/undo_log.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "supervisor/base/spare_descriptors.h"
#include "supervisor/calls/descriptors.h"
#include "supervisor/calls/direct.h"

namespace omx {
namespace {

bool can_write(int flags) { return (flags & O_ACCMODE) != O_RDONLY; }

std::string descriptor_info(HomePid pid, int number) {
    return read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid.value, number));
}

bool has_close_on_exec(const std::string& info) {
    constexpr std::string_view kLabel = "flags:";
    auto at = info.find(kLabel);
    return at != std::string::npos && (std::strtoul(&info.at(at + kLabel.size()), nullptr, 8) & O_CLOEXEC);
}

// Closing any descriptor of a file releases the process's POSIX locks on it. And giving a descriptor back takes a few
// free numbers above the others.
bool can_closes_be_undone(HomePid pid) {
    constexpr rlim_t kFreeNumbers = 4;
    rlimit limit{};
    if (prlimit(pid.value, RLIMIT_NOFILE, nullptr, &limit) < 0) return false;
    std::error_code error;
    for (const auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/fdinfo", pid.value), error))
        if (std::stoul(entry.path().filename()) + kFreeNumbers >= limit.rlim_cur ||
            read_proc_file(entry.path()).contains(" POSIX "))
            return false;
    return !error;
}

// A main thread that has exited shows no descriptors, although the others have them.
bool is_not_open(const UndoLog::Context& context, int number) {
    return !get_descriptor(context.pidfd, number) && errno == EBADF && !TaskStatus(context.pid).has_ended();
}

bool is_unshared(const UndoLog::Context& context, FileId id, int file) {
    auto [known, is_first] = context.unshared.try_emplace(id);
    if (is_first) known->second = context.private_files.is_unshared(file, context.pid);
    return known->second;
}

}  // namespace

UndoLog::Descriptor UndoLog::describe(int fd) {
    using enum Descriptor::Kind;
    constexpr unsigned kNull = 3, kZero = 5, kRandom = 8, kUrandom = 9;
    struct stat facts{};
    if (fstat(fd, &facts) < 0) return {};
    Descriptor found{.flags = fcntl(fd, F_GETFL), .id = {facts.st_dev, facts.st_ino}};
    auto device = S_ISCHR(facts.st_mode) && major(facts.st_rdev) == 1 ? minor(facts.st_rdev) : 0;
    if (device == kNull || device == kZero || device == kRandom || device == kUrandom) found.kind = harmless_device;
    if (S_ISREG(facts.st_mode) || S_ISDIR(facts.st_mode)) found.kind = is_in_proc(facts) ? proc_file : file;
    return found;
}

UndoLog::Descriptor* UndoLog::look_up(const Context& context, int number) {
    if (auto found = known_.find(number); found != known_.end()) return &found->second;
    auto copy = get_descriptor(context.pidfd, number);
    return copy ? &(known_[number] = describe(copy.get())) : nullptr;
}

bool UndoLog::is_under_way(const std::function<bool(const Pending&)>& is_meant) const {
    return std::ranges::any_of(pending_, [&](const auto& each) { return is_meant(each.second); });
}

bool UndoLog::admit(const Context& context, const CallHead& call, CallClass kind) {
    using enum Descriptor::Kind;
    pending_.erase(call.tid);
    Pending pending{.call = call, .kind = kind};
    auto number = static_cast<int>(call.args[call.nr == SYS_mmap ? 4 : 0]);
    auto* descriptor = kind == CallClass::opens ? nullptr : look_up(context, number);
    if (!descriptor && kind != CallClass::opens) return is_not_open(context, number);
    bool is_admitted = false;
    switch (kind) {
        case CallClass::opens:
            is_admitted = true;
            break;
        case CallClass::closes:
            is_admitted = admit_close(context, number);
            break;
        case CallClass::duplicates: {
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
            is_admitted = descriptor->kind == file && admit_write(context, pending, *descriptor);
            break;
        default:
            break;
    }
    if (is_admitted) pending_[call.tid] = pending;
    return is_admitted;
}

bool UndoLog::admit_close(const Context& context, int number) {
    const auto& descriptor = known_.at(number);
    if (!can_undo_closes_) can_undo_closes_ = can_closes_be_undone(context.pid);
    if (!*can_undo_closes_) return false;
    if (auto* appended = changes_.find(descriptor.id)) appended->is_reopened = true;
    if (originals_.contains(number)) return true;
    // A copy would keep a reader from seeing the end of a pipe, a written file from being executed, or a lock held.
    if (descriptor.kind == Descriptor::Kind::other || can_write(descriptor.flags)) return false;
    // The text that a reader of /proc is in the middle of belongs to the descriptor's number.
    if (descriptor.kind == Descriptor::Kind::proc_file) return false;
    auto info = descriptor_info(context.pid, number);
    if (info.empty() || info.contains("lock:") || kept_files_ == FileChanges::kMostFiles ||
        !can_spare_descriptor(WantedFor::copy))
        return false;
    auto copy = get_descriptor(context.pidfd, number);
    if (!copy) return false;
    kept_files_++;
    originals_[number] = {std::move(copy), has_close_on_exec(info)};
    return true;
}

bool UndoLog::admit_move(const Context& context, Pending& pending, Descriptor& descriptor) {
    if (descriptor.is_new) return true;
    if (descriptor.kind != Descriptor::Kind::file) return false;
    if (!descriptor.offset) {
        auto copy = get_descriptor(context.pidfd, static_cast<int>(pending.call.args[0]));
        if (!copy || (context.must_be_certain && !is_unshared(context, descriptor.id, copy.get()))) return false;
        descriptor.offset = changes_.track_offset(std::move(copy));
    }
    auto* offset = pending.offset = descriptor.offset;
    if (!offset || pending.kind == CallClass::reads) return offset != nullptr;
    // The offset is read again after a seek or an append, which would hide another process's move.
    return !is_under_way([&](const Pending& other) { return other.offset == offset; }) &&
           offset->actual() == offset->expected;
}

bool UndoLog::admit_write(const Context& context, Pending& pending, Descriptor& descriptor) {
    const auto& call = pending.call;
    auto number = static_cast<int>(call.args[0]);
    auto copy = context.must_be_certain ? UniqueFd() : get_descriptor(context.pidfd, number);
    struct stat facts{};
    if (!copy || fstat(copy.get(), &facts) < 0 || !S_ISREG(facts.st_mode)) return false;
    bool is_positional = call.nr == SYS_pwrite64 || call.nr == SYS_pwritev;
    if (!(fcntl(copy.get(), F_GETFL) & O_APPEND))
        pending.position = is_positional ? static_cast<int64_t>(call.args[3]) : lseek(copy.get(), 0, SEEK_CUR);
    auto* appended = changes_.find(descriptor.id);
    if (pending.position != -1 && pending.position < (appended ? appended->original : facts.st_size)) return false;
    if (!appended && (descriptor.is_new || is_unshared(context, descriptor.id, copy.get())))
        appended = changes_.track_size(copy.get(), descriptor.id, facts.st_size, context.private_files);
    if (!appended) return false;
    bool is_alone = !is_under_way([&](const Pending& other) { return other.appended == appended; });
    if (is_alone && facts.st_size != appended->expected) return context.unshared[descriptor.id] = false;
    appended->number = number;
    pending.appended = appended;
    return is_positional || admit_move(context, pending, descriptor);
}

bool UndoLog::complete_open(const Context& context, int number) {
    known_.erase(number);
    originals_.try_emplace(number);
    auto* descriptor = look_up(context, number);
    if (!descriptor) return true;  // Another thread has closed it already.
    descriptor->is_new = true;
    if (auto* appended = can_write(descriptor->flags) ? changes_.find(descriptor->id) : nullptr)
        appended->is_reopened = true;
    return descriptor->kind != Descriptor::Kind::other || (descriptor->flags & O_PATH);
}

bool UndoLog::complete(const Context& context, HomeTid tid, int64_t result) {
    auto node = pending_.extract(tid);
    if (!node) return true;
    const auto& [call, kind, offset, appended, position] = node.mapped();
    auto number = static_cast<int>(call.args[0]), made = static_cast<int>(result);
    if (kind == CallClass::closes) known_.erase(number);
    if (result < 0) return true;
    if (kind == CallClass::opens) return complete_open(context, made);
    if (kind == CallClass::duplicates && made != number) {
        originals_.try_emplace(made);
        known_.erase(made);
        if (auto source = known_.find(number); source != known_.end()) known_[made] = source->second;
    }
    if (appended && result > 0)
        appended->expected = std::max(appended->expected, (position == -1 ? appended->expected : position) + result);
    bool is_counted = kind == CallClass::reads || (kind == CallClass::writes && position != -1);
    if (offset) offset->expected = is_counted ? offset->expected + result : offset->actual();
    return true;
}

void UndoLog::note_delegated_open(int number) {
    originals_.try_emplace(number);
    known_[number] = {.kind = Descriptor::Kind::file, .flags = O_RDONLY, .is_new = true};
}

void UndoLog::forget_descriptors() {
    std::erase_if(known_, [this](const auto& each) { return !originals_.contains(each.first); });
    can_undo_closes_.reset();
}

std::optional<FileId> UndoLog::file_behind(const Context& context, int number) {
    const auto* descriptor = look_up(context, number);
    return descriptor && descriptor->kind != Descriptor::Kind::other ? std::optional(descriptor->id) : std::nullopt;
}

bool UndoLog::concerns(const Context& context, int number) {
    return originals_.contains(number) || (!changes_.is_empty() && file_behind(context, number));
}

std::string UndoLog::find_intrusion(const Context& context) {
    // The event of the guest's own open comes before its result.
    if (is_under_way([](const Pending& each) { return each.kind == CallClass::opens; })) return {};
    auto intrusion = changes_.find_intrusion(!is_under_way([](const Pending& each) { return each.appended; }));
    if (intrusion && intrusion->what.contains("written")) context.unshared[intrusion->file] = false;
    return intrusion ? intrusion->what : "";
}

Result<std::map<int, UndoLog::Original>> UndoLog::roll_back(const Context& context) {
    OMX_TRY(changes_.roll_back([&](int number) { return get_descriptor(context.pidfd, number); }));
    return std::move(originals_);
}

std::vector<int> UndoLog::descriptors() const {
    auto all = changes_.descriptors();
    for (const auto& [number, original] : originals_)
        if (original.file) all.push_back(original.file.get());
    return all;
}

}  // namespace omx

// The rules for closing a descriptor that a rollback has to give back (docs/internals/checkpoints.md#closes).
#include <fcntl.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>

#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/checkpoints/undo/undo_log.h"

namespace omx {
namespace {

// As `make` and `xargs` hold the stdout of their tasks.
bool is_held_by_parent(HomePid pid, int number, int copy) {
    return syscall(SYS_kcmp, getpid(), parent_of(pid).value, KCMP_FILE, copy, number) == 0;
}

}  // namespace

// A file that stays empty tells others something by its name alone, and they leave no trace when they look.
bool UndoLog::is_last_descriptor_of_marker(int number) {
    const auto found = known_.find(number);
    const auto* written = found == known_.end() ? nullptr : changes_.find(found->second.id);
    if (!written || written->content != WrittenFile::Content::created || !written->is_own()) return false;
    struct stat facts{};
    return written->expected == 0 && fstat(written->path.get(), &facts) == 0 && (facts.st_mode & (S_IRWXG | S_IRWXO)) &&
           std::ranges::count(known_, found->second.id, [](const auto& each) { return each.second.id; }) == 1;
}

bool UndoLog::publishes_name(const CallHead& call) {
    if (call.nr == SYS_close) return is_last_descriptor_of_marker(static_cast<int>(call.args[0]));
    if (call.nr == SYS_dup2 || call.nr == SYS_dup3) return is_last_descriptor_of_marker(static_cast<int>(call.args[1]));
    return directory_mode_of(call.nr, call.args).has_value();
}

// Our copy keeps a reader from seeing the end of a pipe, and a watcher from hearing that a file is written. It must
// not keep a lock held, or a program from being executed.
bool UndoLog::admit_close(const Context& context, int number) {
    using enum Descriptor::Kind;
    const auto& descriptor = known_.at(number);
    if (auto found = obstacles(context); found.may_hold_lock || found.lacks_numbers) return false;
    if (is_last_descriptor_of_marker(number) && !(context.repeats_files && changes_.keep(descriptor.id))) return false;
    if (originals_.contains(number)) return true;
    // The text that a reader of /proc is in the middle of belongs to the descriptor's number.
    if (descriptor.kind == proc_file) return false;
    const bool is_written = descriptor.kind == file && descriptor.can_write();
    if (context.must_be_certain && (descriptor.kind == other || descriptor.can_write())) return false;
    const DescriptorInfo info(context.pid, number);
    if (info.text().empty() || !info.locks().empty() || kept_files_ >= FileChanges::kMostFiles ||
        !can_spare_descriptor(WantedFor::copy))
        return false;
    auto copy = get_descriptor(context.pidfd, context.pid, number);
    struct stat facts{};
    if (!copy || (is_written && (!cached_stat(copy.get(), facts) || (facts.st_mode & S_IXUSR)))) return false;
    // A named pipe or a device may serve others differently while it is open.
    const bool is_pipe = link_of_descriptor(copy.get()).starts_with("pipe:");
    if (descriptor.kind == other && !is_pipe && !is_held_by_parent(context.pid, number, copy.get())) return false;
    kept_files_++;
    originals_[number] = {.file = std::move(copy),
                          .closes_on_exec = (info.flags() & O_CLOEXEC) != 0,
                          .delays_close = descriptor.kind == other || (is_written && !context.repeats_files),
                          .is_regular = descriptor.kind == file};
    return true;
}

// A lock on a file of the guest's own ends with its last descriptor.
bool UndoLog::complete_close(const Context& context, int number) {
    const auto closed = known_.extract(number);
    if (!closed) return true;
    const auto& descriptor = closed.mapped();
    if (std::ranges::contains(known_, descriptor.id, [](const auto& each) { return each.second.id; })) return true;
    auto* written = changes_.find(descriptor.id);
    if (written && written->is_locked && written->is_own()) written->is_locked = written->is_opened_by_others();
    return descriptor.is_new || let_close_happen(context, number, descriptor);
}

// A private file can be opened again, so its close need not be delayed. Only the event tells for sure that no other
// process has shared the open file.
bool UndoLog::let_close_happen(const Context& context, int number, const Descriptor& descriptor) {
    const auto found = originals_.find(number);
    if (found == originals_.end() || !found->second.is_regular || !found->second.delays_close) return true;
    auto& original = found->second;
    const int copy = original.file.get();
    const auto is_same_file = [&](const auto& each) { return cached_id_of(each.second.file.get()) == descriptor.id; };
    struct stat facts{};
    if (!cached_stat(copy, facts) || !(facts.st_mode & S_IWUSR) ||
        std::ranges::count_if(originals_, is_same_file) > 1 || is_held_by_parent(context.pid, number, copy) ||
        has_descriptor_of(HomeTid(context.pid.value), copy))
        return true;
    auto* written = changes_.find(descriptor.id);
    if (!written)
        written = changes_.track_content(copy, facts, context.private_files, PrivateFiles::Origin::before_checkpoint);
    if (!written || written->before_cut.original || written->watch->uses().is_closed) return true;
    if (is_under_way([&](const Pending& each) { return each.written == written || each.offset; })) return true;
    if (descriptor.offset && descriptor.offset->before_cut.original) return true;
    written->may_repeat = false;
    original.reopening = {fcntl(copy, F_GETFL), changes_.release_offset(copy, descriptor.offset)};
    original.delays_close = false;
    original.file.reset(fcntl(written->path.get(), F_DUPFD_CLOEXEC, 0));
    return original.file && written->watch->uses().is_closed;
}

Status UndoLog::reopen_closed_files() {
    for (auto& [number, original] : originals_) {
        if (!original.reopening) continue;
        const auto [flags, offset] = *original.reopening;
        const auto path = fmt::format("/proc/self/fd/{}", original.file.get());
        UniqueFd file(open(path.c_str(), (flags & ~(O_NOFOLLOW | O_TMPFILE)) | O_NONBLOCK | O_CLOEXEC));
        if (!file || fcntl(file.get(), F_SETFL, flags) < 0 || lseek(file.get(), offset, SEEK_SET) != offset)
            return fail_errno(link_of_descriptor(original.file.get()));
        original.file = std::move(file);
    }
    return {};
}

bool UndoLog::has_delayed_close(HomePid pid, const std::function<bool(const Original&)>& counts) const {
    const auto is_delayed = [&](const auto& each) {
        const auto& [number, original] = each;
        return original.delays_close && counts(original) && !is_held_by_parent(pid, number, original.file.get());
    };
    return std::ranges::any_of(originals_, is_delayed) || std::ranges::any_of(originals_before_cut_, is_delayed);
}

bool UndoLog::may_delay_close() const {
    const auto may_delay = [](const auto& each) { return each.second.delays_close; };
    return std::ranges::any_of(originals_, may_delay) || std::ranges::any_of(originals_before_cut_, may_delay);
}

bool UndoLog::delays_close(HomePid pid) const {
    return has_delayed_close(pid, [](const Original&) { return true; });
}

bool UndoLog::would_notice_delayed_close(HomePid pid, uint32_t nr, CallClass kind) const {
    if (kind == CallClass::unrelated || kind == CallClass::closes || nr == SYS_rt_sigaction) return false;
    return has_delayed_close(pid, [nr](const Original& each) { return !each.is_regular || may_notice_open_file(nr); });
}

}  // namespace omx

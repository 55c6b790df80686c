#include "supervisor/checkpoints/undo/file_changes.h"

#include <fcntl.h>
#include <linux/kcmp.h>

#include <algorithm>
#include <ranges>

#include "loader/os/local_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/base/pidfd.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/process/open_files/shared_files.h"

namespace omx {
namespace {

using Restore = TrackedOffset::Restore;

std::string path_of_written(const WrittenFile& file) { return link_of_descriptor(file.path.get()); }

std::string moved_by_others(const TrackedOffset& offset) {
    return fmt::format("another process has moved its offset in {}", link_of_descriptor(offset.file.get()));
}

std::string opened_by_others(const WrittenFile& file) {
    const auto uses = file.watch->uses();
    const auto* use = uses.is_read && !uses.is_opened ? "it or another process has read" : "another process has opened";
    return fmt::format("{} {}", use, path_of_written(file));
}

// A sharer may hold the offset's lock while it waits for a page from a server of the job.
bool may_seek_now(const TrackedOffset& offset) {
    if (offset.served || !job_may_have_file_server()) return true;
    auto copy = std::make_shared<UniqueFd>(fcntl(offset.file.get(), F_DUPFD_CLOEXEC, 0));
    auto seek = [copy] { return lseek(std::exchange(*copy, {}).get(), 0, SEEK_CUR) < 0 ? "no" : "yes"; };
    return ask_on_thread(HomeTid(getpid()), seek) == "yes";
}

struct Truncation {
    WrittenFile* file;
    UniqueFd fd;
    std::unique_ptr<FileLease> lease;  // Null if the file is open elsewhere.
};

Truncation prepare_truncation(WrittenFile& file, FileId id, const FileChanges::Borrow& borrow) {
    auto fd = borrow(file.number, id);
    bool is_open = fd && cached_id_of(fd.get()) == id && SharedFiles::may_write(fd.get());
    if (!is_open)
        fd.reset(open(fmt::format("/proc/self/fd/{}", file.path.get()).c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
    auto lease = fd ? FileLease::take(fd.get(), F_WRLCK) : nullptr;
    if (lease && !is_open) file.watch->explain_open();
    return {&file, std::move(fd), std::move(lease)};
}

// Landlock can forbid truncation through the guest's open file, as in xz since 5.6. Any other way breaks the lease, so
// the watch takes its place: an open is reported before it returns.
Status carry_out(Truncation& truncation) {
    auto& [file, fd, lease] = truncation;
    if (ftruncate(fd.get(), file->original) == 0) return {};
    if (errno != EACCES) return fail_errno(path_of_written(*file));
    auto path = fmt::format("/proc/self/fd/{}", file->path.get());
    if (lease->state() != FileLease::State::held) return fail(opened_by_others(*file));
    lease.reset();
    if (truncate(path.c_str(), file->original) < 0) return fail_errno(path_of_written(*file));
    if (auto uses = file->watch->uses(); uses.is_opened || uses.is_met)
        return fail(opened_by_others(*file) + " while it was truncated");
    return {};
}

// A second run may compare that time with an input's, to see whether there is work to do.
Status restore_time(const WrittenFile& file) {
    if (!file.modified) return {};
    const std::array<timespec, 2> times{{{.tv_nsec = UTIME_OMIT}, *file.modified}};
    const auto path = fmt::format("/proc/self/fd/{}", file.path.get());
    return utimensat(AT_FDCWD, path.c_str(), times.data(), 0) == 0 ? Status() : fail_errno(path_of_written(file));
}

}  // namespace

bool WrittenFile::is_changed() const {
    return !is_kept && (content != Content::appended || expected != before_cut.original.value_or(original));
}

bool WrittenFile::is_opened_by_others() const {
    const auto uses = watch->uses();
    return uses.is_opened || uses.is_met;
}

bool WrittenFile::is_written_by_others() const {
    struct stat facts{};
    return watch->uses().is_written || fstat(path.get(), &facts) < 0 || facts.st_size != expected;
}

bool WrittenFile::follow_change() {
    struct stat facts{};
    watch->explain_write();
    if (fstat(path.get(), &facts) < 0) return false;
    expected = facts.st_size;
    return true;
}

int64_t offset_in(int file) {
    return job_may_have_file_server() ? DescriptorInfo(file).offset() : lseek(file, 0, SEEK_CUR);
}

int64_t TrackedOffset::actual() const {
    return served ? DescriptorInfo(served->pid, served->fd).offset() : offset_in(file.get());
}

// Such a seek asks no server, but the close of the copy does.
int64_t TrackedOffset::seek(int64_t offset, int whence) const {
    if (!served) return lseek(file.get(), offset, whence);
    auto& threads = FileThreads::of_this_process();
    int copy = -1;
    int64_t now = -1;
    threads.run_now([&, holder = *served] {
        const auto process = open_pidfd(holder.pid.value);
        copy = static_cast<int>(syscall(SYS_pidfd_getfd, process.get(), holder.fd, 0));
        now = lseek(copy, offset, whence);
    });
    if (copy >= 0) threads.close_later(cached_id_of(file.get()).value_or(FileId()).device, copy);
    return now;
}

TrackedOffset* FileChanges::track_offset(UniqueFd file, std::optional<FileHolder> served) {
    auto added = std::make_unique<TrackedOffset>(std::move(file), 0, 0, served);
    auto holder_of = [](const TrackedOffset& each) {
        return each.served.value_or(FileHolder{HomePid(getpid()), each.file.get()});
    };
    for (auto& known : offsets_) {
        auto one = holder_of(*added), other = holder_of(*known);
        if (syscall(SYS_kcmp, one.pid.value, other.pid.value, KCMP_FILE, one.fd, other.fd) != 0) continue;
        known->before_cut.is_used_since = true;
        return known.get();
    }
    added->original = added->expected = added->actual();
    // /proc lists an offset even for a file that has none.
    if (!may_seek_now(*added)) return nullptr;
    return added->original < 0 || offsets_.size() == kMostFiles ? nullptr
                                                                : offsets_.emplace_back(std::move(added)).get();
}

int64_t FileChanges::release_offset(int file, TrackedOffset* offset) {
    const auto original = offset ? offset->original : offset_in(file);
    std::erase_if(offsets_, [offset](const auto& each) { return each.get() == offset; });
    return original;
}

WrittenFile* FileChanges::find(FileId id) {
    auto found = written_.find(id);
    if (found == written_.end()) return nullptr;
    found->second.before_cut.is_used_since = true;
    return &found->second;
}

WrittenFile* FileChanges::track_content(int file, const struct stat& facts, PrivateFiles& private_files,
                                        PrivateFiles::Origin origin) {
    if (!has_room() || !can_spare_descriptor(WantedFor::copy)) return nullptr;
    UniqueFd path(open(fmt::format("/proc/self/fd/{}", file).c_str(), O_PATH | O_CLOEXEC));
    auto watch = path ? private_files.watch(file, origin) : nullptr;
    if (!watch) return nullptr;
    auto& added = written_[{facts.st_dev, facts.st_ino}];
    added = {.path = std::move(path),
             .watch = std::move(watch),
             .original = facts.st_size,
             .expected = facts.st_size,
             .modified = facts.st_mtim,
             .may_repeat = true};
    return &added;
}

void FileChanges::rely_on(const std::vector<Sleeper>& sleepers, int file) {
    bool can_only_write = (fcntl(file, F_GETFL) & O_ACCMODE) == O_WRONLY;
    const auto id = cached_id_of(file).value_or(FileId());
    for (const auto& sleeper : sleepers) {
        auto is_known = [&](const Sharer& known) {
            return known.process.pid() == sleeper.pid() && known.can_only_write == can_only_write && known.id == id &&
                   !known.is_before_cut;
        };
        if (std::ranges::none_of(sharers_, is_known))
            sharers_.push_back({sleeper, link_of_descriptor(file), id, can_only_write});
    }
}

std::string FileChanges::Sharer::complaint() const {
    return fmt::format("another process ({}) shares {} with it, and has run", process.pid().value, path);
}

Status FileChanges::check_sharers() {
    auto has_run = [](const Sharer& each) { return each.process.has_run(); };
    auto sharer = std::ranges::find_if(sharers_, has_run);
    if (sharer == sharers_.end()) return {};
    auto complaint = sharer->complaint();
    return try_to_keep(sharer->id) ? check_sharers() : fail(complaint);
}

// The file is best written again at the same offsets.
bool FileChanges::keep(FileId id) {
    auto* file = find(id);
    if (file && !file->may_stay()) return false;
    if (file) file->is_kept = true;
    bool has_strict_offset = false;
    for (auto& offset : offsets_) {
        if (offset->id != id) continue;
        if (offset->can_only_write) offset->restore = Restore::if_undisturbed;
        has_strict_offset |= offset->restore == Restore::must;
    }
    std::erase_if(sharers_, [&](auto& each) { return each.id == id && (each.can_only_write || !has_strict_offset); });
    if (file) repeats_.add_file(path_of_written(*file));
    return true;
}

bool FileChanges::keep_own_files() {
    const auto is_own = [](const auto& each) { return each.second.content != WrittenFile::Content::appended; };
    auto own_files = written_ | std::views::filter(is_own);
    if (!std::ranges::all_of(own_files, [](const auto& each) { return each.second.may_stay(); })) return false;
    for (const auto& [id, file] : own_files) try_to_keep(id);
    return true;
}

std::vector<FileId> FileChanges::kept_own_files() const {
    std::vector<FileId> ids;
    if (!repeats_.has_files() && !repeats_before_cut_.has_files()) return ids;
    for (const auto& [id, file] : written_)
        if (file.is_kept && file.content != WrittenFile::Content::appended) ids.push_back(id);
    return ids;
}

Status FileChanges::check_created_files() const {
    for (const auto& [id, file] : written_)
        if (file.content == WrittenFile::Content::created && file.is_opened_by_others())
            return fail(opened_by_others(file));
    return {};
}

// For an intrusion. False if that changes nothing.
bool FileChanges::try_to_keep(FileId id) {
    auto* file = find(id);
    return file && !file->is_kept && keep(id);
}

std::optional<FileChanges::Intrusion> FileChanges::intrusion_on(WrittenFile& file, bool is_at_rest) {
    if (!file.is_changed()) return std::nullopt;
    if (file.is_opened_by_others()) return Intrusion{opened_by_others(file)};
    if (is_at_rest && file.is_written_by_others())
        return Intrusion{fmt::format("another process has written to {}", path_of_written(file)), file.number};
    return std::nullopt;
}

std::optional<FileChanges::Intrusion> FileChanges::find_intrusion(bool is_at_rest) {
    auto unless_kept = [&](FileId id, Intrusion found) -> std::optional<Intrusion> {
        return try_to_keep(id) ? find_intrusion(is_at_rest) : std::move(found);
    };
    for (auto& [id, file] : written_)
        if (auto found = intrusion_on(file, is_at_rest)) return unless_kept(id, *found);
    for (const auto& offset : offsets_)
        if (is_at_rest && offset->restore == Restore::must && offset->actual() != offset->expected)
            return unless_kept(offset->id, {moved_by_others(*offset)});
    for (const auto& sharer : sharers_)
        if (!sharer.can_only_write && sharer.process.has_run()) return unless_kept(sharer.id, {sharer.complaint()});
    return std::nullopt;
}

void FileChanges::cut() {
    std::erase_if(written_, [](const auto& each) { return !each.second.is_changed(); });
    std::erase_if(offsets_, [](auto& each) {
        return each->restore == Restore::if_undisturbed && each->actual() != each->expected;
    });
    auto mark = [](auto& record) { record.before_cut = {std::exchange(record.original, record.expected), false}; };
    for (auto& [id, file] : written_) {
        struct stat facts{};
        mark(file);
        file.modified_before_cut = std::exchange(file.modified, std::nullopt);
        if (fstat(file.path.get(), &facts) == 0) file.modified = facts.st_mtim;
    }
    for (auto& offset : offsets_) mark(*offset);
    for (auto& sharer : sharers_) sharer.is_before_cut = true;
    repeats_before_cut_ = std::exchange(repeats_, {});
}

void FileChanges::forget_before_cut() {
    std::erase_if(written_, [](const auto& each) { return !each.second.before_cut.is_used_since; });
    std::erase_if(offsets_, [](const auto& each) { return !each->before_cut.is_used_since; });
    std::erase_if(sharers_, [](const auto& each) { return each.is_before_cut; });
    for (auto& [id, file] : written_) {
        if (file.before_cut.original) file.content = WrittenFile::Content::appended;
        file.before_cut = {};
    }
    for (auto& offset : offsets_) offset->before_cut = {};
    repeats_before_cut_ = {};
}

void FileChanges::remove_cut() {
    auto unmark = [](auto& record) {
        record.original = std::exchange(record.before_cut, {}).original.value_or(record.original);
    };
    for (auto& [id, file] : written_) {
        if (file.before_cut.original) file.modified = file.modified_before_cut;
        unmark(file);
    }
    for (auto& offset : offsets_) unmark(*offset);
    for (auto& sharer : sharers_) sharer.is_before_cut = false;
    repeats_.merge(std::exchange(repeats_before_cut_, {}));
}

Status FileChanges::roll_back(const Borrow& borrow) {
    // What these have done so far is found below. From now on they have to sleep.
    std::erase_if(sharers_,
                  [](auto& each) { return each.can_only_write && TaskStatus(each.process.pid()).has_ended(); });
    for (auto& sharer : sharers_)
        if (sharer.can_only_write) sharer.process = Sleeper(sharer.process.pid());
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    for (const auto& offset : offsets_)
        if (!may_seek_now(*offset)) return fail(moved_by_others(*offset));
    std::vector<Truncation> truncations;
    for (auto& [id, file] : written_) {
        if (!file.is_changed() || file.content == WrittenFile::Content::created) continue;
        if (!truncations.emplace_back(prepare_truncation(file, id, borrow)).lease && !try_to_keep(id))
            return fail(opened_by_others(file));
    }
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    // An effect that stays may build on an append, as emptying an input does on its result.
    for (auto& [id, file] : written_)
        if (repeats_.has_files() && file.is_changed() && !file.is_own()) try_to_keep(id);
    for (auto& truncation : truncations)
        if (!truncation.file->is_kept)
            OMX_TRY(carry_out(truncation).and_then([&] { return restore_time(*truncation.file); }));
    // A relative seek is atomic, and so shows a sharer that has come in between.
    for (const auto& offset : offsets_) {
        if (offset->restore == Restore::if_undisturbed && offset->actual() != offset->expected) continue;
        struct stat facts{};
        bool is_directory = cached_stat(offset->file.get(), facts) && S_ISDIR(facts.st_mode);
        auto now = is_directory ? offset->seek(offset->original, SEEK_SET)
                                : offset->seek(offset->original - offset->expected, SEEK_CUR);
        if (now != offset->original) return fail(moved_by_others(*offset));
    }
    return check_sharers();  // No lease holds them up.
}

}  // namespace omx

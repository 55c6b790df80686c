#include "supervisor/protection/file_changes.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/host/file_lease.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/process/shared_files.h"

namespace omx {
namespace {

std::string path_of_appended(const AppendedFile& file) { return link_of_descriptor(file.path.get()); }

std::string moved_by_others(const TrackedOffset& offset) {
    return fmt::format("another process has moved its offset in {}", link_of_descriptor(offset.file.get()));
}

struct Truncation {
    AppendedFile* file;
    UniqueFd fd;
    std::unique_ptr<FileLease> lease;  // Null if the file is open elsewhere.
};

Truncation prepare_truncation(AppendedFile& file, FileId id, const FileChanges::Borrow& borrow) {
    auto fd = borrow(file.number);
    struct stat facts{};
    bool is_open = fd && fstat(fd.get(), &facts) == 0 && FileId{facts.st_dev, facts.st_ino} == id &&
                   SharedFiles::may_write(fd.get());
    if (!is_open)
        fd.reset(open(fmt::format("/proc/self/fd/{}", file.path.get()).c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
    auto lease = fd ? FileLease::take(fd.get(), F_WRLCK) : nullptr;
    if (lease && !is_open) file.watch->explain_open();
    return {&file, std::move(fd), std::move(lease)};
}

}  // namespace

bool AppendedFile::is_written_by_others() const {
    struct stat facts{};
    return watch->uses().is_written || fstat(path.get(), &facts) < 0 || facts.st_size != expected;
}

TrackedOffset* FileChanges::track_offset(UniqueFd file) {
    for (auto& known : offsets_)
        if (syscall(SYS_kcmp, getpid(), getpid(), KCMP_FILE, file.get(), known->file.get()) == 0) return known.get();
    auto offset = lseek(file.get(), 0, SEEK_CUR);
    if (offset < 0 || offsets_.size() == kMostFiles) return nullptr;
    return offsets_.emplace_back(std::make_unique<TrackedOffset>(std::move(file), offset, offset)).get();
}

AppendedFile* FileChanges::find(FileId id) {
    auto found = appended_.find(id);
    return found == appended_.end() ? nullptr : &found->second;
}

AppendedFile* FileChanges::track_size(int file, FileId id, int64_t size, PrivateFiles& private_files) {
    if (appended_.size() == kMostFiles) return nullptr;
    UniqueFd path(open(fmt::format("/proc/self/fd/{}", file).c_str(), O_PATH | O_CLOEXEC));
    auto watch = path ? private_files.watch(file) : nullptr;
    if (!watch) return nullptr;
    return &(appended_[id] = {.path = std::move(path), .watch = std::move(watch), .original = size, .expected = size});
}

void FileChanges::rely_on(const std::vector<Sleeper>& sleepers, int file) {
    bool can_only_write = (fcntl(file, F_GETFL) & O_ACCMODE) == O_WRONLY;
    for (const auto& sleeper : sleepers) {
        auto is_known = [&](const Sharer& known) {
            return known.process.pid() == sleeper.pid() && known.can_only_write == can_only_write;
        };
        if (std::ranges::none_of(sharers_, is_known))
            sharers_.push_back({sleeper, link_of_descriptor(file), can_only_write});
    }
}

std::string FileChanges::Sharer::complaint() const {
    return fmt::format("another process ({}) shares {} with it, and has run", process.pid().value, path);
}

Status FileChanges::check_sharers() const {
    for (const auto& sharer : sharers_)
        if (sharer.process.has_run()) return fail(sharer.complaint());
    return {};
}

std::optional<FileChanges::Intrusion> FileChanges::find_intrusion(bool is_at_rest) {
    for (auto& [id, file] : appended_) {
        if (file.expected == file.original) continue;
        if (auto uses = file.watch->uses(); uses.is_opened || uses.is_met)
            return Intrusion{fmt::format("another process has opened {}", path_of_appended(file))};
        if (is_at_rest && file.is_written_by_others())
            return Intrusion{fmt::format("another process has written to {}", path_of_appended(file)), file.number};
    }
    for (const auto& offset : offsets_)
        if (is_at_rest && offset->actual() != offset->expected) return Intrusion{moved_by_others(*offset)};
    for (const auto& sharer : sharers_)
        if (!sharer.can_only_write && sharer.process.has_run()) return Intrusion{sharer.complaint()};
    return std::nullopt;
}

Status FileChanges::roll_back(const Borrow& borrow) {
    // What these have done so far is found below. From now on they have to sleep.
    std::erase_if(sharers_,
                  [](auto& each) { return each.can_only_write && TaskStatus(each.process.pid()).has_ended(); });
    for (auto& sharer : sharers_)
        if (sharer.can_only_write) sharer.process = Sleeper(sharer.process.pid());
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    std::vector<Truncation> truncations;
    for (auto& [id, file] : appended_) {
        if (file.expected == file.original) continue;
        if (!truncations.emplace_back(prepare_truncation(file, id, borrow)).lease)
            return fail(fmt::format("another process has opened {}", path_of_appended(file)));
    }
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    for (const auto& [file, fd, lease] : truncations)
        if (ftruncate(fd.get(), file->original) < 0) return fail_errno(path_of_appended(*file));
    // A relative seek is atomic, and so shows a sharer that has come in between.
    for (const auto& offset : offsets_) {
        struct stat facts{};
        bool is_directory = fstat(offset->file.get(), &facts) == 0 && S_ISDIR(facts.st_mode);
        auto now = is_directory ? lseek(offset->file.get(), offset->original, SEEK_SET)
                                : lseek(offset->file.get(), offset->original - offset->expected, SEEK_CUR);
        if (now != offset->original) return fail(moved_by_others(*offset));
    }
    return check_sharers();  // No lease holds them up.
}

std::vector<int> FileChanges::descriptors() const {
    std::vector<int> all;
    all.reserve(offsets_.size());
    for (const auto& offset : offsets_) all.push_back(offset->file.get());
    return all;
}

}  // namespace omx

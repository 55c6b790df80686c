#include "supervisor/protection/file_changes.h"

#include <sys/inotify.h>

#include "supervisor/host/file_lease.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/process/shared_files.h"

namespace omx {
namespace {

constexpr uint32_t kWritersEvents = IN_OPEN | IN_CLOSE_WRITE;

std::string path_of_appended(const AppendedFile& file) { return link_of_descriptor(file.path.get()); }

// An outsider's open may look like the guest's own. Then its read or its close shows it, or else the lease.
std::string intrusion_into(AppendedFile& file, bool compares_sizes) {
    if (file.watch->events() & ~(file.is_reopened ? kWritersEvents : 0))
        return fmt::format("another process has opened {}", path_of_appended(file));
    struct stat facts{};
    if (compares_sizes && (fstat(file.path.get(), &facts) < 0 || facts.st_size != file.expected))
        return fmt::format("another process has written to {}", path_of_appended(file));
    return {};
}

UniqueFd open_to_truncate(AppendedFile& file, FileId id, const FileChanges::Borrow& borrow) {
    auto own = borrow(file.number);
    struct stat facts{};
    if (own && fstat(own.get(), &facts) == 0 && FileId{facts.st_dev, facts.st_ino} == id &&
        SharedFiles::may_write(own.get()))
        return own;
    file.is_reopened = true;
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", file.path.get()).c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace

TrackedOffset* FileChanges::track_offset(UniqueFd file) {
    HomePid self(getpid());
    for (auto& known : offsets_)
        if (is_same_open_file(self, file.get(), self, known->file.get())) return known.get();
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

std::optional<FileChanges::Intrusion> FileChanges::find_intrusion(bool compares_sizes) {
    for (auto& [id, file] : appended_) {
        if (file.expected == file.original) continue;
        if (auto what = intrusion_into(file, compares_sizes); !what.empty()) return Intrusion{id, what};
    }
    return std::nullopt;
}

Status FileChanges::roll_back(const Borrow& borrow) {
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    struct Truncation {
        AppendedFile* file;
        UniqueFd fd;
        std::unique_ptr<FileLease> lease;
    };
    std::vector<Truncation> truncations;
    for (auto& [id, file] : appended_) {
        if (file.expected == file.original) continue;
        auto fd = open_to_truncate(file, id, borrow);
        auto lease = fd ? FileLease::take(fd.get(), F_WRLCK) : nullptr;
        if (!lease) return fail(fmt::format("another process has opened {}", path_of_appended(file)));
        truncations.push_back({&file, std::move(fd), std::move(lease)});
    }
    auto moved_by_others = [](const TrackedOffset& offset) {
        return fail(fmt::format("another process has moved its offset in {}", link_of_descriptor(offset.file.get())));
    };
    if (auto intrusion = find_intrusion(true)) return fail(intrusion->what);
    for (const auto& offset : offsets_)
        if (offset->actual() != offset->expected) return moved_by_others(*offset);
    for (const auto& [file, fd, lease] : truncations)
        if (ftruncate(fd.get(), file->original) < 0) return fail_errno(path_of_appended(*file));
    // A relative seek is atomic, and so shows a sharer that has come in between.
    for (const auto& offset : offsets_) {
        struct stat facts{};
        bool is_directory = fstat(offset->file.get(), &facts) == 0 && S_ISDIR(facts.st_mode);
        auto now = is_directory ? lseek(offset->file.get(), offset->original, SEEK_SET)
                                : lseek(offset->file.get(), offset->original - offset->expected, SEEK_CUR);
        if (now != offset->original) return moved_by_others(*offset);
    }
    return {};
}

std::vector<int> FileChanges::descriptors() const {
    std::vector<int> all;
    all.reserve(offsets_.size());
    for (const auto& offset : offsets_) all.push_back(offset->file.get());
    return all;
}

}  // namespace omx

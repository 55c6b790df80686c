#include "supervisor/saving/restore/changed_files.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>
#include <set>

#include "loader/os/access_time.h"
#include "loader/procfs/maps.h"
#include "protocol/base/stderr.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

// By how many bytes it has grown. The error says how else it has changed.
Result<uint64_t> growth_of(const SavedDataFile& data, TransferMeter& meter) {
    UniqueFd file(open(data.path.text().c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    if (!file) return std::unexpected(Error{errno == ENOENT ? "it is missing" : std::strerror(errno), errno});
    keep_access_time(file.get());
    auto now = change_stamp_of(file.get());
    if (!now) return std::unexpected(now.error());
    if (data.stamp.proves_unchanged(*now)) return 0;
    if (now->bytes < data.stamp.bytes)
        return fail(fmt::format("it has shrunk from {} to {} bytes", data.stamp.bytes, now->bytes));
    auto digest = checksum_of_file(file.get(), data.stamp.bytes, meter);
    if (!digest) return std::unexpected(digest.error());
    if (*digest != data.digest) return fail("its content has changed");
    return now->bytes - data.stamp.bytes;
}

Status check_path(const SavedPath& saved) {
    struct stat facts{};
    auto path = saved.path.text();
    if (path.starts_with("/proc/")) return {};
    if (lstat(path.c_str(), &facts) < 0) return fail(errno == ENOENT ? "it is missing" : std::strerror(errno));
    if (saved.listed_inode && saved.listed_inode != facts.st_ino)
        return fail("the job is in the middle of listing it, and it is another directory now");
    return {};
}

Result<std::string> move_end_aside(const SavedDataFile& data) {
    constexpr size_t kStep = 1 << 20;
    auto path = data.path.text();
    UniqueFd file(open(path.c_str(), O_RDWR | O_CLOEXEC)), rest;
    std::string name;
    for (int number = 1; file && !rest && (number == 1 || errno == EEXIST); number++) {
        name = number == 1 ? path + ".cut" : fmt::format("{}.cut-{}", path, number);
        rest.reset(open(name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, data.mode & DEFFILEMODE));
    }
    if (!rest) return fail(std::strerror(errno));
    Bytes buffer(kStep);
    Status copied;
    ssize_t got = 0;
    for (uint64_t at = 0;
         copied && (got = pread(file.get(), buffer.data(), kStep, static_cast<off_t>(data.stamp.bytes + at))) > 0;
         at += static_cast<uint64_t>(got))
        copied = write_fully(rest.get(), View(buffer).first(static_cast<size_t>(got)), at);
    if (copied && (got < 0 || fsync(rest.get()) < 0 || ftruncate(file.get(), static_cast<off_t>(data.stamp.bytes)) < 0))
        copied = fail(std::strerror(errno));
    if (!copied) return unlink(name.c_str()), std::unexpected(copied.error());
    return name;
}

}  // namespace

Result<ChangedFiles> ChangedFiles::check(const SavedJob& job, bool may_truncate, TransferMeter& meter) {
    ChangedFiles changed;
    std::set<std::string> lines;
    auto complain = [&](const RawText& path, std::string_view why) {
        lines.insert(fmt::format("\n  {}: {}", printable(path.text()), why));
    };
    bool has_rebooted = job.machine.boot_id != describe_machine().boot_id;
    meter.begin("its files are compared");
    for (const auto& process : job.processes)
        if (auto there = process.is_zombie ? Status() : check_path({process.directory}); !there)
            complain(process.directory, there.error().what);
    for (const auto& object : job.objects) {
        if (const auto* path = std::get_if<SavedPath>(&object))
            if (auto there = check_path(*path); !there) complain(path->path, there.error().what);
        const auto* data = std::get_if<SavedDataFile>(&object);
        if (!data) continue;
        auto growth = growth_of(*data, meter);
        if (growth == 0U) continue;
        // If its directory is gone too, so are files that the job had closed.
        bool is_lost_in_reboot = !growth && growth.error().code == ENOENT &&
                                 (has_rebooted || is_shared_memory_file(data->path.text())) &&
                                 check_path({RawText(std::filesystem::path(data->path.text()).parent_path().string())});
        if (data->has_copy && (is_lost_in_reboot || is_semaphore_file(data->path.text())))
            changed.deleted_.push_back(data);
        else if (!growth)
            complain(data->path, growth.error().what);
        else if (data->is_output && may_truncate)
            changed.grown_.push_back(data);
        else
            complain(data->path,
                     fmt::format("it has grown by {} bytes{}", *growth,
                                 data->is_output ? "; --truncate-outputs moves those into a file beside it" : ""));
    }
    if (lines.empty()) return changed;
    std::string list = "files of the job have changed since it was saved:";
    for (const auto& line : lines) list += line;
    return fail(list);
}

Status ChangedFiles::recreate(SaveReader& reader, TransferMeter& meter) const {
    for (const auto* data : deleted_) {
        auto path = data->path.text();
        if (is_semaphore_file(path)) unlink(path.c_str());
        UniqueFd file(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
        if (!file) return fail_errno(printable(path));
        auto made = reader.read_pages(data->copy, meter,
                                      [&](uint64_t at, View pages) { return write_fully(file.get(), pages, at); });
        if (made &&
            (ftruncate(file.get(), static_cast<off_t>(data->stamp.bytes)) < 0 || fchmod(file.get(), data->mode) < 0))
            made = fail(std::strerror(errno));
        if (!made) return unlink(path.c_str()), fail(fmt::format("{}: {}", printable(path), made.error().what));
    }
    return {};
}

Status ChangedFiles::truncate() const {
    for (const auto* data : grown_) {
        auto path = printable(data->path.text());
        auto rest = move_end_aside(*data);
        if (!rest) return fail(fmt::format("{} cannot be truncated: {}", path, rest.error().what));
        // The line would land in the very file otherwise.
        struct stat ours{}, its{};
        if (fstat(STDERR_FILENO, &ours) == 0 && stat(data->path.text().c_str(), &its) == 0 &&
            FileId{ours.st_dev, ours.st_ino} == FileId{its.st_dev, its.st_ino})
            continue;
        print_to_stderr("omxsup: {} is cut to {} bytes, and the rest is in {}\n", path, data->stamp.bytes,
                        printable(*rest));
    }
    return {};
}

}  // namespace omx

#include "supervisor/saving/restore/changed_files.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/os/access_time.h"
#include "supervisor/saving/file/file_digests.h"
#include "supervisor/saving/file/save_claim.h"

namespace omx {
namespace {

// By how many bytes it has grown. The error says how else it has changed.
Result<uint64_t> growth_of(const SavedDataFile& data, TransferMeter& meter) {
    UniqueFd file(open(data.path.text().c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    if (!file) return std::unexpected(Error{errno == ENOENT ? "it is missing" : std::strerror(errno), errno});
    keep_access_time(file.get());
    auto now = OMX_VALUE(change_stamp_of(file.get()));
    if (data.stamp.proves_unchanged(now)) return 0;
    if (now.bytes < data.stamp.bytes)
        return fail(fmt::format("it has shrunk from {} to {} bytes", data.stamp.bytes, now.bytes));
    auto digest = OMX_VALUE(checksum_of_file(file.get(), data.stamp.bytes, meter));
    if (digest != data.digest) return fail("its content has changed");
    return now.bytes - data.stamp.bytes;
}

Status check_path(const SavedPath& saved, const FileTerms& terms) {
    struct stat facts{};
    auto path = saved.path.text();
    if (path.starts_with("/proc/")) return {};
    if (lstat(path.c_str(), &facts) < 0)
        return fail(errno == ENOENT ? "it is missing, and has to be made again" : std::strerror(errno));
    if (saved.listed_inode && saved.listed_inode != facts.st_ino && !terms.accepted.contains(real_path_of(path)))
        return fail("the job is in the middle of listing it, and it is another directory now");
    return {};
}

// Beside the output, the job itself might take the rest for one of its results.
Result<std::string> move_end_aside(const SavedDataFile& data, const std::string& save_file) {
    constexpr size_t kStep = 1 << 20, kLongestName = 100;
    std::filesystem::path path = data.path.text();
    UniqueFd file(open(path.c_str(), O_RDWR | O_CLOEXEC)), rest;
    auto stem = fmt::format("{}.{}.cut", save_file, path.filename().string().substr(0, kLongestName));
    std::string name;
    for (int number = 1; file && !rest && (number == 1 || errno == EEXIST); number++) {
        name = number == 1 ? stem : fmt::format("{}-{}", stem, number);
        rest.reset(open(name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
    }
    if (!rest) return file ? fail_errno(printable(name)) : fail(std::strerror(errno));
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

Result<ChangedFiles> ChangedFiles::check(SavedJob& job, FileTerms terms, TransferMeter& meter) {
    ChangedFiles changed(job, std::move(terms));
    std::set<std::string> lines;
    auto note = [&](const RawText& path, const Status& checked) {
        if (!checked) lines.insert(fmt::format("\n  {}: {}", printable(path.text()), checked.error().what));
    };
    meter.begin("its files are compared");
    for (const auto& process : job.processes)
        if (!process.is_zombie) note(process.directory, check_path({process.directory}, changed.terms_));
    for (uint32_t object = 0; object < job.objects.size(); object++) {
        if (const auto* path = std::get_if<SavedPath>(&job.objects[object]))
            note(path->path, check_path(*path, changed.terms_));
        if (const auto* data = std::get_if<SavedDataFile>(&job.objects[object])) {
            auto path = data->path;
            note(path, changed.check_data_file(object, meter));
        }
    }
    if (lines.empty()) return changed;
    std::string list = "files of the job have changed since it was saved:";
    for (const auto& line : lines) list += line;
    return fail(
        list +
        "\nput them back, or let the job go on with a file as it is now, and at its old offset, by --accept PATH");
}

Status ChangedFiles::check_data_file(uint32_t object, TransferMeter& meter) {
    const auto& data = std::get<SavedDataFile>(job_.objects[object]);
    auto path = data.path.text();
    auto growth = growth_of(data, meter);
    if (growth == 0U) return {};
    bool is_accepted = terms_.accepted.contains(real_path_of(path));
    // If its directory is gone too, so are files that the job had closed.
    bool is_lost = !growth && growth.error().code == ENOENT &&
                   (is_accepted || ((has_rebooted_ || is_shared_memory_file(path)) &&
                                    access(std::filesystem::path(path).parent_path().c_str(), F_OK) == 0));
    auto last_line = job_.notes.last_line.text();
    if (data.has_copy && (is_lost || is_semaphore_file(path)))
        deleted_.push_back(data);
    else if (data.is_output && growth == last_line.size() && has_text_at(path, data.stamp.bytes, last_line))
        with_last_line_.push_back(data);
    else if (is_accepted)
        return accept(object, growth ? Error() : growth.error());
    else
        return growth ? on_growth(object, *growth) : std::unexpected(growth.error());
    return {};
}

Status ChangedFiles::on_growth(uint32_t object, uint64_t bytes) {
    const auto& data = std::get<SavedDataFile>(job_.objects[object]);
    auto refuse = [&](std::string_view more) { return fail(fmt::format("it has grown by {} bytes{}", bytes, more)); };
    if (!data.is_output) return refuse("");
    const auto& shared = job_.notes.shared_outputs;
    auto sharing = std::ranges::find(shared, object, &SharedOutput::object);
    auto appends = [&](const SavedOpenFile& file) { return file.object == object && (file.flags & O_APPEND); };
    // Otherwise the job would overwrite the new part anyway.
    bool may_be_shared = sharing != shared.end() || std::ranges::any_of(job_.files, appends);
    if (may_be_shared && !terms_.has_run_on) {
        constexpr std::string_view kOthers = ", which the job has not written";
        if (!terms_.may_truncate || !is_written_at_end(object)) return refuse(kOthers);
        notices_.push_back(fmt::format("{} has grown by {} bytes{}; they stay, and it goes on behind them",
                                       printable(data.path.text()), bytes, kOthers));
        go_on_at_end(object, data.stamp.bytes + bytes);
        return {};
    }
    if (!others_) others_.emplace(std::vector<SavedProcess>{{.home_pid = getpid()}});
    if ((sharing != shared.end() && sharing->has_other_writer) ||
        others_->writers_of(data.path.text()) == Writers::others)
        return refuse(
            fmt::format(", and is not cut because a process outside the job has had it open for writing too; if the "
                        "new part is the job's, cut the file to {} bytes yourself",
                        data.stamp.bytes));
    if (!terms_.may_truncate) return refuse("; --truncate-outputs moves those into a file beside the save");
    grown_.push_back(data);
    return {};
}

Status ChangedFiles::accept(uint32_t object, const Error& change) {
    auto data = std::get<SavedDataFile>(job_.objects[object]);
    struct stat facts{};
    bool is_missing = change.code == ENOENT;
    if (!is_missing && (change.code || stat(data.path.text().c_str(), &facts) < 0 || !S_ISREG(facts.st_mode)))
        return std::unexpected(change);
    auto bytes = static_cast<uint64_t>(facts.st_size);
    if (bytes < data.stamp.bytes && is_mapped(object))
        return fail(change.what + ", and cannot be accepted so because the job has mapped it");
    go_on_at_end(object, bytes);
    if (!is_missing) return {};
    notices_.push_back(fmt::format("{} is missing, so the job gets an empty file", printable(data.path.text())));
    data.stamp.bytes = 0;
    if (data.is_output)
        deleted_.push_back(std::move(data));
    else
        job_.objects[object] = SavedUnnamedFile{.name = RawText("missing"), .mode = data.mode};
    return {};
}

bool ChangedFiles::is_mapped(uint32_t object) const {
    return std::ranges::any_of(job_.processes, [&](const SavedProcess& process) {
        return std::ranges::count(Image::decode(process.image).value_or(Image()).files, object, &FileKey::handle) > 0;
    });
}

bool ChangedFiles::is_written_at_end(uint32_t object) const {
    auto end = std::get<SavedDataFile>(job_.objects[object]).stamp.bytes;
    return !is_mapped(object) && std::ranges::all_of(job_.files, [&](const SavedOpenFile& file) {
        int access = file.flags & O_ACCMODE;
        return file.object != object || access == O_RDONLY || (file.flags & O_APPEND) ||
               (access == O_WRONLY && std::cmp_equal(file.offset, end));
    });
}

// A writer must neither overwrite what is there now, nor leave a hole.
void ChangedFiles::go_on_at_end(uint32_t object, uint64_t bytes) {
    auto end = std::get<SavedDataFile>(job_.objects[object]).stamp.bytes;
    for (auto& file : job_.files) {
        bool is_at_end = std::cmp_equal(file.offset, end) || std::cmp_greater(file.offset, bytes);
        if (file.object == object && (file.flags & O_ACCMODE) != O_RDONLY && is_at_end)
            file.offset = static_cast<int64_t>(bytes);
    }
}

Status ChangedFiles::recreate(SaveReader& reader, TransferMeter& meter) const {
    for (const auto& data : deleted_) {
        auto path = data.path.text();
        std::error_code error;
        std::filesystem::create_directories(std::filesystem::path(path).parent_path(), error);
        if (is_semaphore_file(path)) unlink(path.c_str());
        UniqueFd file(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
        if (!file) return fail_errno(printable(path));
        auto made = reader.fill_file(file.get(), data.stamp.bytes, data.copy, meter);
        if (made && fchmod(file.get(), data.mode) < 0) made = fail(std::strerror(errno));
        if (!made) return unlink(path.c_str()), fail(fmt::format("{}: {}", printable(path), made.error().what));
    }
    return {};
}

Status ChangedFiles::truncate() {
    for (const auto& data : with_last_line_) {
        auto path = data.path.text();
        std::error_code error;
        if (std::filesystem::file_size(path, error) != data.stamp.bytes + job_.notes.last_line.bytes.size())
            return fail(printable(path) + " has changed during the restore");
        if (::truncate(path.c_str(), static_cast<off_t>(data.stamp.bytes)) < 0) return fail_errno(printable(path));
    }
    for (const auto& data : grown_) {
        auto path = printable(data.path.text());
        auto rest = move_end_aside(data, terms_.save_file);
        if (!rest) return fail(fmt::format("{} cannot be truncated: {}", path, rest.error().what));
        notices_.push_back(
            fmt::format("{} is cut to {} bytes, and the rest is in {}", path, data.stamp.bytes, printable(*rest)));
    }
    return {};
}

}  // namespace omx

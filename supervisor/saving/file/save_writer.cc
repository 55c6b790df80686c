#include "supervisor/saving/file/save_writer.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/image/image_check.h"
#include "loader/procfs/maps.h"
#include "supervisor/saving/file/file_digests.h"
#include "supervisor/saving/file/save_claim.h"

namespace omx {

Status check_save_target(const std::string& path) {
    auto real = real_path_of(path);
    struct stat facts{};
    if (std::error_code error; std::filesystem::is_directory(real, error))
        return fail("it is a directory; give the name of a file");
    if (path.empty() || path.ends_with('/')) return fail("it is not the name of a file");
    if (access(real.parent_path().c_str(), W_OK | X_OK) < 0) return fail_errno("its directory");
    if (stat(real.c_str(), &facts) < 0) return errno == ENOENT ? Status() : fail(std::strerror(errno));
    if (!S_ISREG(facts.st_mode)) return fail("it is not a regular file");
    if (!(facts.st_mode & S_IWUSR)) return fail("it is read-only");
    for (int fd : {STDOUT_FILENO, STDERR_FILENO})
        if (cached_id_of(fd) == FileId{facts.st_dev, facts.st_ino}) return fail("it is the command's own output");
    if (facts.st_size == 0 || is_save_file(real)) return {};
    return fail("it exists, and is not a file of `omxsup save`; remove it or choose another name");
}

Result<std::unique_ptr<SaveWriter>> SaveWriter::open(const std::string& path, const std::string& updated_job) {
    auto writer = std::make_unique<SaveWriter>(real_path_of(path));
    if (auto usable = check_save_target(path); !usable) return writer->failure(usable.error().what);
    auto file = updated_job.empty() ? fail("") : open_save_file(writer->path_, O_RDWR);
    struct stat facts{};
    // Another link is somebody's way to keep that save.
    bool may_update = file && fstat(file->get(), &facts) == 0 && facts.st_nlink == 1 && !(facts.st_mode & 077);
    auto earlier = may_update ? SaveReader::read(std::move(*file)) : fail("");
    OMX_TRY(earlier && earlier->job().id == updated_job ? writer->begin_update(std::move(*earlier)) : writer->create());
    return writer;
}

std::unexpected<Error> SaveWriter::failure(std::string_view reason) const {
    return fail(fmt::format("cannot write {}: {}", printable(path_), reason));
}

Status SaveWriter::create() {
    auto directory = std::filesystem::path(path_).parent_path();
    file_.reset(::open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, S_IRUSR | S_IWUSR));
    if (auto name = (directory / ".omxsup-save-XXXXXX").string(); !file_) {
        file_.reset(mkostemp(name.data(), O_CLOEXEC));
        if (file_) temporary_path_ = name;
    }
    if (!file_) return failure(std::strerror(errno));
    fchmod(file_.get(), S_IRUSR | S_IWUSR);  // The umask may have taken these too.
    return {};
}

Status SaveWriter::begin_update(SaveReader reader) {
    file_.reset(fcntl(reader.fd(), F_DUPFD_CLOEXEC, 0));
    auto header = earlier_.emplace(std::move(reader)).header();
    const auto& digests = earlier_->job().digests;
    is_taken_.resize(header.file_bytes / kPage);
    for (uint32_t slot = 1; slot < digests.size(); slot++)
        if (digests[slot] != PageDigest()) slots_[digests[slot]] = slot, is_taken_[slot] = true;
    for (uint64_t at = 0; at < header.manifest_bytes; at += kPage) is_taken_[(header.manifest_at + at) / kPage] = true;
    header.is_being_updated = true;
    return put_header(header);
}

SaveWriter::~SaveWriter() {
    if (!temporary_path_.empty()) unlink(temporary_path_.c_str());
    if (!earlier_ || is_committed_) return;
    auto header = earlier_->header();
    header.is_being_updated = false;
    if (ftruncate(file_.get(), static_cast<off_t>(header.file_bytes)) == 0) std::ignore = put_header(header);
}

// The first of so many consecutive free slots.
uint64_t SaveWriter::take_slots(uint64_t count) {
    while (first_free_ < is_taken_.size() && is_taken_[first_free_]) first_free_++;
    uint64_t first = first_free_;
    for (uint64_t slot = first; slot < first + count && slot < is_taken_.size(); slot++)
        if (is_taken_[slot]) first = slot + 1;
    is_taken_.resize(std::max(is_taken_.size(), first + count));
    for (uint64_t slot = first; slot < first + count; slot++) is_taken_[slot] = true;
    return first;
}

Status SaveWriter::write(View bytes, uint64_t offset) {
    constexpr uint64_t kFlushBytes = 8 << 20;
    if (offset + bytes.size() > SaveHeader::kMostFileBytes) return failure("it would exceed the limit of 1 TiB");
    if (auto written = write_fully(file_.get(), bytes, offset); !written) return failure(written.error().what);
    written_bytes_ += bytes.size(), unflushed_bytes_ += bytes.size();
    // The disk works while the next pages are read.
    if (unflushed_bytes_ >= kFlushBytes)
        unflushed_bytes_ = 0, sync_file_range(file_.get(), 0, 0, SYNC_FILE_RANGE_WRITE);
    return {};
}

Status SaveWriter::add(PageRuns& runs, uint64_t at, View pages, Zeroes zeroes) {
    static const auto of_zeroes = checksum_of(Bytes(kPage));
    PageRuns fresh;
    for (uint64_t offset = 0; offset < pages.size(); offset += kPage) {
        auto digest = checksum_of(pages.subspan(offset, kPage));
        if (zeroes == Zeroes::skipped && digest == of_zeroes) continue;
        auto& slot = slots_[digest];
        if (!slot) append_page(fresh, offset, slot = static_cast<uint32_t>(take_slots(1)));
        if (slot >= digests_.size()) digests_.resize(slot + 1);
        digests_[slot] = digest;
        append_page(runs, at + offset, slot);
    }
    for (const auto& run : fresh) OMX_TRY(write(pages.subspan(run.at, run.count * kPage), run.slot * kPage));
    return {};
}

// All that was written before is on the disk first.
Status SaveWriter::put_header(const SaveHeader& header) {
    if (earlier_ && fdatasync(file_.get()) < 0) return failure(std::strerror(errno));
    OMX_TRY(write(header.encode(), 0));
    return fsync(file_.get()) == 0 ? Status() : failure(std::strerror(errno));
}

Status SaveWriter::put_in_place() {
    auto directory = std::filesystem::path(path_).parent_path();
    for (int attempt = 0; temporary_path_.empty(); attempt++) {
        auto name = (directory / fmt::format(".omxsup-save-{}-{}", getpid(), attempt)).string();
        auto link = fmt::format("/proc/self/fd/{}", file_.get());
        if (linkat(AT_FDCWD, link.c_str(), AT_FDCWD, name.c_str(), AT_SYMLINK_FOLLOW) == 0) temporary_path_ = name;
        if (temporary_path_.empty() && errno != EEXIST) return failure(std::strerror(errno));
    }
    if (rename(temporary_path_.c_str(), path_.c_str()) < 0) return failure(std::strerror(errno));
    temporary_path_.clear();
    UniqueFd entries(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    return !entries || fsync(entries.get()) == 0 || errno == EINVAL ? Status() : failure(std::strerror(errno));
}

Status SaveWriter::commit(SavedJob& job, JobFate fate) {
    job.digests = digests_;
    auto manifest = job.encode();
    // Nobody must find out only after a reboot that the file cannot be read.
    if (auto sound = SavedJob::decode(manifest, SaveHeader::kVersion); !sound) return std::unexpected(sound.error());
    if (manifest.size() > SaveHeader::kMostManifestBytes) return failure("the job's memory has too many pieces");
    SaveHeader header{.is_being_updated = earlier_.has_value(), .manifest_bytes = manifest.size(), .fate = fate};
    manifest.resize(whole_pages(manifest.size()));
    header.manifest_at = take_slots(manifest.size() / kPage) * kPage;
    header.manifest_checksum = checksum_of(manifest);
    header.file_bytes = std::max(digests_.size() * kPage, header.manifest_at + manifest.size());
    OMX_TRY(write(manifest, header.manifest_at));
    // Once this header may be on the disk, the new pages must stay.
    is_committed_ = true;
    OMX_TRY(put_header(header));
    if (!earlier_) return put_in_place();
    header.is_being_updated = false;
    return ftruncate(file_.get(), static_cast<off_t>(header.file_bytes)) == 0 ? put_header(header) : Status();
}

}  // namespace omx

#include "supervisor/saving/file/save_reader.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {

void append_page(PageRuns& runs, uint64_t at, uint32_t slot) {
    bool goes_on = !runs.empty() && runs.back().at + runs.back().count * kPage == at &&
                   runs.back().slot + runs.back().count == slot;
    goes_on ? void(runs.back().count++) : runs.push_back({at, slot, 1});
}

Result<UniqueFd> open_save_file(const std::string& path, int access) {
    UniqueFd file(::open(path.c_str(), access | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    struct stat facts{};
    if (!file || fstat(file.get(), &facts) < 0) return fail(std::strerror(errno));
    if (!S_ISREG(facts.st_mode)) return fail("it is not a regular file");
    if (facts.st_uid != geteuid())
        return fail(
            fmt::format("it belongs to user {}, and would run that user's code with your rights", facts.st_uid));
    if (facts.st_mode & (S_IWGRP | S_IWOTH))
        return fail("other users can write to it; if you are sure that none has, use `chmod 600` on it");
    if (flock(file.get(), (access == O_RDONLY ? LOCK_SH : LOCK_EX) | LOCK_NB) < 0 && errno == EWOULDBLOCK)
        return fail("another command is saving to it or restoring from it");
    return file;
}

Result<SaveReader> SaveReader::open(const std::string& path) {
    auto file = open_save_file(path, O_RDONLY);
    return file ? read(std::move(*file)) : std::unexpected(file.error());
}

Result<SaveReader> SaveReader::read(UniqueFd file) {
    auto stamp = OMX_VALUE(change_stamp_of(file.get()));
    Bytes bytes(std::min(stamp.bytes, kPage));
    OMX_TRY(read_fully(file.get(), bytes, 0));
    auto header = OMX_VALUE(SaveHeader::decode(bytes, stamp.bytes));
    bytes.resize(whole_pages(header.manifest_bytes));
    OMX_TRY(read_fully(file.get(), bytes, header.manifest_at));
    if (checksum_of(bytes) != header.manifest_checksum) return fail("it is damaged: its manifest has a wrong checksum");
    auto job = SavedJob::decode(View(bytes).first(header.manifest_bytes), header.version);
    if (!job) return fail("it is damaged: " + job.error().what);
    if (job->digests.size() > header.file_bytes / kPage) return fail("it is damaged: it lacks pages");
    return SaveReader(std::move(file), header, std::move(*job));
}

void SaveReader::mark(JobFate fate) const {
    struct stat facts{};
    if (header_.version == 1 || fstat(fd(), &facts) < 0 || !(facts.st_mode & S_IWUSR)) return;
    UniqueFd file(::open(fmt::format("/proc/self/fd/{}", fd()).c_str(), O_WRONLY | O_CLOEXEC | O_DSYNC));
    std::ignore = pwrite(file.get(), &fate, sizeof fate, SaveHeader::kFateAt);
}

bool is_save_file(const std::string& path) {
    UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NOFOLLOW));
    std::string magic(SaveHeader::kMagic.size(), ' ');
    return read_fully(file.get(), std::as_writable_bytes(std::span(magic)), 0) && magic == SaveHeader::kMagic;
}

void mark_save(const std::string& path, const std::string& job_id, JobFate fate) {
    if (auto reader = SaveReader::open(path); reader && reader->job().id == job_id) reader->mark(fate);
}

uint64_t SaveReader::page_bytes() const {
    return (job_.digests.size() - static_cast<size_t>(std::ranges::count(job_.digests, PageDigest()))) * kPage;
}

Status SaveReader::read_pages(const PageRuns& runs, TransferMeter& meter, const Sink& sink) {
    constexpr uint32_t kPagesAtOnce = 64;
    Bytes buffer(runs.empty() ? 0 : kPagesAtOnce * kPage);
    for (const auto& run : runs) {
        for (uint32_t done = 0; done < run.count; done += kPagesAtOnce) {
            auto pages = std::span(buffer).first(std::min(kPagesAtOnce, run.count - done) * kPage);
            uint32_t slot = run.slot + done;
            OMX_TRY(read_fully(fd(), pages, slot * kPage));
            for (size_t at = 0; at < pages.size(); at += kPage, slot++) {
                if (checksum_of(pages.subspan(at, kPage)) != job_.digests[slot])
                    return fail(fmt::format("it is damaged: the page at byte {} has a wrong checksum", slot * kPage));
                is_checked_[slot] = true;
            }
            OMX_TRY(sink(run.at + done * kPage, pages));
            OMX_TRY(meter.add(pages.size()));
        }
    }
    return {};
}

Status SaveReader::fill_file(int file, uint64_t bytes, const PageRuns& runs, TransferMeter& meter) {
    OMX_TRY(read_pages(runs, meter, [file](uint64_t at, View pages) { return write_fully(file, pages, at); }));
    return ftruncate(file, static_cast<off_t>(bytes)) == 0 ? Status() : fail(std::strerror(errno));
}

Status SaveReader::check_rest(TransferMeter& meter) {
    PageRuns rest;
    for (uint32_t slot = 0; slot < job_.digests.size(); slot++)
        if (!is_checked_[slot] && job_.digests[slot] != PageDigest()) append_page(rest, slot * kPage, slot);
    return read_pages(rest, meter, [](uint64_t, View) { return Status(); });
}

}  // namespace omx

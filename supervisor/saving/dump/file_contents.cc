#include "supervisor/saving/dump/file_contents.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "loader/dump/guest_capture.h"
#include "loader/image/image_check.h"
#include "loader/os/access_time.h"
#include "protocol/base/stderr.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

constexpr uint64_t kReadBytes = 1 << 18, kSmallFileBytes = 16 << 20, kInstalledFileBytes = 256 << 20;

bool lies_below(std::string_view path, std::initializer_list<std::string_view> directories) {
    return std::ranges::any_of(directories, [&](auto directory) { return path.starts_with(directory); });
}

Status store_file(int fd, const Ranges& ranges, uint64_t file_bytes, PageRuns& runs, SaveWriter& writer,
                  TransferMeter& meter, SaveWriter::Zeroes zeroes = SaveWriter::Zeroes::skipped) {
    Bytes buffer(kReadBytes);
    for (auto [at, end] : ranges) {
        for (end = std::min(end, file_bytes); at < end; at += kReadBytes) {
            auto data = zeroes == SaveWriter::Zeroes::skipped ? lseek(fd, static_cast<off_t>(at), SEEK_DATA) : 0;
            if (data < 0 && errno == ENXIO) break;
            at = std::max(at, static_cast<uint64_t>(std::max<off_t>(data, 0)) / kPage * kPage);
            if (at >= end) break;
            auto bytes = std::min(kReadBytes, end - at);
            auto pages = std::span(buffer).first(whole_pages(bytes));
            std::ranges::fill(pages.subspan(bytes), std::byte{0});
            OMX_TRY(read_fully(fd, pages.first(bytes), at));
            OMX_TRY(writer.add(runs, at, pages, zeroes));
            OMX_TRY(meter.add(pages.size()));
        }
    }
    return {};
}

}  // namespace

Status store_memory(HomeTid tid, const std::vector<PageRange>& ranges, uint64_t origin, PageRuns& runs,
                    SaveWriter& writer, TransferMeter& meter) {
    using enum SaveWriter::Zeroes;
    auto source = OMX_VALUE(PageSource::open(tid, ranges));
    for (;;) {
        const auto run = OMX_VALUE(source.next(kReadBytes));
        if (!run) return {};
        if (run->bytes.empty()) continue;
        const bool is_of_file = std::ranges::upper_bound(ranges, run->address, {}, &PageRange::end)->of_file;
        OMX_TRY(writer.add(runs, run->address - origin, run->bytes, is_of_file ? kept : skipped));
        OMX_TRY(meter.add(run->bytes.size()));
    }
}

bool is_name_service_cache(std::string_view path) {
    return lies_below(path, {"/var/lib/sss/mc/", "/var/cache/nscd/", "/var/db/nscd/", "/var/lib/nscd/", "/run/nscd/"});
}

// It reads through an open file of its own, which shares neither the job's offset nor its locks.
Result<uint32_t> FileContents::add(Use use, int fd, SavedObject object) {
    struct stat facts{};
    fstat(fd, &facts);
    auto [known, is_new] = indices_.try_emplace({use, {{facts.st_dev, facts.st_ino}}}, objects_.size());
    if (!is_new) return known->second;
    UniqueFd file(open(fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) return fail_errno("which cannot be read");
    keep_access_time(file.get());
    auto bytes = static_cast<uint64_t>(facts.st_size);
    if (auto* data = std::get_if<SavedDataFile>(&object)) data->mode = facts.st_mode & ALLPERMS;
    if (auto* library = std::get_if<SavedLibrary>(&object)) library->bytes = bytes;
    if (auto* unnamed = std::get_if<SavedUnnamedFile>(&object))
        unnamed->bytes = bytes, unnamed->mode = facts.st_mode & ALLPERMS;
    objects_.push_back(std::move(object));
    sources_[known->second].file = std::move(file);
    return known->second;
}

Result<uint32_t> FileContents::add_data_file(int fd, const std::string& path, bool is_output) {
    auto index = add(Use::data, fd, SavedDataFile{.path = RawText(path)});
    if (index) std::get<SavedDataFile>(objects_[*index]).is_output |= is_output;
    return index;
}

Result<uint32_t> FileContents::add_unnamed_file(int fd, const std::string& link) {
    constexpr std::string_view kMemfd = "/memfd:";
    SavedUnnamedFile file;
    if (link.starts_with(kMemfd)) {
        file.name = RawText(link.substr(kMemfd.size(), link.rfind(' ') - kMemfd.size()));
        file.seals = static_cast<uint32_t>(std::max(0, fcntl(fd, F_GET_SEALS)));
    } else {
        file.directory = RawText(std::filesystem::path(link).parent_path().string());
    }
    return add(Use::unnamed, fd, file);
}

Result<uint32_t> FileContents::add_mapped_file(int fd, const MapsEntry& mapping, bool is_code) {
    struct stat facts{};
    fstat(fd, &facts);
    auto bytes = static_cast<uint64_t>(facts.st_size);
    bool is_output = mapping.shared && !(mapping.traits & trait::never_written);
    if (!is_output && is_name_service_cache(mapping.path)) return add_whole_library(fd, mapping.path);
    bool is_installed = lies_below(mapping.path, {"/usr/", "/lib", "/etc/", "/opt/", "/var/cache/"});
    bool is_copied =
        is_code || (is_installed && bytes <= kInstalledFileBytes) || (!mapping.shared && bytes <= kSmallFileBytes);
    if (is_output || !is_copied || indices_.contains({Use::data, {{facts.st_dev, facts.st_ino}}}))
        return add_data_file(fd, mapping.path, is_output);
    auto index = add(Use::library, fd, SavedLibrary{.path = RawText(mapping.path)});
    if (auto* ranges = index ? &sources_[*index].ranges : nullptr)
        *ranges = united(*ranges, {{mapping.offset, mapping.offset + (mapping.end - mapping.start)}});
    return index;
}

Result<uint32_t> FileContents::add_whole_library(int fd, const std::string& path) {
    auto index = add(Use::library, fd, SavedLibrary{.path = RawText(path)});
    if (index) sources_[*index].ranges = {{0, std::get<SavedLibrary>(objects_[*index]).bytes}};
    return index;
}

std::optional<uint32_t> FileContents::find_unnamed_file(const MapsEntry& mapping) const {
    for (const auto& [key, index] : indices_)
        if (key.first == Use::unnamed && key.second.numbers.inode == mapping.inode &&
            is_mapped_there(sources_.at(index).file.get(), mapping))
            return index;
    return std::nullopt;
}

uint32_t FileContents::add_shared_memory(HomeTid tid, const MapsEntry& mapping, const Ranges& holes) {
    MountView mounts(tid);
    auto [known, is_new] = indices_.try_emplace({Use::memory, MappedFileId::of(mapping, mounts)}, objects_.size());
    if (is_new) objects_.emplace_back(SavedUnnamedFile{.name = RawText(kSharedMemoryName), .mode = ACCESSPERMS});
    auto& bytes = std::get<SavedUnnamedFile>(objects_[known->second]).bytes;
    bytes = std::max(bytes, mapping.offset + (mapping.end - mapping.start));
    for (auto [start, end] : without({{mapping.start, mapping.end}}, holes))
        sources_[known->second].windows.push_back({mapping.offset + (start - mapping.start), end - start, start, tid});
    return known->second;
}

Status FileContents::write_data_file(SavedDataFile& data, Source& source, SaveWriter& writer, TransferMeter& meter) {
    auto stamp = OMX_VALUE(change_stamp_of(source.file.get()));
    data.stamp = stamp;
    // A store through a mapping need not change any time stamp.
    data.stamp.is_distinct &= !data.is_output;
    auto before = earlier_.find(data.path.text());
    data.digest = OMX_VALUE(before != earlier_.end() && before->second->stamp.proves_unchanged(stamp) && !data.is_output
                                ? before->second->digest
                                : checksum_of_file(source.file.get(), stamp.bytes, meter));
    data.has_copy = stamp.bytes <= kSmallFileBytes && lies_below(data.path.text(), {"/tmp/", "/dev/shm/", "/run/"});
    data.has_copy |= data.is_output && is_shared_memory_file(data.path.text());
    if (auto path = data.path.text();
        path.starts_with("/dev/shm/") && !(data.has_copy && is_shared_memory_file(path))) {
        meter.clear();
        print_to_stderr("omxsup: warning: a restore needs {}, which a reboot deletes; keep a copy of it\n",
                        printable(path));
    }
    if (!data.has_copy) return {};
    return store_file(source.file.get(), {{0, stamp.bytes}}, stamp.bytes, data.copy, writer, meter);
}

Status FileContents::write(SaveWriter& writer, TransferMeter& meter) {
    if (writer.earlier())
        for (const auto& object : writer.earlier()->objects)
            if (const auto* data = std::get_if<SavedDataFile>(&object)) earlier_[data->path.text()] = data;
    for (auto& [index, source] : sources_) {
        int fd = source.file.get();
        if (auto* data = std::get_if<SavedDataFile>(&objects_[index])) {
            if (auto written = write_data_file(*data, source, writer, meter); !written)
                return fail(fmt::format("{}: {}", printable(data->path.text()), written.error().what));
        } else if (auto* library = std::get_if<SavedLibrary>(&objects_[index])) {
            OMX_TRY(
                store_file(fd, source.ranges, library->bytes, library->pages, writer, meter, SaveWriter::Zeroes::kept));
        } else {
            auto& file = std::get<SavedUnnamedFile>(objects_[index]);
            if (source.file) OMX_TRY(store_file(fd, {{0, file.bytes}}, file.bytes, file.pages, writer, meter));
            std::ranges::sort(source.windows, {}, &Window::offset);
            uint64_t done = 0;
            for (auto [offset, bytes, address, tid] : source.windows) {
                auto skipped = std::min(bytes, done - std::min(done, offset));
                if (skipped < bytes)
                    OMX_TRY(store_memory(tid, {{address + skipped, address + bytes, true}}, address - offset,
                                         file.pages, writer, meter));
                done = std::max(done, offset + bytes);
            }
        }
    }
    return {};
}

std::vector<SharedOutput> FileContents::shared_outputs(const OutsideHolders& outside) const {
    std::vector<SharedOutput> shared;
    for (const auto& [index, source] : sources_) {
        const auto* data = std::get_if<SavedDataFile>(&objects_[index]);
        auto writers = data && data->is_output ? outside.writers_of(data->path.text()) : Writers::none;
        if (writers != Writers::none) shared.push_back({index, writers == Writers::others});
    }
    return shared;
}

Status FileContents::sync_outputs() const {
    for (const auto& [index, source] : sources_) {
        const auto* data = std::get_if<SavedDataFile>(&objects_[index]);
        if (data && data->is_output && fsync(source.file.get()) < 0 && errno != EINVAL)
            return fail_errno(fmt::format("its output {} cannot be written to the disk", printable(data->path.text())));
    }
    return {};
}

void FileContents::sync_file_systems(const std::vector<SavedProcess>& processes) const {
    std::set<dev_t> synced;
    auto sync_once = [&](const UniqueFd& file) {
        // Its errors may be those of any file there.
        if (struct stat facts{}; file && fstat(file.get(), &facts) == 0 && synced.insert(facts.st_dev).second)
            syncfs(file.get());
    };
    for (const auto& process : processes)
        sync_once(UniqueFd(open(process.directory.text().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)));
    for (const auto& [index, source] : sources_)
        if (const auto* data = std::get_if<SavedDataFile>(&objects_[index]); data && data->is_output)
            sync_once(source.file);
}

}  // namespace omx

#include "supervisor/mm/large_mappings.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>

#include "supervisor/base/bus_guard.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/base/mounted_files.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/fs/metadata_server.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/process/outsiders.h"
#include "supervisor/session/job_report.h"

namespace omx {

using namespace mapping;

namespace {

bool is_zero(View data) {
    return data[0] == std::byte{0} && std::memcmp(data.data(), data.data() + 1, data.size() - 1) == 0;
}

// On tmpfs a store through a mapping may leave the file's times alone.
bool has_silent_writer(int fd) {
    struct statfs system{};
    if (fstatfs(fd, &system) < 0 || system.f_type != TMPFS_MAGIC) return false;
    UniqueFd own(open(fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    return own && somebody_has_it_to_write(own.get());
}

}  // namespace

// The kernel does not count the first descriptor of a memfd as a writer, and a file server gives no leases.
bool may_map_copy(int file, Features features) {
    struct stat facts{};
    if (is_steady(file)) return true;
    return features.has(Feature::large_mappings) && fstat(file, &facts) == 0 && S_ISREG(facts.st_mode) &&
           std::cmp_greater(facts.st_size, kMaxSharedBytes) && facts.st_nlink > 0 &&
           (fcntl(file, F_GETFL) & O_ACCMODE) == O_RDONLY &&
           (SharedFiles::one_page_cache(file) ? !somebody_has_it_to_write(file)
                                              : is_ordinary_file(file) || export_handle_of(file, facts));
}

LargeMappings::LargeMappings(const JobSetup& setup, Loop& loop, Link& link, SharedFiles& shared, KeptFiles& kept,
                             JobReport& report)
    : setup_(setup), link_(link), shared_(shared), kept_(kept), report_(report), next_check_(loop, [this] {
          check_copies();
      }) {
    link.lead_each_by(FrameType::mapping, [this] { return stale_copies(); });
}

// ---- writable mappings ----

bool LargeMappings::read(const SharedFiles::File& file, uint64_t offset) {
    if (file.segment >= 0) return shared_.segments().read(file.segment, data_, offset);
    return pread(file.fd.get(), data_.data(), data_.size(), static_cast<off_t>(offset)) == std::ssize(data_);
}

bool LargeMappings::apply(const Fill& fill) {
    constexpr uint64_t kPieceBytes = 1 << 20, kMaxSkippedBytes = 64 << 20;
    auto* file = shared_.find(fill.handle);
    if (!file || fill.offset >= file->large_bytes) return false;
    Filling content{fill.handle, fill.offset};
    uint64_t left = file->large_bytes - fill.offset;
    while (content.data.empty() && content.zeroes < std::min(left, kMaxSkippedBytes)) {
        data_.resize(std::min(kPieceBytes, left - content.zeroes));
        if (!read(*file, fill.offset + content.zeroes)) {
            SharedFiles::end(*file, link_, "a file that it maps shared can't be read");
            content.zeroes = left;
        } else if (is_zero(data_)) {
            content.zeroes += data_.size();
        } else {
            content.data = data_;
        }
    }
    Bytes body;
    codec::append<FromHome>(body, content);
    link_.send(FrameType::mapping, 0, View(body), Link::Priority::bulk);
    return true;
}

// False if the stores are lost. That does not count for a file that has shrunk, or a segment that nobody has any more.
bool LargeMappings::store(SharedFiles::File& file, const Stores& stores) {
    if (file.segment >= 0) {
        data_.resize(stores.data.size());
        if (!read(file, stores.offset)) return true;
        stores.apply_to(data_.data());
        return shared_.segments().write(file.segment, stores.offset, data_);
    }
    shared_.check_large(file, link_);
    bool is_stored = touch_mapped([&] { stores.apply_to(file.memory + stores.offset); });
    auto now = key_of(file.fd.get()).value_or(FileKey());
    file.mtime_ns = now.mtime_ns;
    return is_stored || now.bytes < stores.offset + stores.data.size();
}

bool LargeMappings::apply(const Stores& stores) {
    auto* file = shared_.find(stores.handle);
    if (!file || !file->writable || !file->large_bytes || !stores.fits(file->large_bytes)) return false;
    if (store(*file, stores) || std::exchange(last_failed_, file->handle) == file->handle) return true;
    report_.say(fmt::format("stores to {} are lost: is its disk full?",
                            file->fd ? link_of_descriptor(file->fd.get()) : "a segment"));
    SharedFiles::end(*file, link_, "a file that it maps shared can't be written");
    return true;
}

// ---- read-only copies ----

Bytes LargeMappings::stale_copies() {
    Bytes body;
    if (!setup_.node_features.has(Feature::large_mappings)) return body;
    for (auto& copy : kept_.large_copies()) {
        if (!next_check_.is_set()) next_check_.ring_in(std::chrono::seconds(1));
        auto fd = copy.fd.lock();
        if (!fd || copy.is_reported) continue;
        auto now = key_of(fd->get()).value_or(copy.key);
        copy.is_reported = copy.is_stale |= now.bytes != copy.key.bytes || now.mtime_ns != copy.key.mtime_ns;
        if (copy.is_stale) codec::append<FromHome>(body, Stale{copy.key.device, copy.key.inode, copy.key.mtime_ns});
    }
    return body;
}

// A report is repeated, because a guest may have been about to map the file.
void LargeMappings::check_copies() {
    for (auto& copy : kept_.large_copies()) {
        if (auto fd = copy.fd.lock()) copy.is_stale |= has_silent_writer(fd->get());
        copy.is_reported = false;
    }
    if (link_.fd() >= 0) link_.send_leader();
}

}  // namespace omx

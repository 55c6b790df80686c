#include "supervisor/base/slow_io/directly_used_file.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <map>

#include "loader/os/mount_kinds.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/files/requests.h"
#include "supervisor/base/slow_io/file_threads.h"

namespace omx {
namespace {

std::multimap<HomePid, std::pair<FileId, std::weak_ptr<DirectlyUsedFile>>> exported_files;

void tell_mount_of_traffic(int fd, files::DirectTraffic traffic) {
    if (traffic.bytes) ioctl(fd, files::kCountTraffic, &traffic);
}

}  // namespace

bool is_export_mount(uint64_t device) { return MountView().of_device(device).is_export; }

std::shared_ptr<DirectlyUsedFile> DirectlyUsedFile::of_descriptor(HomePid pid, int pidfd, int number) {
    auto& threads = FileThreads::of_this_process();
    int copy = -1;
    struct stat file{};
    Facts facts;
    threads.run_now([&] {
        copy = static_cast<int>(syscall(SYS_pidfd_getfd, threads.copy_of(pidfd).get(), number, 0));
        if (copy < 0 || !cached_stat(copy, file)) return;
        // lseek would wait for a call that has the offset locked.
        const DescriptorInfo info(copy);
        facts = {{file.st_dev, file.st_ino}, file.st_uid, file.st_gid, fcntl(copy, F_GETFL)};
        facts.offset = info.offset();
        if (info.text().empty()) file.st_mode = 0;
    });
    if (copy < 0) return nullptr;
    auto held = std::make_shared<DirectlyUsedFile>(pid, copy, facts);
    if (!S_ISREG(file.st_mode) || !is_export_mount(file.st_dev)) return nullptr;
    std::erase_if(exported_files, [](const auto& each) { return each.second.second.expired(); });
    exported_files.emplace(pid, std::pair(facts.id, std::weak_ptr(held)));
    return held;
}

bool DirectlyUsedFile::is_held_for(HomePid pid, FileId id) {
    auto [first, end] = exported_files.equal_range(pid);
    return std::any_of(first, end,
                       [&](const auto& each) { return each.second.first == id && !each.second.second.expired(); });
}

// sendfile, splice and copy_file_range stop at the size that the kernel has last seen, so a writer's file is examined.
DirectlyUsedFile::~DirectlyUsedFile() {
    bool may_have_grown = was_used_directly_ && (facts_.flags & O_ACCMODE) != O_RDONLY;
    auto first = [fd = fd_, traffic = files::DirectTraffic{pid_.value, unreported_bytes_}, may_have_grown] {
        tell_mount_of_traffic(fd, traffic);
        if (struct stat file{}; may_have_grown) fstat(fd, &file);
    };
    FileThreads::of_this_process().close_later(facts_.id.device, fd_, first, std::move(done_));
}

// FUSE moves an offset without asking its server.
int64_t DirectlyUsedFile::seek(int64_t distance) const {
    int64_t offset = -1;
    FileThreads::of_this_process().run_now([&] { offset = lseek(fd_, distance, SEEK_CUR); });
    return offset;
}

void DirectlyUsedFile::count(int64_t bytes) {
    constexpr int64_t kMostBytes = int64_t{1} << 60;
    was_used_directly_ = true;
    unreported_bytes_ = std::min(unreported_bytes_ + std::clamp<int64_t>(bytes, 0, kMostBytes), kMostBytes);
}

// One report is under way at a time, and keeps the file open.
void DirectlyUsedFile::report_traffic() {
    if (!unreported_bytes_ || weak_from_this().use_count() > 1) return;
    const files::DirectTraffic traffic{pid_.value, std::exchange(unreported_bytes_, 0)};
    FileThreads::of_this_process().run(
        facts_.id.device, [fd = fd_, traffic] { tell_mount_of_traffic(fd, traffic); }, [self = shared_from_this()] {});
}

}  // namespace omx

#include "remote/exports/client_files.h"

#include <fcntl.h>
#include <sys/random.h>
#include <algorithm>

namespace omx {

using namespace files;

UniqueFd open_again(const ExportedFile& file) {
    UniqueFd again(open(file.link().c_str(), (fcntl(file.fd(), F_GETFL) & ~O_NOFOLLOW) | O_CLOEXEC));
    return again ? std::move(again) : UniqueFd(fcntl(file.fd(), F_DUPFD_CLOEXEC, 0));
}

uint64_t ClientFiles::add(ExportedFile file) {
    std::lock_guard guard(mutex_);
    uint64_t handle = 0;
    if (open_.size() >= kMaxOpenFiles || getrandom(&handle, sizeof handle, 0) != sizeof handle) return 0;
    return handle && open_.emplace(handle, std::move(file)).second ? handle : 0;
}

std::expected<ExportedFile, int> ClientFiles::find(uint64_t handle) {
    std::lock_guard guard(mutex_);
    auto found = open_.find(handle);
    if (found == open_.end()) return std::unexpected(kUnknownHandle);
    return found->second;
}

// An OFD lock's owner ends with its open file. A process has unlocked everything at its close.
void ClientFiles::release(uint64_t handle) {
    std::lock_guard guard(mutex_);
    open_.erase(handle);
    std::erase_if(lockers_, [&](auto& each) { return each.second.handle == handle; });
}

FileResponse ClientFiles::lock(const ExportedFile& file, const FileRequest& request) {
    auto [owner, type, start, length, pid] = request.values;
    struct flock range{.l_type = static_cast<short>(type), .l_whence = SEEK_SET, .l_start = start, .l_len = length};
    auto facts = file.attributes().facts;
    LockerKey key{facts.st_dev, facts.st_ino, owner};
    std::lock_guard guard(mutex_);
    auto locker = lockers_.find(key);
    if (request.op == Op::test_lock) {
        if (fcntl(locker == lockers_.end() ? file.fd() : locker->second.file.get(), F_OFD_GETLK, &range) < 0)
            return {errno};
        // The kernel does not name an OFD lock's holder. It is the one of ours to which that range is not locked so.
        auto holds = [&](auto& each) {
            auto seen = range;
            seen.l_type = F_WRLCK, seen.l_pid = 0;
            return each.first == LockerKey{facts.st_dev, facts.st_ino, std::get<2>(each.first)} && each.first != key &&
                   fcntl(each.second.file.get(), F_OFD_GETLK, &seen) == 0 &&
                   (seen.l_type == F_UNLCK || range.l_type == F_RDLCK);
        };
        auto holder = range.l_pid == -1 ? std::ranges::find_if(lockers_, holds) : lockers_.end();
        return {
            .values = {range.l_type, range.l_start, range.l_len, holder == lockers_.end() ? 0 : holder->second.pid}};
    }
    if (locker == lockers_.end()) {
        if (type == F_UNLCK) return {};
        if (lockers_.size() >= kMaxOpenFiles) return {ENOLCK};
        // The owner may go on to lock for writing through another descriptor.
        UniqueFd own(file.in->rule.is_read_only ? -1 : open(file.link().c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
        locker =
            lockers_.emplace(key, Locker{own ? std::move(own) : open_again(file), request.target.handle, pid}).first;
    }
    if (fcntl(locker->second.file.get(), F_OFD_SETLK, &range) < 0) return {errno};
    if (type == F_UNLCK && start == 0 && length == 0) lockers_.erase(locker);
    return {};
}

}  // namespace omx

#include "supervisor/base/os/file_lease.h"
#include "loader/procfs/descriptor_info.h"
#include "loader/procfs/maps.h"

#include <algorithm>

namespace omx {

std::unique_ptr<FileLease> FileLease::take(int fd, int kind) {
    f_owner_ex owner{};
    if (fcntl(fd, F_GETOWN_EX, &owner) < 0 || owner.pid || fcntl(fd, F_GETSIG) || fcntl(fd, F_GETLEASE) != F_UNLCK)
        return nullptr;
    UniqueFd copy(fcntl(fd, F_DUPFD_CLOEXEC, 3));
    if (!copy) return nullptr;
    std::unique_ptr<FileLease> lease(new FileLease(std::move(copy), kind, owner));
    if (!lease->renew()) return nullptr;
    if (kind == F_WRLCK) write_leases_.insert(lease->fd_.get());
    return lease;
}

bool FileLease::excludes_opens_of(const struct stat& file) {
    return std::ranges::any_of(write_leases_,
                               [&](int fd) { return cached_id_of(fd) == FileId{file.st_dev, file.st_ino}; });
}

FileLease::~FileLease() {
    write_leases_.erase(fd_.get());
    fcntl(fd_.get(), F_SETLEASE, F_UNLCK);
    fcntl(fd_.get(), F_SETOWN_EX, &former_owner_);
}

// The owner comes first, so that no break can be without its signal.
bool FileLease::renew() {
    const f_owner_ex supervisor{.type = F_OWNER_PID, .pid = getpid()};
    return fcntl(fd_.get(), F_SETOWN_EX, &supervisor) == 0 && fcntl(fd_.get(), F_SETLEASE, kind_) == 0;
}

// During a break F_GETLEASE reports what the lease is to become, so only fdinfo tells whether it still exists.
FileLease::State FileLease::state() const {
    if (fcntl(fd_.get(), F_GETLEASE) == kind_) return State::held;
    last_break_ = std::chrono::steady_clock::now();
    return DescriptorInfo(fd_.get()).text().contains("BREAKING") ? State::breaking : State::expired;
}

}  // namespace omx

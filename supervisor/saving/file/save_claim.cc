#include "supervisor/saving/file/save_claim.h"

#include <fcntl.h>

#include <thread>

#include "loader/os/task_status.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

// Each name has a range of its own in the locks of its directory. The length of a lock there is the claimant's pid.
constexpr int kPidBits = 23, kNameBits = 39;

struct flock lock_for(const std::string& name, short type, off_t length) {
    auto hash = checksum_of(std::as_bytes(std::span(name)))[0] >> (64 - kNameBits);
    return {.l_type = type, .l_whence = SEEK_SET, .l_start = static_cast<off_t>(hash << kPidBits), .l_len = length};
}

// 0 if there is no other.
pid_t other_claimant(const UniqueFd& directory, const std::string& name) {
    auto lock = lock_for(name, F_WRLCK, off_t{1} << kPidBits);
    auto start = lock.l_start;
    bool is_claimed =
        fcntl(directory.get(), F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && lock.l_start == start;
    return is_claimed ? static_cast<pid_t>(lock.l_len) : 0;
}

}  // namespace

std::filesystem::path real_path_of(const std::string& path) {
    std::error_code error;
    auto real = std::filesystem::weakly_canonical(std::filesystem::absolute(path, error), error);
    return error ? std::filesystem::path(path) : real;
}

Result<UniqueFd> claim_save_file(const std::string& path) {
    using namespace std::chrono_literals;
    auto real = real_path_of(path);
    auto name = real.filename().string();
    auto deadline = std::chrono::steady_clock::now() + 60s;
    for (;;) {
        UniqueFd directory(open(real.parent_path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
        pid_t other = other_claimant(directory, name);
        if (!other) {
            // A directory takes only shared locks, so two that come together both step back.
            auto own = lock_for(name, F_RDLCK, getpid());
            fcntl(directory.get(), F_OFD_SETLK, &own);
            if (!other_claimant(directory, name)) return directory;
        } else if (!TaskStatus(HomePid(other)).has_ended() || std::chrono::steady_clock::now() > deadline) {
            return fail(fmt::format("the job of process {} saves itself there; choose another file", other));
        }
        directory.reset();
        std::this_thread::sleep_for(std::chrono::microseconds(1000 + getpid() % 7 * 1000));
    }
}

}  // namespace omx

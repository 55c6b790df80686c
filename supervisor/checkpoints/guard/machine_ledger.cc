#include "supervisor/checkpoints/guard/machine_ledger.h"

#include "protocol/base/descriptor_io.h"
#include "supervisor/base/os/cache_directory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cmath>

namespace omx {
namespace {

// The first word is the time until which the link is paid for. Each other one is a supervisor's stored bytes.
constexpr off_t kWordBytes = 8, kLedgerWords = 4096;
constexpr double kBurstSeconds = 10, kLongestDebtSeconds = 86400;
constexpr uint64_t kLastFreeBytes = 16 << 20;

bool lock_words(int file, off_t start, off_t bytes) {
    struct flock lock{.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = bytes};
    return fcntl(file, F_OFD_SETLK, &lock) == 0;
}

bool is_word_locked(int file, off_t start) {
    struct flock lock{.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = start, .l_len = kWordBytes};
    return fcntl(file, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

}  // namespace

// The name has the version of the layout, and the boot: machines may share the directory, and each has its own clock.
std::string MachineLedger::default_path() {
    auto directory = cache_directory();
    if (directory.empty()) return {};
    make_cache_directory(directory);
    return fmt::format("{}/checkpoints-1-{}", directory, first_line("/proc/sys/kernel/random/boot_id"));
}

MachineLedger::~MachineLedger() {
    if (file_ && lock_words(file_.get(), 0, 0)) unlink(path_.c_str());
}

void MachineLedger::open_file() {
    rlimit limit{};
    if (std::exchange(has_tried_, true) || getrlimit(RLIMIT_FSIZE, &limit) < 0 ||
        std::cmp_less(limit.rlim_cur, kLedgerWords * kWordBytes))
        return;
    if (path_.empty()) path_ = default_path();
    UniqueFd file(open(path_.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600));
    struct stat facts{};
    if (!file || fstat(file.get(), &facts) < 0 || !S_ISREG(facts.st_mode) || facts.st_uid != geteuid() ||
        facts.st_nlink != 1 || (facts.st_mode & 077))
        return;
    for (entry_ = kWordBytes; entry_ < kLedgerWords * kWordBytes; entry_ += kWordBytes) {
        if (!lock_words(file.get(), entry_, kWordBytes)) continue;
        file_ = std::move(file);
        std::ignore = pwrite(file_.get(), &stored_, sizeof stored_, entry_);
        return;
    }
}

double MachineLedger::paid_until() {
    open_file();
    double shared = 0;
    bool is_read = file_ && pread(file_.get(), &shared, sizeof shared, 0) == sizeof shared;
    return is_read && std::isfinite(shared) ? shared : paid_until_;
}

bool MachineLedger::is_link_free(double now, double at_risk) {
    return std::min(paid_until() - now, kLongestDebtSeconds) <= kBurstSeconds + kShare * at_risk;
}

// Two supervisors may overwrite each other's booking. A lock would let a stopped one hold up all others.
void MachineLedger::book_link(double now, double seconds) {
    paid_until_ = std::clamp(paid_until(), now, now + kLongestDebtSeconds) + seconds / kShare;
    if (file_) std::ignore = pwrite(file_.get(), &paid_until_, sizeof paid_until_, 0);
}

void MachineLedger::set_stored_bytes(uint64_t bytes) {
    if (std::exchange(stored_, bytes) == bytes) return;
    open_file();
    if (file_) std::ignore = pwrite(file_.get(), &stored_, sizeof stored_, entry_);
}

uint64_t MachineLedger::stored_by_others() {
    open_file();
    std::array<uint64_t, kLedgerWords> words{};
    auto bytes = file_ ? pread(file_.get(), words.data(), sizeof words, 0) : 0;
    uint64_t sum = 0;
    for (off_t at = kWordBytes; at + kWordBytes <= bytes; at += kWordBytes)
        if (auto word = words.at(static_cast<size_t>(at / kWordBytes)); word && is_word_locked(file_.get(), at))
            sum += word;
    return sum;
}

Status MachineLedger::may_store(int file, uint64_t more_bytes, bool keeps_to_share) {
    struct statvfs disk{};
    if (fstatvfs(file, &disk) < 0) return fail_errno("the disk for checkpoints");
    uint64_t free = disk.f_bavail * disk.f_frsize;
    // The job's own output may need the same disk.
    if (free < more_bytes + kLastFreeBytes) return fail("the disk for checkpoints is full");
    if (!keeps_to_share) return {};
    auto stored = stored_ + stored_by_others();
    if (static_cast<double>(stored + more_bytes) > kShare * static_cast<double>(free + stored))
        return fail("checkpoints would take more than a tenth of the free disk space");
    return {};
}

}  // namespace omx

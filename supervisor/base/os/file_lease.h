// A kernel lease (F_SETLEASE) that the supervisor holds. Another process's open of the file waits until it is released,
// and the supervisor gets SIGIO.
#pragma once
#include <fcntl.h>
#include <sys/stat.h>

#include <chrono>
#include <memory>
#include <set>

#include "protocol/base/unique_fd.h"

namespace omx {

class FileLease {
public:
    enum class State {
        held,
        breaking,  // An open waits for it.
        expired,   // The kernel has let that open proceed, after fs.lease-break-time.
    };

    // `kind` is F_WRLCK, which holds up every open, or F_RDLCK, which holds up those for writing. Null if the file is
    // open in such a way already, is another user's, or if the program uses this open file's lease or signal itself.
    static std::unique_ptr<FileLease> take(int fd, int kind);
    ~FileLease();
    FileLease(const FileLease&) = delete;
    FileLease& operator=(const FileLease&) = delete;

    [[nodiscard]] State state() const;
    // Takes an expired lease again. False if the file is still open elsewhere.
    bool renew();

    // Whether this process has a write lease on that file, which its own open would break.
    static bool excludes_opens_of(const struct stat&);
    // When state() has last found a lease of this process broken.
    static std::chrono::steady_clock::time_point last_break() { return last_break_; }

private:
    FileLease(UniqueFd fd, int kind, f_owner_ex owner) : fd_(std::move(fd)), kind_(kind), former_owner_(owner) {}

    UniqueFd fd_;
    int kind_;
    f_owner_ex former_owner_;
    static inline std::set<int> write_leases_;  // Their descriptors.
    static inline std::chrono::steady_clock::time_point last_break_;
};

}  // namespace omx

// While it lives, this thread may read and search only what its user and groups may. A container of root's has lost
// those privileges, so the cache must not use them for it.
#pragma once
#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>

namespace omx {

class PlainAccess {
public:
    PlainAccess() {
        if (syscall(SYS_capget, &header_, before_.data()) < 0 || !has_dropped_any()) return;
        auto fewer = before_;
        fewer[0].effective &= ~kOverrides;
        syscall(SYS_capset, &header_, fewer.data());
    }
    ~PlainAccess() {
        if (has_dropped_any()) syscall(SYS_capset, &header_, before_.data());
    }
    PlainAccess(const PlainAccess&) = delete;
    PlainAccess& operator=(const PlainAccess&) = delete;

    [[nodiscard]] bool has_dropped_any() const { return before_[0].effective & kOverrides; }

private:
    static constexpr unsigned kOverrides = 1 << CAP_DAC_OVERRIDE | 1 << CAP_DAC_READ_SEARCH;

    __user_cap_header_struct header_{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> before_{};
};

}  // namespace omx

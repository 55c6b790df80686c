#include "remote/process/traps/reliable_notifications.h"

#include <sys/utsname.h>

#include <array>
#include <cstdio>
#include <string_view>

namespace omx {

bool has_reliable_notifications(const std::string& release, const std::string& version) {
    constexpr std::string_view kDebian = " Debian ";
    // Debian's release has the number of its ABI in place of the patch level.
    auto at = version.find(kDebian);
    const auto text = at == std::string::npos ? release : version.substr(at + kDebian.size());
    using KernelRelease = std::array<unsigned, 3>;
    KernelRelease kernel{};
    std::ignore = std::sscanf(text.c_str(), "%u.%u.%u", kernel.data(), &kernel[1], &kernel[2]);
    auto is_fixed_since = [&](KernelRelease fixed) {
        return kernel >= fixed && kernel < KernelRelease{fixed[0], fixed[1] + 1, 0};
    };
    return kernel >= KernelRelease{6, 18, 0} || is_fixed_since({6, 12, 53}) || is_fixed_since({6, 1, 156});
}

bool notifications_are_reliable() {
    utsname system{};
    uname(&system);
    return has_reliable_notifications(system.release, system.version);
}

}  // namespace omx

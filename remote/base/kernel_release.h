// For the few features of a kernel that cannot be tried.
#pragma once
#include <sys/utsname.h>

#include <array>
#include <cstdlib>
#include <string>

namespace omx {

// Major and minor number, and patch level.
using KernelRelease = std::array<unsigned long, 3>;

inline KernelRelease kernel_release_in(const std::string& text) {
    KernelRelease release{};
    const char* at = text.c_str();
    for (auto& number : release) {
        char* rest = nullptr;
        number = std::strtoul(at, &rest, 10);
        if (*rest != '.') break;
        at = rest + 1;
    }
    return release;
}

inline bool kernel_is_at_least(unsigned long major, unsigned long minor) {
    utsname system{};
    uname(&system);
    return kernel_release_in(system.release) >= KernelRelease{major, minor, 0};
}

}  // namespace omx

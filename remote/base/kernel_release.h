// For the few features of a kernel that cannot be tried.
#pragma once
#include <sys/utsname.h>

#include <cstdlib>
#include <utility>

namespace omx {

inline bool kernel_is_at_least(unsigned long major, unsigned long minor) {
    utsname system{};
    uname(&system);
    char* rest = nullptr;
    auto first = std::strtoul(system.release, &rest, 10);
    return std::pair(first, std::strtoul(rest + 1, nullptr, 10)) >= std::pair(major, minor);
}

}  // namespace omx

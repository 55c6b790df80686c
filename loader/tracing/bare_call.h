// System calls without libc: for who runs in the memory of another process, whose errno and heap are not its own.
#pragma once
#include "loader/stub/calls.h"

namespace omx {

// The kernel's result: errors are -errno.
template <class... Args>
long bare_call(long number, Args... args) {
    uint64_t a[6] = {(uint64_t)(args)...};
    return omx_call6(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

}  // namespace omx

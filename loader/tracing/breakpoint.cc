#include "loader/tracing/breakpoint.h"

#include <cstddef>

#include "loader/tracing/tracee.h"

namespace omx {
namespace {

constexpr long debug_register(size_t number) {
    return static_cast<long>(offsetof(user, u_debugreg) + number * sizeof(long));
}

constexpr long kDebugAddress = debug_register(0), kDebugStatus = debug_register(6), kDebugControl = debug_register(7);
constexpr long kFirstBreakpoint = 1;  // Its bit in both the status and the control register.

}  // namespace

Breakpoint::Breakpoint(HomeTid tid, uint64_t address)
    : tid_(tid),
      is_set_(address && tracee::request(PTRACE_POKEUSER, tid, kDebugAddress, static_cast<long>(address)) &&
              tracee::request(PTRACE_POKEUSER, tid, kDebugStatus, 0) &&
              tracee::request(PTRACE_POKEUSER, tid, kDebugControl, kFirstBreakpoint)) {}

Breakpoint::~Breakpoint() {
    if (is_set_) tracee::request(PTRACE_POKEUSER, tid_, kDebugControl, 0);
}

bool Breakpoint::was_hit() const {
    long status = is_set_ ? ptrace(PTRACE_PEEKUSER, tid_.value, kDebugStatus, 0L) : 0;
    return status != -1 && (status & kFirstBreakpoint);
}

}  // namespace omx

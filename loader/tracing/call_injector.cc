#include "loader/tracing/call_injector.h"

#include <sys/uio.h>

#include "loader/tracing/tracee.h"

namespace omx {

int64_t CallInjector::make(long number, const Arguments& words) {
    user_regs_struct regs{};
    is_gone_ = is_gone_ || !tracee::registers(tid_, regs);
    regs.rip = instruction_, regs.rax = static_cast<uint64_t>(number), regs.orig_rax = ~uint64_t{0};
    std::tie(regs.rdi, regs.rsi, regs.rdx, regs.r10, regs.r8, regs.r9) =
        std::tuple_cat(std::bit_cast<std::array<uint64_t, 6>>(words));
    is_gone_ = is_gone_ || !make_call_(tid_, regs) || !tracee::registers(tid_, regs);
    return is_gone_ ? -ESRCH : static_cast<int64_t>(regs.rax);
}

int64_t CallInjector::note(std::string_view doing, int64_t result) {
    if (result < 0 && failure_) failure_ = fail_errno(doing, static_cast<int>(-result));
    return result;
}

uint64_t CallInjector::put_bytes(View bytes, size_t offset) {
    // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): the kernel only reads it.
    iovec from{const_cast<std::byte*>(bytes.data()), bytes.size()};
    iovec to{reinterpret_cast<void*>(scratch(offset)), bytes.size()};
    if (process_vm_writev(tid_.value, &from, 1, &to, 1, 0) != std::ssize(bytes)) note("writing its memory", -EFAULT);
    return scratch(offset);
}

void CallInjector::read(std::span<std::byte> into) {
    iovec to{into.data(), into.size()}, from{reinterpret_cast<void*>(scratch_), into.size()};
    if (process_vm_readv(tid_.value, &to, 1, &from, 1, 0) != std::ssize(into)) note("reading its memory", -EFAULT);
}

CallInjector CallInjector::for_thread(HomeTid tid) const {
    CallInjector other(tid, instruction_, make_call_);
    other.scratch_ = scratch_;
    return other;
}

}  // namespace omx

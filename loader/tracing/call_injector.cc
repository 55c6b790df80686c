#include "loader/tracing/call_injector.h"

#include <sys/uio.h>

#include "loader/tracing/tracee.h"
#include "protocol/recorder/precondition.h"

namespace omx {

CallInjector::CallInjector(CallRunner& runner, HomeTid tid, uint64_t instruction)
    : runner_(&runner), tid_(tid), instruction_(instruction) {
    OMX_EXPECT(instruction != 0, tid.value);
}

void CallInjector::prepare(const SystemCall& next) {
    user_regs_struct regs{};
    is_gone_ = is_gone_ || !tracee::registers(tid_, regs);
    if (is_gone_) return;
    OMX_EXPECT(is_64_bit(regs), tid_.value);
    point_at_call(regs, instruction_, next.nr, next.args);
    is_gone_ = !tracee::set_registers(tid_, regs);
}

int64_t CallInjector::result() {
    user_regs_struct regs{};
    is_gone_ = is_gone_ || !tracee::registers(tid_, regs);
    return is_gone_ ? -ESRCH : static_cast<int64_t>(regs.rax);
}

int64_t CallInjector::call(const SystemCall& next) {
    prepare(next);
    is_gone_ = is_gone_ || !runner_->run_call(tid_, instruction_);
    return result();
}

std::vector<int64_t> CallInjector::call_all(const SystemCalls& calls) {
    std::vector<int64_t> results;
    for (const auto& next : calls)
        results.push_back(next.may_fail ? call(next) : note(next.doing, failure_ ? call(next) : -ECANCELED));
    return results;
}

int64_t CallInjector::begin_and_interrupt(const SystemCall& next) {
    prepare(next);
    is_gone_ = is_gone_ || !runner_->reach_call_stop(tid_);
    stop_where_calls_restart();
    return result();
}

std::optional<int> CallInjector::stop_where_calls_restart() {
    auto status = is_gone_ ? std::nullopt : runner_->stop_where_calls_restart(tid_);
    is_gone_ = !status;
    return status;
}

int64_t CallInjector::note(std::string_view doing, int64_t result) {
    if (result < 0 && failure_) failure_ = fail_errno(doing, static_cast<int>(-result));
    return result;
}

uint64_t CallInjector::put_bytes(View bytes, size_t offset) {
    OMX_EXPECT(scratch_ != 0 || !status(), tid_.value);
    // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): the kernel only reads it.
    iovec from{const_cast<std::byte*>(bytes.data()), bytes.size()};
    iovec to{reinterpret_cast<void*>(scratch(offset)), bytes.size()};
    if (process_vm_writev(tid_.value, &from, 1, &to, 1, 0) != std::ssize(bytes)) note("writing its memory", -EFAULT);
    return scratch(offset);
}

void CallInjector::get_bytes(std::span<std::byte> into) {
    OMX_EXPECT(scratch_ != 0 || !status(), tid_.value);
    iovec to{into.data(), into.size()}, from{reinterpret_cast<void*>(scratch_), into.size()};
    if (process_vm_readv(tid_.value, &to, 1, &from, 1, 0) != std::ssize(into)) note("reading its memory", -EFAULT);
}

CallInjector CallInjector::for_thread(HomeTid tid) const {
    CallInjector other(*runner_, tid, instruction_);
    other.scratch_ = scratch_;
    return other;
}

}  // namespace omx

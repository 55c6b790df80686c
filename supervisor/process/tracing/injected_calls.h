// Lets a stopped thread make calls with its signals blocked, and puts it back as it was.
#pragma once
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

class InjectedCalls {
public:
    InjectedCalls(DeputyInjector& injector, HomeTid tid, uint64_t instruction)
        : injector_(injector), tid_(tid), instruction_(instruction) {
        is_alive_ = tracee::registers(tid, before_) && tracee::signal_mask(tid, mask_) &&
                    tracee::set_signal_mask(tid, ~uint64_t{0});
    }
    ~InjectedCalls() {
        if (is_alive_ && tracee::set_registers(tid_, before_)) tracee::set_signal_mask(tid_, mask_);
    }
    InjectedCalls(const InjectedCalls&) = delete;
    InjectedCalls& operator=(const InjectedCalls&) = delete;

    Result<int> make(const char* name, uint64_t nr, uint64_t first, uint64_t second = 0, uint64_t third = 0,
                     uint64_t fourth = 0) {
        auto call = before_;
        call.rip = instruction_, call.orig_rax = ~uint64_t{0};
        call.rax = nr, call.rdi = first, call.rsi = second, call.rdx = third, call.r10 = fourth, call.r8 = call.r9 = 0;
        is_alive_ = is_alive_ && injector_.make_call(tid_, call) && tracee::registers(tid_, call);
        auto result = is_alive_ ? static_cast<int64_t>(call.rax) : -ESRCH;
        return result < 0 ? fail_errno(name, static_cast<int>(-result)) : Result<int>(static_cast<int>(result));
    }
    [[nodiscard]] bool is_alive() const { return is_alive_; }
    [[nodiscard]] uint64_t stack() const { return before_.rsp; }

private:
    DeputyInjector& injector_;
    HomeTid tid_;
    uint64_t instruction_, mask_ = 0;
    user_regs_struct before_{};
    bool is_alive_ = false;
};

}  // namespace omx

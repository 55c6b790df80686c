// Makes system calls in a stopped thread, one at a time, with their data in scratch memory of its process.
#pragma once
#include <optional>

#include "loader/image/system_call.h"
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

// How a tracer runs a stopped thread, and what it does about the other stops on the way. Each method fails if the
// thread is ending, or if another thread has executed a program in its place.
class CallRunner {
public:
    virtual ~CallRunner() = default;
    virtual bool reach_call_stop(HomeTid) = 0;
    // The kernel restarts an interrupted call only where it looks at signals. Returns the wait status of such a stop.
    virtual std::optional<int> stop_where_calls_restart(HomeTid) = 0;
    // From the system call instruction at which the thread stands to the end of that call.
    virtual bool run_call(HomeTid tid, uint64_t) { return reach_call_stop(tid) && reach_call_stop(tid); }
};

// The thread must be in a ptrace stop with its signals blocked, and not at the entry of a call. Its registers are lost.
class CallInjector {
public:
    // `instruction` is the address of a system call instruction.
    CallInjector(CallRunner&, HomeTid, uint64_t instruction);

    // The kernel's result. Once the thread is gone it is -ESRCH.
    int64_t call(const SystemCall&);
    int64_t call(uint32_t nr, auto... words) { return call({nr, {static_cast<uint64_t>(words)...}}); }
    // The same, but the first failure is remembered, and no call follows it.
    int64_t require(std::string_view doing, uint32_t nr, auto... words) {
        return note(doing, failure_ ? call(nr, words...) : -ECANCELED);
    }
    // Requires those that must not fail, and returns all results.
    std::vector<int64_t> call_all(const SystemCalls&);
    // Begins a call and interrupts it at once. The thread is then at a stop where calls restart.
    int64_t begin_and_interrupt(const SystemCall&);
    // The thread makes this call when it runs next.
    void prepare(const SystemCall&);
    std::optional<int> stop_where_calls_restart();

    // A runner may have freed the thread's record by then.
    [[nodiscard]] bool is_gone() const { return is_gone_; }
    [[nodiscard]] Status status() const { return is_gone_ ? fail("it has ended") : failure_; }

    void use_scratch(uint64_t address) { scratch_ = address; }
    [[nodiscard]] uint64_t scratch(size_t offset = 0) const { return scratch_ + offset; }
    // Returns the address.
    uint64_t put_bytes(View, size_t offset = 0);
    uint64_t put(const auto& value, size_t offset = 0) {
        return put_bytes(std::as_bytes(std::span(&value, 1)), offset);
    }
    void get_bytes(std::span<std::byte>);
    template <class T>
    T get() {
        T value{};
        get_bytes(std::as_writable_bytes(std::span(&value, 1)));
        return value;
    }

    // For another thread of the process, or of a fork.
    [[nodiscard]] CallInjector for_thread(HomeTid) const;
    [[nodiscard]] HomeTid tid() const { return tid_; }

private:
    int64_t result();
    int64_t note(std::string_view doing, int64_t result);

    CallRunner* runner_;
    HomeTid tid_;
    uint64_t instruction_, scratch_ = 0;
    Status failure_;
    bool is_gone_ = false;
};

}  // namespace omx

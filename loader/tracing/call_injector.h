// Makes system calls in a stopped thread, one at a time, with their data in a scratch page of its process.
#pragma once
#include <sys/user.h>

#include <array>
#include <functional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

class CallInjector {
public:
    using Arguments = std::array<int64_t, 6>;
    // Sets the registers, and runs the thread to the end of that call. False: it is gone.
    using MakeCall = std::function<bool(HomeTid, const user_regs_struct&)>;

    // `instruction` is the address of a system call instruction.
    CallInjector(HomeTid tid, uint64_t instruction, MakeCall make_call)
        : tid_(tid), instruction_(instruction), make_call_(std::move(make_call)) {}

    // The kernel's result. Once the thread is gone it is -ESRCH.
    template <class... Words>
    int64_t call(long number, Words... words) {
        return make(number, {static_cast<int64_t>(words)...});
    }
    // The same, but the first failure is remembered, and no call follows it.
    template <class... Words>
    int64_t require(std::string_view doing, long number, Words... words) {
        return note(doing, failure_ ? call(number, words...) : -ECANCELED);
    }
    [[nodiscard]] Status status() const { return is_gone_ ? fail("it has ended") : failure_; }

    void use_scratch(uint64_t page) { scratch_ = page; }
    [[nodiscard]] uint64_t scratch(size_t offset = 0) const { return scratch_ + offset; }
    // Returns the address.
    uint64_t put_bytes(View, size_t offset = 0);
    template <class T>
    uint64_t put(const T& value, size_t offset = 0) {
        return put_bytes(std::as_bytes(std::span(&value, 1)), offset);
    }
    template <class T>
    T get() {
        T value{};
        read(std::as_writable_bytes(std::span(&value, 1)));
        return value;
    }

    // For another thread of the process, or of a fork.
    [[nodiscard]] CallInjector for_thread(HomeTid) const;
    [[nodiscard]] HomeTid tid() const { return tid_; }

private:
    int64_t make(long number, const Arguments&);
    int64_t note(std::string_view doing, int64_t result);
    void read(std::span<std::byte>);

    HomeTid tid_;
    uint64_t instruction_, scratch_ = 0;
    MakeCall make_call_;
    Status failure_;
    bool is_gone_ = false;
};

}  // namespace omx

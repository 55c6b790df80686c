// Makes one system call with patterns in and around its buffers, and records which bytes the call has written.
#pragma once
#include <array>
#include <bit>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "protocol/syscalls/table.h"

namespace omx::test {

enum class Scenario : uint8_t {
    success,      // The call finds what it would wait for.
    error,        // One of its arguments is made wrong.
    disturbed,    // Another thread overwrites the buffers during the wait, and then ends it.
    interrupted,  // That thread overwrites them, and then sends a signal.
};

enum class BufferUse : uint8_t {
    plain,
    read_late,  // The kernel reads it after the wait, so the other thread leaves it alone.
    countdown,  // Which of its bytes get a new value depends on the clock.
};

// A byte that the kernel writes may have had that value before, but not under each of these patterns.
constexpr std::array<uint8_t, 5> kPatterns{0xa5, 0x5a, 0xc3, 0x96, 0xe1};

// What the attempts of one scenario have found.
struct Findings {
    std::vector<int64_t> results;
    // By buffer and offset. An offset may lie in the margin on either side.
    std::map<size_t, std::map<ptrdiff_t, uint8_t>> written;
    const Variant* variant = nullptr;
    int expected_error = 0;
    bool waits = false;
    bool varies = false;
};

class Attempt {
public:
    Attempt(long nr, Scenario scenario, uint8_t pattern, Findings& findings)
        : nr_(nr), scenario_(scenario), pattern_(pattern), findings_(findings) {}
    Attempt(const Attempt&) = delete;
    Attempt& operator=(const Attempt&) = delete;
    // Closes every descriptor above the standard ones.
    ~Attempt();

    template <class T = char>
    T* out(size_t count = 1, BufferUse use = BufferUse::plain) {
        return static_cast<T*>(allocate(count * sizeof(T), use));
    }
    template <class T>
    T* in(const T& value, BufferUse use = BufferUse::plain) {
        auto* buffer = out<T>(1, use);
        *buffer = value;
        return buffer;
    }

    // The call waits until this has been done.
    void waits_for(std::function<void()> event);
    void cleans_up_with(std::function<void()> step) { clean_ups_.push_back(std::move(step)); }
    // The values that the call gives differ from run to run, so only their places are compared.
    Attempt& varying() {
        findings_.varies = true;
        return *this;
    }
    Attempt& expecting(int error) {
        findings_.expected_error = error;
        return *this;
    }

    void call(auto... arguments) { call_with({word(arguments)...}); }
    void call_with(CallArgs);

private:
    struct Buffer {
        std::vector<uint8_t> now;
        std::vector<uint8_t> before;
        BufferUse use = BufferUse::plain;
    };

    static uint64_t word(const void* pointer) { return std::bit_cast<uint64_t>(pointer); }
    static uint64_t word(int64_t number) { return static_cast<uint64_t>(number); }
    static uint64_t word(int number) { return word(int64_t{number}); }
    static uint64_t word(unsigned number) { return number; }
    static uint64_t word(uint64_t number) { return number; }

    void* allocate(size_t bytes, BufferUse);
    [[nodiscard]] int64_t make(const CallArgs&) const;
    int64_t make_beside_thread(const CallArgs&);
    void overwrite_buffers();
    void record_writes();

    long nr_;
    Scenario scenario_;
    uint8_t pattern_;
    Findings& findings_;
    std::deque<Buffer> buffers_;
    std::function<void()> event_;
    std::vector<std::function<void()>> clean_ups_;
};

// Sets a call up and makes it.
struct Probe {
    long nr;
    std::string_view name;
    void (*run)(Attempt&);
};

constexpr const char* kMissingPath = "missing/file";

}  // namespace omx::test

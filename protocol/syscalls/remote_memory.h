// Remote memory: small shared mappings that stay in the deputy while their process is away
// (docs/internals/remote-memory.md). An access to it travels as a futex call with marked arguments.
#pragma once
#include <linux/futex.h>

#include <array>
#include <bit>
#include <cstdint>
#include <optional>
#include <string_view>

namespace omx::remote_memory {

// The deputy has each mapping at a multiple of kStride in a window. Offset 0 stands for no place.
constexpr uint64_t kMaxBytes = 256 << 10, kMaxMappings = 512, kStride = 1 << 20, kWindowBytes = 1 << 30;
// In an image the window is a file on this device.
constexpr uint64_t kDevice = ~uint64_t{0};
constexpr const char* kMemfdName = "omxsup-remote";
// How the reason ends when a guest comes home because remote memory does not suit it.
constexpr std::string_view kStaysWithSharers = "so it is kept together with the processes that share that memory";

// The comments name the operands. All but `futex` return the old content.
enum class AccessKind : uint8_t {
    load,
    store,             // the low and the high word
    update,            // keep, flip, add: the content becomes ((old & keep) ^ flip) + add
    compare_exchange,  // expected, wanted
    futex,             // value, bitset, the time-out in nanoseconds or kNoTimeOut
};
constexpr uint64_t kNoTimeOut = ~uint64_t{0};
using Value = std::array<uint64_t, 2>;

struct Access {
    static constexpr uint16_t kMark = 0x6f6d;
    using Arguments = std::array<uint64_t, 6>;

    uint64_t offset = 0;
    uint32_t futex_operation = 0;
    AccessKind kind = AccessKind::load;
    uint8_t bytes = 0;
    uint16_t mark = kMark;
    std::array<uint64_t, 3> operands{};
    uint32_t robust_word = 0;  // The robust mutex that the thread may hold, with bit 0 for priority inheritance.
    uint32_t excess_ms = 0;    // By how much its accesses have taken more than a quarter of the process's time.

    static std::optional<Access> of(const Arguments& args) {
        auto access = std::bit_cast<Access>(args);
        return access.mark == kMark ? std::optional(access) : std::nullopt;
    }
    [[nodiscard]] Arguments arguments() const { return std::bit_cast<Arguments>(*this); }

    [[nodiscard]] bool may_wait() const {
        constexpr uint32_t kLockPi2 = 13;
        auto command = futex_operation & FUTEX_CMD_MASK;
        return kind == AccessKind::futex && (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET ||
                                             command == FUTEX_LOCK_PI || command == kLockPi2);
    }
    [[nodiscard]] bool is_supported() const {
        constexpr uint64_t kCacheLine = 64;
        auto command = futex_operation & FUTEX_CMD_MASK;
        if (offset > kWindowBytes - sizeof(Value) || robust_word >= kWindowBytes || bytes == 0) return false;
        if (kind <= AccessKind::store) return bytes <= sizeof(Value);
        if (kind != AccessKind::futex)
            return kind < AccessKind::futex && bytes <= 8 && offset % kCacheLine + bytes <= kCacheLine;
        return may_wait() || command == FUTEX_WAKE || command == FUTEX_WAKE_BITSET || command == FUTEX_TRYLOCK_PI ||
               command == FUTEX_UNLOCK_PI;
    }
};

constexpr uint64_t mask_of(uint64_t bytes) { return bytes >= 8 ? ~uint64_t{0} : (uint64_t{1} << 8 * bytes) - 1; }

}  // namespace omx::remote_memory

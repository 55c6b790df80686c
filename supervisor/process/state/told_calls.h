// Calls that a guest's thread has made without waiting for home, and that its deputy has yet to make, in their order (one_way_calls.cc).
#pragma once
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "supervisor/process/parasite/slots.h"

namespace omx {

struct ToldCall {
    using Memory = std::array<char, 48>;     // of a siginfo the kernel keeps no more
    SlotOp op;
    std::optional<Memory> memory{};      // to which an argument is to point
    std::optional<int> opens{};          // the descriptor that the guest has got by it
    unsigned pointer = 1;                // that argument
    std::shared_ptr<UniqueFd> pin{};     // the file that it opens
    // For a call that others follow, depending on its result. It has room for its arguments at an address of the deputy.
    static constexpr size_t kRoomBytes = OMX_PAGE / 4;
    using Then = std::function<std::vector<ToldCall>(int64_t result, View room)>;
    std::function<void(SlotOp&, uint64_t address, std::span<std::byte> room)> prepare{};
    Then then{};
};

struct ToldCalls {
    std::vector<ToldCall> waiting;
    std::vector<ToldCall> posted;        // the first operations in its deputy's slot
    bool are_slow = false;         // some may wait for a file server: see on_told

    bool all_made() const { return waiting.empty() && posted.empty(); }
    // The last signal mask among those that are posted.
    std::optional<uint64_t> posted_mask() const {
        std::optional<uint64_t> mask;
        for (const auto& call : posted)
            if (call.op.nr == SYS_rt_sigprocmask && call.memory) std::memcpy(&mask.emplace(), call.memory->data(), sizeof(uint64_t));
        return mask;
    }
    bool may_wait() const { return are_slow && !all_made(); }
    // Until then a number may stand for another file at home than it does for the guest.
    bool have_files_to_open() const {
        auto opens = [](auto& call) { return call.opens || call.then; };
        return std::ranges::any_of(waiting, opens) || std::ranges::any_of(posted, opens);
    }
};

}  // namespace omx

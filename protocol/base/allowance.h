// A pool of tickets that all omxsup processes of a user share, so that together they stay within a part of one of the
// kernel's allowances for that user (docs/reference/allowances.md).
//
// A ticket is a bound abstract socket. The kernel frees the name however its holder ends, and no call can wait.
#pragma once
#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>

#include "protocol/base/unique_fd.h"

namespace omx {

class Allowance {
public:
    static constexpr uint64_t kUnlimited = std::numeric_limits<uint64_t>::max();
    static constexpr uint64_t kMostTickets = 512;  // A refusal costs a system call for each.

    Allowance(std::string name, uint64_t tickets) : name_(std::move(name)), tickets_(tickets) {}
    // Each ticket is for one pipe of 1 MiB.
    static Allowance of_large_pipes();
    // Each ticket is for the io_uring of one event loop.
    static Allowance of_rings();

    // The ticket lasts until it is closed. That of an unlimited pool has no descriptor.
    [[nodiscard]] std::optional<UniqueFd> take() const;
    // The same for callers that ask often: for a moment after a refusal it does not look again.
    std::optional<UniqueFd> take_or_back_off();

private:
    std::string name_;
    uint64_t tickets_;
    std::chrono::steady_clock::time_point next_try_;
};

}  // namespace omx

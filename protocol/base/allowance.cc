#include "protocol/base/allowance.h"

#include <fmt/core.h>
#include <sys/resource.h>

#include <algorithm>
#include <cerrno>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/unix_socket.h"

namespace omx {

// Zero switches a limit off (pipe(7)).
Allowance Allowance::of_large_pipes() {
    static const uint64_t tickets = [] {
        constexpr uint64_t kDefaultPages = 16384, kPagesOfOne = 256;
        auto soft = kernel_setting("/proc/sys/fs/pipe-user-pages-soft", kDefaultPages);
        auto hard = kernel_setting("/proc/sys/fs/pipe-user-pages-hard", 0);
        auto pages = std::min(soft ? soft : kUnlimited, hard ? hard : kUnlimited);
        // Whoever has raised the limit has done so for programs that need the pages.
        return pages == kUnlimited ? kUnlimited : std::min(pages, kDefaultPages) / 2 / kPagesOfOne;
    }();
    return {"pipes", tickets};
}

// Some kernels charge a ring to a count of locked memory that all processes of the user share. Root is exempt.
Allowance Allowance::of_rings() {
    constexpr uint64_t kBytesOfOne = 32 << 10;
    rlimit limit{};
    getrlimit(RLIMIT_MEMLOCK, &limit);
    return {"rings", geteuid() == 0 || limit.rlim_cur == RLIM_INFINITY ? kUnlimited : limit.rlim_cur / 2 / kBytesOfOne};
}

std::optional<UniqueFd> Allowance::take() const {
    if (tickets_ == kUnlimited) return UniqueFd();
    UniqueFd ticket(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    auto count = std::min(tickets_, kMostTickets);
    auto user = geteuid();
    // Processes begin at different tickets, so that most find a free one at once.
    auto first = static_cast<uint64_t>(getpid());
    for (uint64_t tried = 0; ticket && tried < count; tried++) {
        auto name = fmt::format("@omxsup-allowance/{}/{}/{}", user, name_, (first + tried) % count);
        if (attach_socket(ticket.get(), name, bind)) return ticket;
        if (errno != EADDRINUSE) break;
    }
    return std::nullopt;
}

std::optional<UniqueFd> Allowance::take_or_back_off() {
    constexpr std::chrono::milliseconds kPause{100};
    auto now = std::chrono::steady_clock::now();
    if (now < next_try_) return std::nullopt;
    auto ticket = take();
    if (!ticket) next_try_ = now + kPause;
    return ticket;
}

}  // namespace omx

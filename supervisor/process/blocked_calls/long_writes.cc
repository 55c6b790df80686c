#include "supervisor/process/blocked_calls/long_writes.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/os/mount_kinds.h"
#include "loader/procfs/descriptor_info.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

namespace {

// Whether the kernel would have gone on until it has all.
bool takes_all(HomePid pid, int number, bool reads) {
    constexpr unsigned kMemoryDevices = 1;                 // zero, random, urandom: they never end
    struct stat file{};
    if (!cached_stat(fmt::format("/proc/{}/fd/{}", pid.value, number), file)) return false;
    if (reads) return S_ISCHR(file.st_mode) && major(file.st_rdev) == kMemoryDevices;
    if (!S_ISFIFO(file.st_mode) && !S_ISSOCK(file.st_mode) && !S_ISCHR(file.st_mode)) return false;
    if (S_ISSOCK(file.st_mode) && !is_whole_stream(pid, number)) return false;
    const DescriptorInfo info(pid, number);
    return !info.text().empty() && !(info.flags() & O_NONBLOCK);
}

bool has_message(const user_regs_struct& regs) { return regs.orig_rax == SYS_sendmsg || regs.orig_rax == SYS_recvmsg; }

std::optional<msghdr> message_of(const user_regs_struct& regs, ProcessMemory& memory) {
    return divisible_message(regs.orig_rax, call_arguments(regs), memory);
}

}  // namespace

bool may_be_cut_short(const user_regs_struct& regs) {
    if (static_cast<int64_t>(regs.rax) <= 0) return false;
    bool is_short = regs.rax < regs.rdx;
    switch (regs.orig_rax) {
        case SYS_write: return is_short;
        case SYS_writev: return true;
        case SYS_pwritev2: return regs.r10 == ~uint64_t{0} && !(regs.r9 & RWF_NOWAIT);
        case SYS_read: case SYS_pread64: return is_short && regs.rax % kPage == 0;
        case SYS_getrandom: return regs.rax < regs.rsi;
        case SYS_sendto: return is_short && !(regs.r10 & MSG_DONTWAIT);
        case SYS_recvfrom: return is_short && (regs.r10 & (MSG_WAITALL | MSG_PEEK | MSG_DONTWAIT)) == MSG_WAITALL;
        case SYS_sendmsg: return !(regs.rdx & MSG_DONTWAIT);
        case SYS_recvmsg: return (regs.rdx & (MSG_WAITALL | MSG_DONTWAIT)) == MSG_WAITALL;
        case SYS_sendfile: return regs.rax < regs.r10;
        default: return false;
    }
}

std::optional<LongWrite> woken_from_write(HomePid pid, const user_regs_struct& regs, ProcessMemory& memory) {
    if (!may_be_cut_short(regs) || (has_message(regs) && !message_of(regs, memory))) return std::nullopt;
    auto number = static_cast<int>(regs.rdi);
    // To a pipe, sendfile waits only before its first byte.
    if (regs.orig_rax == SYS_sendfile && !is_whole_stream(pid, number)) return std::nullopt;
    auto w = unfinished_transfer(regs, memory);
    return w && (regs.orig_rax == SYS_getrandom || takes_all(pid, number, can_begin_anew(*w))) ? w : std::nullopt;
}

bool can_begin_anew(const LongWrite& w) {
    return w.regs.orig_rax == SYS_read || w.regs.orig_rax == SYS_pread64 || w.regs.orig_rax == SYS_getrandom;
}

user_regs_struct begun_anew(const LongWrite& w) {
    auto regs = w.regs;
    rewind_call(regs);
    return regs;
}

user_regs_struct rest_of_write(const LongWrite& w, ProcessMemory& memory) {
    auto regs = begun_anew(w);
    if (w.pieces.empty()) {
        skip_what_is_done(w, regs);
        return regs;
    }
    auto pieces = w.pieces;
    auto skip = w.done;
    for (auto& piece : pieces) {
        auto part = std::min<uint64_t>(skip, piece.iov_len);
        piece.iov_base = static_cast<std::byte*>(piece.iov_base) + part, piece.iov_len -= part;
        skip -= part;
    }
    GuestAddr array(w.regs.rsi);
    if (auto message = has_message(w.regs) ? message_of(w.regs, memory) : std::nullopt) {
        message->msg_controllen = 0;                       // Its descriptors have gone with the first part.
        memory.write_forced(array, std::as_bytes(std::span(&*message, 1)));
        array = GuestAddr(reinterpret_cast<uint64_t>(message->msg_iov));
    }
    memory.write_forced(array, std::as_bytes(std::span(pieces)));
    return regs;
}

user_regs_struct end_of_write(const LongWrite& w) {
    auto regs = w.regs;
    regs.rax = w.done, regs.orig_rax = ~uint64_t{0};
    return regs;
}

}  // namespace omx

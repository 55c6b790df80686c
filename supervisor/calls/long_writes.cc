#include "supervisor/calls/long_writes.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <fstream>

#include "supervisor/calls/socket_waits.h"

namespace omx {

namespace {

// Whether the kernel would have gone on until it has all.
bool takes_all(HomePid pid, int number, bool reads) {
    constexpr unsigned kMemoryDevices = 1;                 // zero, random, urandom: they never end
    struct stat file{};
    if (stat(fmt::format("/proc/{}/fd/{}", pid.value, number).c_str(), &file) != 0) return false;
    if (reads) return S_ISCHR(file.st_mode) && major(file.st_rdev) == kMemoryDevices;
    if (!S_ISFIFO(file.st_mode) && !S_ISSOCK(file.st_mode) && !S_ISCHR(file.st_mode)) return false;
    if (S_ISSOCK(file.st_mode) && !is_whole_stream(pid, number)) return false;
    std::ifstream info(fmt::format("/proc/{}/fdinfo/{}", pid.value, number));
    for (std::string name; info >> name;)
        if (unsigned flags; name == "flags:" && info >> std::oct >> flags) return !(flags & O_NONBLOCK);
    return false;
}

std::vector<iovec> pieces_at(uint64_t address, uint64_t count, ProcessMemory& memory) {
    std::vector<iovec> pieces(std::min<uint64_t>(count, UIO_MAXIOV));
    auto bytes = std::as_writable_bytes(std::span(pieces));
    if (memory.read(GuestAddr(address), bytes) != bytes.size()) pieces.clear();
    return pieces;
}

void put_pieces(const LongWrite& w, const std::vector<iovec>& pieces, ProcessMemory& memory) {
    if (w.regs.orig_rax == SYS_writev) memory.write_forced(GuestAddr(w.regs.rsi), std::as_bytes(std::span(pieces)));
}

}  // namespace

bool may_be_cut_short(const user_regs_struct& regs) {
    constexpr uint64_t kPage = 4096;                       // /dev/zero and its like look for signals behind each
    if (static_cast<int64_t>(regs.rax) <= 0 || (regs.rax >= regs.rdx && regs.orig_rax != SYS_writev)) return false;
    switch (regs.orig_rax) {
        case SYS_write: case SYS_writev: return true;
        case SYS_read: return regs.rax % kPage == 0;
        case SYS_sendto: return !(regs.r10 & MSG_DONTWAIT);
        case SYS_recvfrom: return (regs.r10 & (MSG_WAITALL | MSG_PEEK | MSG_DONTWAIT)) == MSG_WAITALL;
        default: return false;
    }
}

std::optional<LongWrite> woken_from_write(HomePid pid, const user_regs_struct& regs, ProcessMemory& memory) {
    if (!may_be_cut_short(regs)) return std::nullopt;
    LongWrite w{.regs = regs, .pieces = {}, .total = regs.rdx, .done = regs.rax};
    if (regs.orig_rax == SYS_writev) {
        w.pieces = pieces_at(regs.rsi, regs.rdx, memory);
        w.total = 0;
        for (auto& piece : w.pieces) w.total += piece.iov_len;
    }
    if (w.done >= w.total || !takes_all(pid, static_cast<int>(regs.rdi), regs.orig_rax == SYS_read)) return std::nullopt;
    return w;
}

bool can_begin_anew(const LongWrite& w) { return w.regs.orig_rax == SYS_read; }

user_regs_struct begun_anew(const LongWrite& w) {
    auto regs = w.regs;
    regs.rax = std::exchange(regs.orig_rax, ~uint64_t{0});
    regs.rip -= 2;
    return regs;
}

user_regs_struct rest_of_write(const LongWrite& w, ProcessMemory& memory) {
    auto regs = begun_anew(w);
    if (w.pieces.empty()) {
        regs.rsi += w.done, regs.rdx -= w.done;
        return regs;
    }
    auto pieces = w.pieces;
    auto skip = w.done;
    for (auto& piece : pieces) {
        auto part = std::min<uint64_t>(skip, piece.iov_len);
        piece.iov_base = static_cast<std::byte*>(piece.iov_base) + part, piece.iov_len -= part;
        skip -= part;
    }
    put_pieces(w, pieces, memory);
    return regs;
}

user_regs_struct end_of_write(const LongWrite& w, ProcessMemory& memory) {
    put_pieces(w, w.pieces, memory);
    auto regs = w.regs;
    regs.rax = w.done, regs.orig_rax = ~uint64_t{0};
    return regs;
}

}  // namespace omx

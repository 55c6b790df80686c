#include "remote/fastpath/lane_rows.h"
#include "protocol/base/result.h"
#include "protocol/syscalls/table.h"
#include <algorithm>
#include <sys/socket.h>
#include <sys/syscall.h>

namespace omx {
namespace {

// Only calls that home's reply finishes: no mask of their own, no time-out, nothing for the node's kernel or the worker
// to do besides. The commonest of them; their memory is flat, or the island could not read their rows.
constexpr uint32_t kCalls[] = {
    SYS_read, SYS_write, SYS_open, SYS_close, SYS_stat, SYS_fstat, SYS_lstat, SYS_lseek, SYS_pread64, SYS_pwrite64,
    SYS_access, SYS_getdents64, SYS_openat, SYS_newfstatat, SYS_readlink, SYS_readlinkat, SYS_faccessat, SYS_faccessat2,
    SYS_unlink, SYS_unlinkat, SYS_getppid, SYS_geteuid, SYS_getuid, SYS_sendto, SYS_recvfrom, SYS_fcntl,
    SYS_statx, SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr, SYS_fstatfs, SYS_mkdir, SYS_rename, SYS_fchmod, SYS_fchown, SYS_fadvise64,
    SYS_epoll_ctl, SYS_ioctl,
};
static_assert(std::size(kCalls) <= OMX_LANE_ROWS);

// As send(2) and recv(2) make them: without an address, and with no flag that asks for more than moving bytes.
bool only_moves_bytes(const Row& row) { return row.number == SYS_sendto || row.number == SYS_recvfrom; }
constexpr uint16_t kTermiosBytes = 36;
constexpr uint16_t kPlainFlags = MSG_DONTWAIT | MSG_NOSIGNAL;

omx_lane_row boiled_down(const Row& row) {
    omx_lane_row r{};
    if (row.number == SYS_fcntl) return r;             // the island lets through what has no memory
    if (row.number == SYS_ioctl) {                     // … and only TCGETS: every library asks whether a file is a terminal
        std::ranges::fill(r.length_of, uint8_t{6});
        r.kind[2] = OMX_ARG_OUT, r.bytes[2] = r.cap[2] = kTermiosBytes;
        return r;
    }
    bool moves = only_moves_bytes(row);
    OMX_CHECK(row.place == Place::forward && !row.subtable && (!row.judge || moves), "a call that may use lanes");
    for (size_t i = 0; i < row.args.size(); i++) {
        const Arg& a = row.args[i];
        r.length_of[i] = 6;
        if (moves && i >= 3) {
            r.kind[i] = OMX_ARG_BITS, r.bytes[i] = i == 3 ? kPlainFlags : 0;
            continue;
        }
        if (!a.has_memory()) continue;
        if (a.shape == Shape::text) {
            r.kind[i] = OMX_ARG_TEXT;
            continue;
        }
        bool by_argument = a.size.rule == SizeRule::times && a.size.unit == 1 && a.size.base == 0;
        OMX_CHECK(a.shape == Shape::buffer && (by_argument || a.size.rule == SizeRule::fixed), "a lane's argument");
        OMX_CHECK(a.size.cap >= OMX_LANE_SMALL, "a lane's argument");
        OMX_CHECK(a.direction == Direction::in || a.direction == Direction::out, "a lane's argument");
        r.kind[i] = a.direction == Direction::in ? OMX_ARG_IN : OMX_ARG_OUT;
        if (by_argument) r.length_of[i] = a.size.argument, r.width[i] = a.size.width;
        else r.bytes[i] = static_cast<uint16_t>(a.size.base);
        r.cap[i] = a.size.cap;
    }
    return r;
}

}  // namespace

bool may_use_lane(uint32_t nr) { return std::ranges::find(kCalls, nr) != std::end(kCalls); }

void fill_lane_rows(omx_lane& lane, bool without_close) {
    static const auto rows = [] {
        std::array<omx_lane_row, std::size(kCalls)> made{};
        std::ranges::transform(kCalls, made.begin(), [](uint32_t nr) { return boiled_down(*find_row(nr)); });
        return made;
    }();
    std::ranges::copy(rows, lane.rows);
    std::ranges::fill(lane.row_of, uint8_t{0});
    for (size_t i = 0; i < rows.size(); i++)
        if (!(without_close && kCalls[i] == SYS_close)) lane.row_of[kCalls[i]] = static_cast<uint8_t>(i + 1);
}

}  // namespace omx

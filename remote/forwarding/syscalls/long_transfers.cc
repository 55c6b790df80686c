// A file gives and takes up to 2 GiB in one call, and programs rely on it: who reads his input by one read(2) takes less for an error.
// A frame holds far less. So such a call is made as many, while its guest waits for the one answer. No signal ends it, as natively,
// and no journey: a file never keeps anybody waiting for long. A pipe or a socket may, so there the thread makes the rest itself
// (rest_of_transfer.h), and home is asked first which it is, by an lseek that changes nothing. An append must not be divided, because another process could
// append between the pieces, so its guest migrates home for it.
#include <fcntl.h>
#include <sys/syscall.h>

#include <climits>

#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/marshal_sizes.h"
#include "protocol/syscalls/transfer_piece.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/state/long_transfers.h"

namespace omx {
namespace {

constexpr uint64_t kPieceBytes = 4 << 20;          // for so much neither end has to find new memory
constexpr uint64_t kMostBytes = 0x7ffff000;        // MAX_RW_COUNT

}  // namespace

std::vector<LongTransfer::Buffer> LongTransfer::buffers_of(const CallArgs& args, bool vectors, GuestMemory& memory) {
    if (!vectors) return {{args[1], args[2]}};
    std::vector<Buffer> buffers(args[2] <= IOV_MAX ? args[2] : 0);
    auto bytes = std::as_writable_bytes(std::span(buffers));
    if (memory.read(GuestAddr(args[1]), bytes) != bytes.size()) buffers.clear();
    return buffers;
}

std::optional<LongTransfer> LongTransfer::of(const Call& call, GuestMemory& memory) {
    auto& args = call.args;
    auto kind = FileTransfer::of(call.nr, args);
    if (!kind || (!kind->has_vectors && args[2] <= kMaxPayload)) return std::nullopt;
    auto buffers = buffers_of(args, kind->has_vectors, memory);
    uint64_t all = 0;
    for (auto& [at, bytes] : buffers) {
        if (bytes && !marshal::user_range(at, bytes)) return std::nullopt;
        all += bytes = std::min(bytes, kMostBytes - all);
    }
    bool fits = all <= kMaxPayload && !fills_frame(static_cast<int64_t>(all));
    if (fits || (kind->offset && *kind->offset > INT64_MAX - all)) return std::nullopt;
    LongTransfer transfer{.whole = call, .writes = kind->writes, .offset = kind->offset, .left = {}};
    std::ranges::copy_if(buffers, std::back_inserter(transfer.left), &Buffer::bytes);
    return transfer;
}

LongTransfer::Call LongTransfer::next_piece() const {
    uint32_t nr = offset ? (writes ? SYS_pwrite64 : SYS_pread64) : (writes ? SYS_write : SYS_read);
    auto place = static_cast<uint64_t>(done > 0 ? TransferPiece::later : TransferPiece::first);
    return {nr, {whole.args[0], left.front().at, std::min(left.front().bytes, kPieceBytes), offset ? *offset + done : 0, 0, place}};
}

bool LongTransfer::goes_on_after(int64_t result) {
    auto bytes = static_cast<uint64_t>(std::max<int64_t>(result, 0));
    bool is_whole = bytes == next_piece().args[2];
    done += bytes;
    if (!is_whole) return false;
    auto& buffer = left.front();
    buffer.at += bytes, buffer.bytes -= bytes;
    if (buffer.bytes == 0) left.pop_front();
    return !left.empty();
}

// False: it is no such call.
bool SyscallForwarder::begins_long_transfer(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    p.memory.through(t.tid);
    t.transfer = LongTransfer::of({call.nr, call.args}, p.memory);
    if (!t.transfer) return false;
    bool has_flags = FileTransfer::of(call.nr, call.args)->flags;
    if (p.homing || has_flags) t.transfer.reset();
    if (p.homing) p.listener->answer(call.notification, -abi::kErestartNoIntr);
    else if (has_flags) go_home_for(t, call.notification, call.nr, call.args, "so long a transfer with flags can't be forwarded in one piece");
    else forward(t, call.notification, SYS_lseek, {call.args[0], 0, SEEK_CUR});
    return true;
}

void SyscallForwarder::transfer_piece(Thread& t, uint64_t notification) {
    auto piece = t.transfer->next_piece();
    forward(t, notification, piece.nr, piece.args);
}

// Home has answered one of its calls.
void SyscallForwarder::go_on_transferring(Thread& t, const GuestCall& answered, const ReplyHead& head) {
    auto notification = answered.notification;
    auto& p = *t.process;
    auto& transfer = *t.transfer;
    GuestCall whole{.notification = notification, .nr = transfer.whole.nr, .args = transfer.whole.args};
    bool has_flags = answered.nr == SYS_fcntl, first = !std::exchange(transfer.begun, true) || has_flags;
    if (first && transfer.writes && !head.restart && head.result >= 0) {
        if (!has_flags) return void(forward(t, notification, SYS_fcntl, {whole.args[0], F_GETFL}));
        if (head.result & O_APPEND) {
            t.transfer.reset();
            return go_home_for(t, notification, whole.nr, whole.args, "so long an append can't be forwarded in one piece");
        }
    }
    bool crossed_signal = head.restart == abi::kErestartNoIntr && transfer.done > 0;
    if (crossed_signal || (!head.restart && (first ? head.result >= 0 : transfer.goes_on_after(head.result))))
        return transfer_piece(t, notification);
    auto done = static_cast<int64_t>(transfer.done);
    t.transfer.reset();
    if (done > 0 || (!first && !head.restart)) {
        t.made_again = {};
        p.listener->answer(notification, done > 0 ? done : head.result);
        return;
    }
    if (head.restart) return interrupt_call(t, whole, head.restart);
    if (p.homing || signal_comes_first(t, whole)) return interrupt_call(t, whole, restart_of_not_begun(t, whole.nr, whole.args));
    forward(t, notification, whole.nr, whole.args);
}

}  // namespace omx

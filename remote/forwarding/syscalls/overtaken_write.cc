#include <sys/syscall.h>

#include <algorithm>

#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/process/state/overtaken_write.h"

namespace omx {
namespace {

constexpr unsigned kBadLuck = 2;                   // so often any write may meet a signal
constexpr uint64_t kLeastBytes = 16 << 10;         // more than PIPE_BUF, up to which a write is never cut

bool writes(uint32_t nr) { return nr == SYS_write || nr == SYS_writev || nr == SYS_sendto; }

uint64_t bytes_of(const std::vector<LongTransfer::Buffer>& buffers) {
    uint64_t all = 0;
    for (auto& buffer : buffers) all += buffer.bytes;
    return all;
}

auto buffers_of(const OvertakenWrite::Call& call, GuestMemory& memory) {
    return LongTransfer::buffers_of(call.args, call.nr == SYS_writev, memory);
}

}  // namespace

bool OvertakenWrite::is_to_it(const Call& call) const { return left_ && writes(call.nr) && call.args[0] == fd_; }

OvertakenWrite::Call OvertakenWrite::instead_of(const Call& call, GuestMemory& memory) {
    if (!is_to_it(call)) return call;
    auto buffers = buffers_of(call, memory);
    if (bytes_of(buffers) != left_) left_ = 0;
    if (left_ <= most_) return call;
    auto first = *std::ranges::find_if(buffers, [](auto& buffer) { return buffer.bytes > 0; });
    Call shorter{call.nr == SYS_writev ? SYS_write : call.nr, call.args};
    shorter.args[1] = first.at, shorter.args[2] = std::min(first.bytes, most_);
    return shorter;
}

void OvertakenWrite::overtaken(const Call& call, GuestMemory& memory) {
    if (!writes(call.nr)) return;
    if (!is_to_it(call)) fd_ = call.args[0], most_ = left_ = bytes_of(buffers_of(call, memory)), in_a_row_ = 0;
    if (++in_a_row_ > kBadLuck) most_ = std::max(most_ / 4 / kLeastBytes * kLeastBytes, kLeastBytes);
}

void OvertakenWrite::made(const Call& call, int64_t result) {
    if (!is_to_it(call) || result <= 0) return;
    left_ -= std::min(left_, static_cast<uint64_t>(result));
    in_a_row_ = 0;
}

// False: the call stays as it is.
bool SyscallForwarder::begins_shorter_write(Thread& t, const GuestCall& call) {
    auto& memory = t.process->memory;
    memory.through(t.tid);
    auto shorter = t.overtaken_write.instead_of({call.nr, call.args}, memory);
    if (shorter.nr == call.nr && shorter.args == call.args) return false;
    forward(t, call.notification, shorter.nr, shorter.args);
    return true;
}

}  // namespace omx

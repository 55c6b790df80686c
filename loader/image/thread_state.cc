#include "loader/image/thread_state.h"
#include <algorithm>
#include <elf.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

namespace omx {
namespace {

constexpr size_t kMostXstateBytes = 16384, kLegacyBytes = 512;

// Linux 5.13.
constexpr auto kGetRseqConfiguration = static_cast<__ptrace_request>(0x420f);
struct RseqConfiguration { uint64_t pointer; uint32_t size, signature, flags, pad; };

bool registers(HomeTid tid, user_regs_struct& regs) {
    iovec io{&regs, sizeof regs};
    return ptrace(PTRACE_GETREGSET, tid.value, NT_PRSTATUS, &io) == 0;
}

Bytes xstate_of(HomeTid tid) {
    std::array<std::byte, kMostXstateBytes> xstate;
    iovec io{xstate.data(), xstate.size()};
    if (ptrace(PTRACE_GETREGSET, tid.value, NT_X86_XSTATE, &io) == 0) return Bytes(xstate.data(), xstate.data() + io.iov_len);
    // A CPU without XSAVE has the x87 and SSE registers only.
    constexpr size_t kEnabledAt = 464, kInUseAt = 512, kWithHeader = 576;
    Bytes legacy(kWithHeader);
    io = {legacy.data(), kLegacyBytes};
    if (ptrace(PTRACE_GETREGSET, tid.value, NT_PRFPREG, &io) != 0) return {};
    std::fill(legacy.begin() + kEnabledAt, legacy.end(), std::byte{0});
    legacy[kEnabledAt] = legacy[kInUseAt] = std::byte{3};
    return legacy;
}

}  // namespace

ThreadState read_thread(HomeTid tid) {
    ThreadState s;
    s.tid = tid;
    registers(tid, s.regs);
    s.xstate = xstate_of(tid);
    ptrace(PTRACE_GETSIGMASK, tid.value, sizeof s.blocked, &s.blocked);
    RseqConfiguration rseq{};
    if (ptrace(kGetRseqConfiguration, tid.value, sizeof rseq, &rseq) > 0)
        s.rseq = rseq.pointer, s.rseq_size = rseq.size, s.rseq_signature = rseq.signature;
    uint64_t head = 0;
    size_t bytes = 0;
    if (syscall(SYS_get_robust_list, tid.value, &head, &bytes) == 0) s.robust_list = head, s.robust_list_size = bytes;
    return s;
}

// The state may be of a CPU with fewer components. It is in this CPU's layout (vector_state.h).
bool write_thread(HomeTid tid, const ThreadState& s) {
    bool has_vectors = true;
    if (!s.xstate.empty()) {
        static size_t bytes = 0;                            // the same for all tasks of a machine
        if (!bytes) bytes = xstate_of(tid).size();
        Bytes ours(bytes);
        std::copy_n(s.xstate.begin(), std::min(s.xstate.size(), ours.size()), ours.begin());
        iovec io{ours.data(), ours.size()};
        has_vectors = ptrace(PTRACE_SETREGSET, tid.value, NT_X86_XSTATE, &io) == 0;
        io.iov_len = kLegacyBytes;
        if (!has_vectors && errno == ENODEV) has_vectors = ptrace(PTRACE_SETREGSET, tid.value, NT_PRFPREG, &io) == 0;
    }
    auto regs = s.regs;
    iovec io{&regs, sizeof regs};
    auto mask = s.blocked;
    return ptrace(PTRACE_SETSIGMASK, tid.value, sizeof mask, &mask) == 0 &&
           ptrace(PTRACE_SETREGSET, tid.value, NT_PRSTATUS, &io) == 0 && has_vectors;
}

std::vector<siginfo_t> queued_signals(HomeTid tid, SignalQueue queue, size_t most) {
    std::vector<siginfo_t> all;
    __ptrace_peeksiginfo_args which{.flags = queue == SignalQueue::of_process ? uint32_t{PTRACE_PEEKSIGINFO_SHARED} : 0, .nr = 1};
    for (siginfo_t info; which.off < most && ptrace(PTRACE_PEEKSIGINFO, tid.value, &which, &info) == 1; which.off++) all.push_back(info);
    return all;
}

void abort_restartable_sequence(ThreadState& s, GuestMemory& memory) {
    constexpr uint64_t kDescriptorAt = 8;                   // struct rseq: cpu_id_start, cpu_id, rseq_cs
    uint64_t descriptor = 0;
    struct { uint32_t version, flags; uint64_t start, bytes, abort; } sequence{};
    if (!s.rseq || !read_object(memory, s.rseq + kDescriptorAt, descriptor) || !descriptor || !read_object(memory, descriptor, sequence)) return;
    if (s.regs.rip - sequence.start < sequence.bytes) s.regs.rip = sequence.abort;
}

}  // namespace omx

// Keeps a process's CPU clocks from running backwards when it moves. At home that takes a stop at each call that reads
// them (docs/internals/tripwires.md).
#include <cstring>

#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

namespace {
// The buffers of a deputy's call.
class MailboxMemory : public GuestMemory {
public:
    explicit MailboxMemory(DeputyThread& thread) : thread_(thread) {}
    size_t read(GuestAddr from, std::span<std::byte> out) override {
        auto* at = in_slot(thread_, from.value, out.size());
        if (at) std::memcpy(out.data(), at, out.size());
        return at ? out.size() : 0;
    }
    size_t write(GuestAddr to, View in) override {
        auto* at = in_slot(thread_, to.value, in.size());
        if (at) std::memcpy(at, in.data(), in.size());
        return at ? in.size() : 0;
    }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }

private:
    DeputyThread& thread_;
};
}  // namespace

void add_earlier_stays(DeputyThread& t, const HomeCall& call, int64_t result) {
    auto& p = *t.process;
    MailboxMemory memory(t);
    if (reads_usage(call.nr)) p.usage.add_to_answer(call.nr, call.deputy, result, memory, is_reaped);
    if (!reads_cpu_time(call.nr, call.guest)) return;
    p.remote_cpu.add_to_answer(p.pid, t.tid, call.nr, call.deputy, memory, RemoteCpuTime::Clocks::of_threads,
                               p.ids.finder());
}

void on_watched_call(DeputyThread& t, const user_regs_struct& regs) {
    auto& p = *t.process;
    auto result = static_cast<int64_t>(regs.rax);
    // These stops count as sleeps, by whose number one wait is told from the next.
    bool interrupted = result == -EINTR || begins_again(-result);
    if (t.asleep && interrupted) t.asleep->sleeps++;
    if (t.waits_on && (interrupted || result == -ENOSYS)) t.waits_on->sleeps++;
    auto args = call_arguments(regs);
    // A 32-bit program gives the same numbers to other calls.
    if (result < 0 || !is_64_bit(regs)) return;
    TraceeMemory memory(t.tid);
    if (reads_usage(regs.orig_rax)) p.usage.add_to_answer(regs.orig_rax, args, result, memory, is_reaped);
    if (reads_cpu_time(regs.orig_rax, args))
        p.remote_cpu.add_to_answer(p.pid, t.tid, regs.orig_rax, args, memory, RemoteCpuTime::Clocks::all,
                                   p.ids.finder());
}

}  // namespace omx

#include "remote/files/mappings/remote_accesses.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/remote_regions.h"
#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/delegation/mapping_messages.h"
#include "remote/process/records/guest_registry.h"

namespace omx {

using namespace remote_memory;

namespace {

std::optional<MemoryInstruction> instruction_of(GuestThread& t, CpuRegisters& cpu) {
    std::array<std::byte, MemoryInstruction::kMaxLength> code{};
    cpu.general = t.at_stop;
    auto found = MemoryInstruction::decode(View(code).first(t.process->memory.read(GuestAddr(cpu.general.rip), code)),
                                           cpu.general);
    bool needs_vectors = found && found->operation == MemoryInstruction::Operation::move_vector;
    return needs_vectors && ptrace(PTRACE_GETFPREGS, t.tid.value, 0, &cpu.vector) != 0 ? std::nullopt : found;
}

bool complete_instruction(GuestThread& t, View content) {
    CpuRegisters cpu;
    auto instruction = content.size() == sizeof(Value) ? instruction_of(t, cpu) : std::nullopt;
    if (!instruction) return false;
    instruction->complete(cpu, Reader(content).get<Value>());
    if (instruction->operation == MemoryInstruction::Operation::move_vector)
        ptrace(PTRACE_SETFPREGS, t.tid.value, 0, &cpu.vector);
    t.at_stop = cpu.general;
    return true;
}

// The filter for remote memory outlives an munmap and an exec. These are the calls that every guest's filter stops.
bool waits_by_homes_clock(const user_regs_struct& regs) {
    if (regs.orig_rax == SYS_futex)
        return regs.r10 && ((regs.rsi & FUTEX_CLOCK_REALTIME) || (regs.rsi & 7) == FUTEX_LOCK_PI);
    if (regs.orig_rax == SYS_futex_waitv) return static_cast<int>(regs.r8) == CLOCK_REALTIME;
    return regs.orig_rax == abi::kFutexWait && static_cast<int>(regs.r9) == CLOCK_REALTIME;
}

bool is_remote_fault(GuestThread& t, const siginfo_t& info) {
    t.process->memory.through(t.tid);
    return info.si_signo == SIGBUS && info.si_code == BUS_ADRERR &&
           t.process->memory.remote_offset(reinterpret_cast<uint64_t>(info.si_addr));
}

bool has_signal_to_handle(const GuestThread& t) {
    if (t.process->signals.empty()) return false;
    TaskStatus status(t.tid);
    return status.pending() & ~status.mask("SigBlk");
}

}  // namespace

Result<SharedFd> remote_memory_placeholder() {
    UniqueFd file(memfd_create(kMemfdName, MFD_CLOEXEC));
    if (!file) return fail_errno("remote memory");
    return std::make_shared<const UniqueFd>(std::move(file));
}

bool has_pending_remote_fault(GuestThread& t) {
    return t.process->memory.remote_file && std::ranges::any_of(queued_signals(t.tid, SignalQueue::of_thread),
                                                                std::bind_front(is_remote_fault, std::ref(t)));
}

void end_remote_wait(const GuestThread& t, Link& link) {
    if (t.call.current().nr != SYS_futex || !Access::of(t.call.current().args).value_or(Access()).may_wait()) return;
    link.send(FrameType::mapping, 0, to_bytes(mapping::FromNode(mapping::EndWait{t.tid.value})));
}

void RemoteAccesses::give_up(GuestThread& t, std::string_view why) {
    hooks_.bring_home(*t.process, fmt::format("{}, {}", why, kStaysWithSharers));
}

// False: the process goes home instead.
bool RemoteAccesses::forward(GuestThread& t, Access access) {
    auto& p = *t.process;
    if (!access.offset || !access.is_supported())
        return give_up(t, "it uses shared memory in a way that cannot be forwarded"), false;
    auto mutex = only_robust_mutex(t.tid, p.memory);
    if (!mutex) return give_up(t, "it holds several robust mutexes while it uses shared memory"), false;
    access.robust_word = *mutex ? static_cast<uint32_t>(p.memory.remote_offset(*mutex)) : 0;
    access.excess_ms = static_cast<uint32_t>(budgets_[p.pid].excess() / std::chrono::milliseconds(1));
    hooks_.forward(t, access.arguments());
    return true;
}

bool RemoteAccesses::on_bus_error(GuestThread& t, const user_regs_struct& regs) {
    auto& memory = t.process->memory;
    if (siginfo_t info{}; !tracee::signal_info(t.tid, info) || !is_remote_fault(t, info)) return false;
    t.at_stop = regs;
    CpuRegisters cpu;
    Access access;
    if (auto instruction = instruction_of(t, cpu)) {
        access = instruction->access(cpu);
        access.offset = memory.remote_offset(instruction->address, access.bytes);
    }
    if (t.process->homing || !forward(t, access)) hooks_.resume_after_fault(t, regs);
    return true;
}

bool RemoteAccesses::on_held_call(GuestThread& t) {
    auto& memory = t.process->memory;
    auto nr = t.at_stop.orig_rax;
    bool has_address = nr == SYS_futex || nr == SYS_mremap || nr == SYS_madvise;
    if (!has_address && nr < SYS_futex_waitv) return false;
    memory.through(t.tid);
    auto offset = memory.remote_offset(t.at_stop.rdi);
    if (has_address ? !offset : !memory.remote_file)
        return !waits_by_homes_clock(t.at_stop) &&
               (t.process->frozen ? injector_.rerun_held_call(t) : injector_.resume(t), true);
    if (has_signal_to_handle(t) || !forward_futex(t, nr == SYS_futex ? offset : 0)) injector_.rerun_held_call(t);
    return true;
}

bool RemoteAccesses::forward_futex(GuestThread& t, uint64_t offset) {
    constexpr int64_t kBillion = 1'000'000'000, kMaxSeconds = INT64_MAX / kBillion - 1;
    const auto& regs = t.at_stop;
    Access access{.offset = offset,
                  .futex_operation = static_cast<uint32_t>(regs.rsi),
                  .kind = AccessKind::futex,
                  .bytes = 4,
                  .operands = {regs.rdx, regs.r9, kNoTimeOut}};
    if (timespec time{}; access.may_wait() && regs.r10) {
        // Home's kernel says what is wrong with a bad time-out.
        if (!read_object(t.process->memory, regs.r10, time) || time.tv_sec < 0 || time.tv_nsec < 0 ||
            time.tv_nsec >= kBillion)
            return forward(t, {});
        access.operands[2] = static_cast<uint64_t>(std::min(time.tv_sec, kMaxSeconds) * kBillion + time.tv_nsec);
    }
    return forward(t, access);
}

void RemoteAccesses::on_reply(GuestThread& t, const GuestCall& call, const Reply& reply) {
    auto access = Access::of(call.args).value_or(Access());
    auto restart = reply.head.restart;
    t.process->memory.through(t.tid);
    // On a busy machine a few accesses wait long for a CPU, which says nothing about the program.
    auto now = SyncBudget::Clock::now();
    if (!access.may_wait())
        budgets_[t.process->pid].spend(std::max(call.since, now - std::chrono::milliseconds(2)), now);
    if (restart == kComeHome) give_up(t, "it uses shared memory heavily");
    t.made_again = {};
    if (access.kind != AccessKind::futex) {
        if (!restart && !complete_instruction(t, reply.attachment))
            give_up(t, "an access to its shared memory has faulted");
        return hooks_.resume_after_fault(t, t.at_stop);
    }
    if (!restart) return injector_.skip_held_call(t, reply.head.result);
    // A handler that runs before the call is made again ends it, as it has ended the deputy's.
    if (restart == abi::kErestartBlock) restart = abi::kErestartNoHand;
    if (restart == abi::kErestartSys || restart == abi::kErestartNoHand)
        t.made_again = {t.at_stop.rip - 2, SYS_futex, restart};
    injector_.rerun_held_call(t);
}

void RemoteAccesses::join(GuestRegistry& registry) {
    const auto forget = [this](GuestProcess& p, ProgramEnd end) {
        if (end == ProgramEnd::exit) budgets_.erase(p.pid);
    };
    registry.add({.forget = forget});
}

}  // namespace omx

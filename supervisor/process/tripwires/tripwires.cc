#include "supervisor/process/tripwires/tripwires.h"

#include <linux/kcmp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/dump/handler_frames.h"
#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tripwires/layout.h"
#include "supervisor/process/tripwires/libc_patch.h"

extern "C" const std::byte omx_tripwire_start[], omx_tripwire_asked[], omx_tripwire_done[];

namespace omx {
namespace {

struct Switches {
    pid_t owner = 0;
    uint32_t has_own_figures = 0;
};

constexpr uint64_t kEverySignal = ~uint64_t{0};

uint64_t offset_in_checks(const std::byte* label) { return static_cast<uint64_t>(label - &omx_tripwire_start[0]); }

// The registers alone look the same behind a call that has failed with ENOSYS.
bool is_at_call_entry(HomeTid tid, const user_regs_struct& regs) {
    uint8_t kind = 0;
    return static_cast<int64_t>(regs.rax) == -ENOSYS &&
           ptrace(PTRACE_GET_SYSCALL_INFO, tid.value, sizeof kind, &kind) > 0 && kind == PTRACE_SYSCALL_INFO_ENTRY;
}

bool waits_for_usage(uint64_t nr, uint64_t r10, uint64_t r8) {
    return (nr == SYS_wait4 && r10) || (nr == SYS_waitid && r8);
}

// A fork could copy half of the patch, and the others do not return to where they were made.
bool hinders_patching(const user_regs_struct& call) {
    constexpr std::array<uint64_t, 7> kCalls{SYS_clone,  SYS_clone3,   SYS_fork,        SYS_vfork,
                                             SYS_execve, SYS_execveat, SYS_rt_sigreturn};
    return std::ranges::count(kCalls, call.orig_rax) > 0 || may_install_filter(call);
}

bool may_have_tripwires(const DeputyProcess& p, const ProcessTable& table) {
    auto objects = [](const auto& each) {
        TaskStatus status(each.first);
        return status.has_filter_of_its_own() || (status.mask("SigCgt") & bit(SIGURG));
    };
    auto shares = [&](const auto& each) { return each.first != p.pid && have_one(KCMP_VM, p.pid, each.first); };
    return std::ranges::none_of(p.threads, objects) && std::ranges::none_of(table.processes(), shares);
}

// A handler may return behind a check. The frames of handlers that have returned stay on the stack, and only the mask
// tells them apart. With SA_NODEFER it does not, so a frame that would surely do harm always counts.
bool would_miss_patch(HomeTid tid, const user_regs_struct& regs, const LibcPatch& patch,
                      const std::vector<MapsEntry>& maps) {
    const uint64_t blocked = TaskStatus(tid).mask("SigBlk");
    auto counts = [&](const InterruptedRegisters& saved) {
        return (blocked && saved[REG_OLDMASK] != blocked) || patch.is_in_the_way(saved[REG_RIP]) ||
               waits_for_usage(saved[REG_RAX], saved[REG_R10], saved[REG_R8]);
    };
    return patch.is_in_the_way(regs.rip) || std::ranges::any_of(interrupted_by_handlers(tid, maps, regs.rsp), counts);
}

bool lies_in_vdso(const Vdsos& vdsos, uint64_t address) {
    auto has = [address](const AddressRange& range) { return range.start <= address && address < range.end; };
    return has(vdsos.machines) || has(vdsos.ours);
}

// The threads stay stopped until the event loop resumes them. One inside glibc or the vDSO may be behind a check.
bool hold_outside_libc(const std::vector<DeputyThread*>& threads, const LibcPatch& patch,
                       const std::vector<MapsEntry>& maps) {
    constexpr std::chrono::milliseconds kPatience{20};
    constexpr unsigned kPauseUs = 20;
    for (auto* t : threads) {
        if (!t->call.is_at_home() || TaskStatus(t->tid).state() != 'R') return false;
        interrupt(*t);
    }
    const auto until = std::chrono::steady_clock::now() + kPatience;
    for (const auto* t : threads) {
        user_regs_struct regs{};
        while (!tracee::registers(t->tid, regs)) {
            if (std::chrono::steady_clock::now() > until) return false;
            usleep(kPauseUs);
        }
        const bool is_in_call = static_cast<int64_t>(regs.orig_rax) >= 0;
        if (is_in_call || patch.covers(regs.rip) || lies_in_vdso(vdsos_of(t->tid), regs.rip) ||
            would_miss_patch(t->tid, regs, patch, maps))
            return false;
    }
    return true;
}

// Has a thread that is stopped behind a call map both pages. Gives nothing if it has left its stop. A child of fork
// finds the switches off, so that they are never on without its supervisor's knowledge.
std::optional<bool> map_pages(HomeTid tid, const user_regs_struct& regs, uint64_t page, DeputyInjector& injector) {
    constexpr int kFlags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
    const uint64_t switches = page + OMX_TRIPWIRE_SWITCHES;
    BorrowedThread thread(injector, tid, regs.rip - abi::kSyscallBytes);
    const bool is_mapped = thread.call(SYS_mmap, page, kPage, PROT_READ | PROT_EXEC, kFlags, -1) >= 0 &&
                           thread.call(SYS_mmap, switches, kPage, PROT_READ | PROT_WRITE, kFlags, -1) >= 0 &&
                           thread.call(SYS_madvise, switches, kPage, MADV_WIPEONFORK) >= 0;
    return thread.is_gone() ? std::nullopt : std::optional(is_mapped);
}

}  // namespace

bool Tripwires::has_check_at(uint64_t address) const { return is_armed() && address - page_ < kPage; }

void Tripwires::on_call_stop(HomeTid tid, const user_regs_struct& regs) {
    auto entry = in_call_.extract(tid);
    if (!is_at_call_entry(tid, regs)) {
        if (entry) announced_.on_call_end(tid, entry.mapped().orig_rax, regs.rsp, static_cast<int64_t>(regs.rax));
        return;
    }
    if (regs.orig_rax == SYS_exit) return announced_.forget(tid);
    in_call_[tid] = regs;
    if (is_armed()) return;
    calls_++;
    // Libraries such as libgomp have their own code for this call alone.
    if (regs.orig_rax != SYS_futex) sites_.insert(regs.rip);
}

// Those in a call stop before they run again, so only these would have to be interrupted for the patch.
std::vector<DeputyThread*> Tripwires::computing_beside(const DeputyThread& t) const {
    std::vector<DeputyThread*> computing;
    for (const auto& [tid, other] : t.process->threads)
        if (tid != t.tid && !other->call.has_ended() && !in_call_.contains(tid)) computing.push_back(&*other);
    return computing;
}

// A program that makes some calls without glibc may ask for usage in that way too.
bool Tripwires::has_foreign_sites(HomeTid tid, const LibcPatch& patch) const {
    auto vdsos = vdsos_of(tid);
    return std::ranges::any_of(sites_,
                               [&](uint64_t site) { return !patch.covers(site) && !lies_in_vdso(vdsos, site); });
}

bool Tripwires::arm_if_due(DeputyThread& t, const user_regs_struct& regs, const ProcessTable& table,
                           DeputyInjector& injector, const std::function<bool()>& needs_only_own_time) {
    const bool is_behind_own_call = static_cast<int64_t>(regs.orig_rax) >= 0 && !hinders_patching(regs);
    if (is_armed() || calls_ < next_try_ || !is_behind_own_call) return true;
    const auto computing = computing_beside(t);
    if (!computing.empty() && calls_ - next_try_ < kCallsBeforeArming) return true;
    if (std::ranges::any_of(in_call_, [](const auto& each) { return hinders_patching(each.second); })) return true;
    // The odd step keeps the tries from always meeting the same call of a loop.
    next_try_ = calls_ + (calls_ / 2 | 1);
    TraceeMemory memory(t.tid);
    auto maps = maps_of(t.tid);
    auto patch = LibcPatch::plan(t.tid, maps);
    is_static_ = !patch && needs_only_own_time();
    if (is_static_) patch = LibcPatch::plan_static(memory, maps, vdsos_of(t.tid));
    if (!patch || has_foreign_sites(t.tid, *patch) || tracee::intercepts_own_calls(t.tid) ||
        !may_have_tripwires(*t.process, table) || would_miss_patch(t.tid, regs, *patch, maps))
        return true;
    for (const auto& [tid, call] : in_call_)
        if (would_miss_patch(tid, call, *patch, maps)) return true;
    if (!hold_outside_libc(computing, *patch, maps)) return true;

    next_try_ = UINT64_MAX;
    if (!patch->is_applied()) {
        auto is_mapped = map_pages(t.tid, regs, patch->page(), injector);
        if (!is_mapped || !*is_mapped || !patch->apply(memory)) return is_mapped.has_value();
    }
    // The kernel may restart such a wait, which is behind its check already.
    for (const auto& [tid, call] : in_call_)
        if (waits_for_usage(call.orig_rax, call.r10, call.r8)) announced_.add(tid, call.rsp);
    switch_on(*t.process, t.tid, patch->page());
    return true;
}

std::shared_ptr<Tripwires> Tripwires::for_child(const DeputyProcess& child) const {
    const HomeTid tid(child.pid.value);
    TraceeMemory memory(tid);
    Switches found;
    // If they are on, it shares its parent's memory.
    if (!is_armed() || is_static_ || !read_object(memory, page_ + OMX_TRIPWIRE_SWITCHES, found) || found.owner ||
        !LibcPatch::has_checks_at(memory, page_))
        return nullptr;
    auto its = std::make_shared<Tripwires>();
    its->switch_on(child, tid, page_);
    return its;
}

void Tripwires::switch_on(const DeputyProcess& p, HomeTid through, uint64_t page) {
    TraceeMemory memory(through);
    const Switches on{static_cast<pid_t>(p.ids.own_id()), p.remote_cpu.total() || p.usage.peak_kib() > 0};
    if (write_object(memory, page + OMX_TRIPWIRE_SWITCHES, on)) page_ = page;
}

void Tripwires::switch_off(HomeTid through) {
    TraceeMemory memory(through);
    if (is_armed()) write_object(memory, std::exchange(page_, 0) + OMX_TRIPWIRE_SWITCHES, Switches());
}

void disarm_tripwires(DeputyProcess& p, HomeTid through) {
    if (auto tripwires = std::exchange(p.tripwires, nullptr)) tripwires->switch_off(through);
}

bool may_install_filter(const user_regs_struct& regs) {
    const auto option = static_cast<int>(regs.rdi);
    return regs.orig_rax == SYS_seccomp ||
           (regs.orig_rax == SYS_prctl && (option == PR_SET_SECCOMP || option == PR_SET_SYSCALL_USER_DISPATCH));
}

bool is_announcement(const siginfo_t& info) { return info.si_signo == SIGURG && info.si_errno == OMX_TRIPWIRE_MARK; }

// It needs no record, because the thread may have begun its announcement under another supervisor.
std::optional<int> answer_announcement(DeputyThread& t, const siginfo_t& info) {
    const uint64_t asked = offset_in_checks(&omx_tripwire_asked[0]);
    user_regs_struct regs{};
    if (info.si_signo != SIGURG || !tracee::registers(t.tid, regs)) return std::nullopt;
    const bool is_ours = is_announcement(info);
    if (regs.r9 != OMX_TRIPWIRE_MARK || regs.rip % kPage != asked) return is_ours ? std::optional(0) : std::nullopt;
    if (t.process->tripwires) t.process->tripwires->on_announcement(t.tid, regs.rsp + OMX_TRIPWIRE_FRAME_BYTES);
    // Ours may have merged with one that was pending. The kernel queues that again if it is blocked now. The mask
    // comes first, so that the thread can go on if the supervisor is killed in between.
    tracee::set_signal_mask(t.tid, is_ours ? regs.r8 : kEverySignal);
    regs.r9 = 0;
    if (is_ours) regs.rip += offset_in_checks(&omx_tripwire_done[0]) - asked;
    tracee::set_registers(t.tid, regs);
    return is_ours ? 0 : SIGURG;
}

}  // namespace omx

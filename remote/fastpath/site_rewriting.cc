#include "remote/fastpath/site_rewriting.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "remote/base/debug.h"
#include "remote/fastpath/call_sites.h"

namespace omx {
namespace {

constexpr uint64_t kSyscallBytes = 2;

bool is_being_steered(const GuestThread& t) {
    return t.injected || t.lazy_mapping || t.held || t.entering_handler || t.masked_call || t.lent_moment ||
           t.mask_behind_handing_back;
}

// A thread that has been interrupted and is not running stops before its next instruction. False if one still runs.
bool keep_others_in_kernel(Guests& guests, GuestThread& rewriter, uint64_t site) {
    constexpr std::chrono::milliseconds kPatience{20};
    constexpr unsigned kPauseUs = 20;
    std::vector<GuestThread*> others;
    for (pid_t tid : rewriter.process->threads) {
        auto* t = guests.thread(HomeTid(tid));
        if (is_being_steered(*t)) return false;
        bool waits_elsewhere = t->call.is_pending() && t->call_site != site + kSyscallBytes;
        if (t != &rewriter && !t->exiting && !waits_elsewhere) others.push_back(t);
    }
    for (auto* t : others) {
        interrupt(*t);
        rewriter.process->island.overtaken.insert(t->tid.value);
    }
    auto until = std::chrono::steady_clock::now() + kPatience;
    for (auto* t : others)
        while (TaskStatus(t->tid).state() == 'R') {
            if (std::chrono::steady_clock::now() > until) return false;
            usleep(kPauseUs);
        }
    return true;
}

bool move_to(GuestThread& t, user_regs_struct& regs, std::optional<uint64_t> rip) {
    if (!rip) return false;
    regs.rip = *rip;
    return tracee::set_registers(t.tid, regs);
}

bool move_off_island(GuestThread& t, bool faulted, user_regs_struct& regs) {
    auto& p = *t.process;
    omx_island_data data{};
    omx_island_frame frame{};
    p.memory.through(t.tid);
    if (in_island(regs) &&
        (!read_object(p.memory, OMX_ISLAND_DATA, data) || !read_object(p.memory, OMX_ISLAND_FRAME, frame)))
        return false;
    auto out = way_out(regs, p.island.sites, data, frame, faulted);
    if (!out) return false;
    OMX_DEBUG("{}: stopped on its island at {:#x}", t.tid.value, regs.rip);
    // A longer copy could store twice, and release the lock of the next thread too.
    if (out->has_lock) write_object(p.memory, OMX_ISLAND_LOCK, uint8_t{0});
    regs = out->regs;
    return tracee::set_registers(t.tid, regs);
}

bool is_memory_fault(const siginfo_t& info) {
    return (info.si_signo == SIGSEGV || info.si_signo == SIGBUS) && info.si_code > 0;
}

}  // namespace

void rewrite_site(Guests& guests, GuestThread& t, uint64_t site) {
    auto& p = *t.process;
    auto& island = p.island;
    auto shares_memory = [&](const auto& other) { return other.second.get() != &p && other.second->space == p.space; };
    user_regs_struct regs{};
    if (p.homing || p.frozen || !tracee::registers(t.tid, regs) || regs.rip != site + kSyscallBytes ||
        std::ranges::any_of(guests.processes(), shares_memory))
        return;
    p.memory.through(t.tid);
    GuestAddr start((site - std::min(site, kSiteSurroundings)) & ~uint64_t{4095});
    Bytes code(2 * kSiteSurroundings);
    code.resize(p.memory.read(start, code));
    auto bytes = island.sites.size() < OMX_SITES ? can_be_rewritten(View(code), start, GuestAddr(site)) : 0;
    if (bytes && !keep_others_in_kernel(guests, t, site)) return;
    island.heat[site] = GuestIsland::kNever;
    OMX_DEBUG("{}: the call at {:#x} {} be rewritten", p.pid.value, site, bytes ? "can" : "cannot");
    if (!bytes) return;
    auto index = static_cast<unsigned>(island.sites.size());
    auto original = View(code).subspan(site - start.value, bytes);
    if (!p.memory.write_forced(stub_address(index), View(site_stub(index, GuestAddr(site), original))) ||
        !p.memory.write_forced(door_address(index), View(site_door(index))) ||
        !p.memory.write_forced(GuestAddr(site), View(site_jump(index, bytes))))
        return;
    island.sites.push_back({site, {original.begin(), original.end()}});
    island.heat.erase(site);
    move_to(t, regs, place_in_stub(regs.rip, kSyscallBytes, island.sites));
}

void follow_rewritten_site(GuestThread& t) {
    auto& island = t.process->island;
    user_regs_struct regs{};
    if (island.overtaken.erase(t.tid.value) && tracee::registers(t.tid, regs))
        move_to(t, regs, place_in_stub(regs.rip, kSyscallBytes, island.sites));
}

void restore_sites(GuestProcess& p) {
    auto sites = std::exchange(p.island.sites, {});
    if (sites.empty()) return;
    p.memory.through(HomeTid(*p.threads.begin()));
    for (const auto& site : sites) p.memory.write_forced(GuestAddr(site.address), View(site.original));
    for (pid_t tid : p.threads) {
        user_regs_struct regs{};
        auto rip = tracee::registers(HomeTid(tid), regs) ? place_in_program(regs.rip, sites) : std::nullopt;
        regs.rip = rip.value_or(0);
        if (rip) tracee::set_registers(HomeTid(tid), regs);
    }
}

bool leave_island(GuestThread& t) {
    const auto& sites = t.process->island.sites;
    user_regs_struct regs{};
    if (sites.empty() || !tracee::registers(t.tid, regs)) return true;
    if (place_in_stub(regs.rip, OMX_SITE_TRAP, sites) ||
        (in_island(regs) && std::ranges::any_of(queued_signals(t.tid, SignalQueue::of_thread), is_memory_fault)))
        return false;
    move_off_island(t, false, regs);
    return true;
}

bool island_holds_back(GuestThread& t, int signal, const siginfo_t& info, user_regs_struct& regs) {
    const auto& sites = t.process->island.sites;
    if (sites.empty()) return false;
    // A handler has returned into a site (loader/island/island.h).
    if (signal == SIGTRAP && info.si_code == SI_KERNEL &&
        move_to(t, regs, place_in_stub(regs.rip, OMX_SITE_TRAP, sites)))
        return true;
    return move_off_island(t, is_memory_fault(info), regs) && is_memory_fault(info);
}

void hide_stub_from_handler(GuestThread& t, user_regs_struct& regs) {
    move_to(t, regs, place_in_program(regs.rip, t.process->island.sites));
}

}  // namespace omx

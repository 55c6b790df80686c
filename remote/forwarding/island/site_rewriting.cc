#include "remote/forwarding/island/site_rewriting.h"

#include <sys/ucontext.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/vdso/rest_call.h"
#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"
#include "remote/forwarding/island/call_sites.h"

namespace omx {
namespace {

// It stops before its next instruction, and follow_rewritten_site sees it there.
void overtake(GuestThread& t) {
    interrupt(t);
    t.process->island.overtaken.insert(t.tid.value);
}

// The worker knows a sleep or an interrupted call by its address, and those calls may share a site with read and write.
void relocate_calls(Guests& guests, const GuestProcess& p, const auto& new_place) {
    auto relocate = [&](uint64_t& address) { address = new_place(address).value_or(address); };
    for (pid_t tid : p.threads) {
        auto& t = *guests.thread(HomeTid(tid));
        relocate(t.call_site);
        relocate(t.made_again.rip);
        if (t.sleep) relocate(t.sleep->site);
    }
}

bool is_being_steered(const GuestThread& t) {
    return t.injected || t.lazy_mapping || t.held || t.entering_handler || t.masked_call || t.lent_moment ||
           t.mask_behind_handing_back;
}

// A thread that has been interrupted and is not running stops before its next instruction. False if one still runs.
bool keep_others_in_kernel(Guests& guests, GuestThread& rewriter, const CallSite& site) {
    constexpr std::chrono::milliseconds kPatience{20};
    constexpr unsigned kPauseUs = 20;
    std::vector<GuestThread*> others;
    for (pid_t tid : rewriter.process->threads) {
        auto* t = guests.thread(HomeTid(tid));
        if (is_being_steered(*t)) return false;
        bool waits_elsewhere = t->call.is_pending() && t->call_site != site.behind_call();
        if (t != &rewriter && !t->exiting && !waits_elsewhere) others.push_back(t);
    }
    for (auto* t : others) overtake(*t);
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

bool move_off_island(GuestThread& t, user_regs_struct& regs) {
    auto& p = *t.process;
    omx_island_data data{};
    omx_island_frame frame{};
    p.memory.through(t.tid);
    if (in_island(regs) &&
        (!read_object(p.memory, OMX_ISLAND_DATA, data) || !read_object(p.memory, OMX_ISLAND_FRAME, frame)))
        return false;
    auto out = way_out(regs, p.island.sites, data, frame);
    if (!out) return false;
    OMX_DEBUG("{}: stopped on its island at {:#x}", t.tid.value, regs.rip);
    // A longer copy could store twice, and release the lock of the next thread too.
    if (out->has_lock) write_object(p.memory, OMX_ISLAND_LOCK, uint8_t{0});
    regs = out->regs;
    return tracee::set_registers(t.tid, regs);
}

// munmap does not stop, so only the bytes tell whether a library has been unloaded.
void mark_vanished_sites(GuestProcess& p) {
    auto& sites = p.island.sites;
    for (unsigned index = 0; index < sites.size(); index++) {
        auto jump = site_jump(index);
        Bytes there(jump.size());
        there.resize(p.memory.read_forced(GuestAddr(sites[index].address), there));
        sites[index].is_gone = there != jump;
    }
}

bool is_memory_fault(const siginfo_t& info) {
    return (info.si_signo == SIGSEGV || info.si_signo == SIGBUS) && info.si_code > 0;
}

}  // namespace

void rewrite_site(Guests& guests, GuestThread& t, uint64_t call) {
    auto& p = *t.process;
    auto& island = p.island;
    auto shares_memory = [&](const auto& other) { return other.second.get() != &p && other.second->space == p.space; };
    user_regs_struct regs{};
    if (p.homing || p.frozen || !tracee::registers(t.tid, regs) || regs.rip != call + CallSite::kCallBytes ||
        std::ranges::any_of(guests.processes(), shares_memory))
        return;
    p.memory.through(t.tid);
    auto site = island.sites.size() < OMX_SITES ? find_site(p.memory, GuestAddr(call)) : std::nullopt;
    // CallStops may send another thread back to the system call instruction without a stop in between.
    if (site && site->lead() && p.listener->stops() && p.threads.size() > 1) site.reset();
    if (site && !keep_others_in_kernel(guests, t, *site)) return;
    island.heat[call] = GuestIsland::kNever;
    OMX_DEBUG("{}: the call at {:#x} {} be rewritten", p.pid.value, call, site ? "can" : "cannot");
    if (!site) return;
    mark_vanished_sites(p);
    auto index = static_cast<unsigned>(island.sites.size());
    if (!p.memory.write_forced(stub_address(index), View(site_stub(index, *site))) ||
        !p.memory.write_forced(door_address(index), View(site_door(index, *site))) ||
        !p.memory.write_forced(GuestAddr(site->address), View(site_jump(index))))
        return;
    island.sites.push_back(std::move(*site));
    island.heat.erase(call);
    relocate_calls(guests, p, [&](uint64_t address) { return place_in_stub(address, island.sites); });
    move_to(t, regs, place_in_stub(regs, island.sites));
}

void follow_rewritten_site(GuestThread& t) {
    auto& p = *t.process;
    user_regs_struct regs{};
    if (!p.island.overtaken.erase(t.tid.value) || !tracee::registers(t.tid, regs)) return;
    p.memory.through(t.tid);
    regs = return_from_rest(regs, p.vdsos.ours.start, p.memory);
    move_to(t, regs, place_in_stub(regs, p.island.sites));
}

void watch_return_from_rest(GuestThread& t) {
    if (is_behind_rest_call(t.call_site, t.process->vdsos.ours.start)) overtake(t);
}

void restore_sites(Guests& guests, GuestProcess& p) {
    if (p.island.sites.empty()) return;
    p.memory.through(HomeTid(*p.threads.begin()));
    mark_vanished_sites(p);
    auto sites = std::exchange(p.island.sites, {});
    for (const auto& site : sites)
        if (!site.is_gone) p.memory.write_forced(GuestAddr(site.address), View(site.original));
    relocate_calls(guests, p, [&](uint64_t address) { return place_in_program(address, sites); });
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
    if (place_after_trap(regs.rip, sites) ||
        (in_island(regs) && std::ranges::any_of(queued_signals(t.tid, SignalQueue::of_thread), is_memory_fault)))
        return false;
    move_off_island(t, regs);
    return true;
}

bool island_holds_back(GuestThread& t, int signal, const siginfo_t& info, user_regs_struct& regs) {
    const auto& sites = t.process->island.sites;
    if (sites.empty()) return false;
    // A handler has returned into a site (loader/island/island.h).
    if (signal == SIGTRAP && info.si_code == SI_KERNEL && move_to(t, regs, place_after_trap(regs.rip, sites)))
        return true;
    return move_off_island(t, regs) && is_memory_fault(info);
}

void hide_stub_from_handler(GuestThread& t, user_regs_struct& regs) {
    const auto& sites = t.process->island.sites;
    if (!move_to(t, regs, place_in_program(regs.rip, sites))) return;
    // Another thread may remove the handler before it runs, and then no rt_sigreturn follows.
    auto error = -static_cast<int64_t>(regs.rax);
    bool may_restart = error >= abi::kErestartSys && error <= abi::kErestartBlock;
    if (is_unguarded(regs.rip - (may_restart ? CallSite::kCallBytes : 0), sites)) overtake(t);
}

void watch_return_from_handler(GuestThread& t) {
    auto& p = *t.process;
    if (std::ranges::none_of(p.island.sites, &CallSite::lead)) return;
    uint64_t rip = 0;
    p.memory.through(t.tid);
    if (read_object(p.memory, t.at_stop.rsp + offsetof(ucontext_t, uc_mcontext.gregs[REG_RIP]), rip) &&
        (is_unguarded(rip, p.island.sites) || is_behind_rest_call(rip, p.vdsos.ours.start)))
        overtake(t);
}

}  // namespace omx

// Rewrites guests' hot call sites, and sees to it that a guest in its island cannot be told from one in a system call
// (docs/island.md).
#include "remote/fastpath/fast_path.h"

#include <sys/mman.h>

#include <algorithm>
#include <csignal>

#include "loader/restore/restore.h"
#include "remote/base/debug.h"
#include "remote/fastpath/call_sites.h"
#include "remote/fs/metadata_cache.h"
#include "remote/process/guest_registry.h"
#include "remote/process/island_state.h"
#include "remote/process/worker_setup.h"
#include "remote/session/one_way_calls.h"
#include "remote/signals/signal_masks.h"

namespace omx {

Status FastPath::prepare() {
    if (setup_.lanes == "off") return {};
    auto code = island_file();
    if (!code) return std::unexpected(code.error());
    island_code_ = std::move(*code);
    island_news_.reset(memfd_create("omxsup-news", MFD_CLOEXEC));
    if (!island_news_ || ftruncate(island_news_.get(), sizeof(omx_news)) < 0) return fail_errno("memfd_create");
    void* p = mmap(nullptr, sizeof(omx_news), PROT_READ | PROT_WRITE, MAP_SHARED, island_news_.get(), 0);
    if (p == MAP_FAILED) return fail_errno("mmap");
    news_ = static_cast<omx_news*>(p);
    metadata_.show_names_on(news_);
    return {};
}

void FastPath::heat_site(Thread& t) {
    constexpr unsigned kCallsToRewrite = 8;
    auto site = t.call_site - 2;
    if (is_on_island(site) || t.process->island.is_retired) return;
    auto& heat = t.process->island.heat[site];
    if (heat != GuestIsland::kNever && ++heat >= (setup_.lanes == "always" ? 1 : kCallsToRewrite)) t.site_to_rewrite = site;
}

// Before the guest's shape changes. It is held in a call, not on its island.
void FastPath::close_island(Process& p) {
    metadata_.count_looks(p);
    if (std::exchange(p.island.looks_up, false)) tell_island(p);
}

// What it may do now.
bool FastPath::tell_island(Process& p) {
    p.memory.through(HomeTid(p.pid.value));
    return write_object(p.memory, OMX_ISLAND_ON, uint32_t{p.island.looks_up});
}

// ---- call sites ----

// Its thread stands behind the call, in a stop; no other thread is there.
static void rewrite_site(GuestThread& t, uint64_t site) {
    auto& p = *t.process;
    auto& island = p.island;
    user_regs_struct regs;
    if (p.threads.size() != 1 || island.sites.size() >= OMX_SITES || !tracee::registers(t.tid, regs)) return;
    if (regs.rip != site + 2) return;
    island.heat[site] = GuestIsland::kNever;
    p.memory.through(t.tid);
    GuestAddr start((site - std::min(site, kSiteSurroundings)) & ~uint64_t{4095});
    Bytes code(2 * kSiteSurroundings);
    code.resize(p.memory.read(start, code));
    auto bytes = can_be_rewritten(View(code), start, GuestAddr(site));
    if (!bytes) {
        OMX_DEBUG("{}: the call at {:#x} can't be rewritten", p.pid.value, site);
        return;
    }
    auto index = static_cast<unsigned>(island.sites.size());
    auto stub = site_stub(index, GuestAddr(site), View(code).subspan(site - start.value, bytes));
    if (!p.memory.write_forced(stub_address(index), View(stub)) ||
        !p.memory.write_forced(door_address(index), View(site_door(index))) ||
        !p.memory.write_forced(GuestAddr(site), View(site_jump(index, bytes))))
        return;
    island.sites.push_back(site);
    island.heat.erase(site);
    regs.rip = stub_address(index).value + OMX_STUB_DONE;
    tracee::set_registers(t.tid, regs);
    OMX_DEBUG("{}: rewrote the call at {:#x}", p.pid.value, site);
}

// ---- stops on the island ----

// Puts a stopped thread back in front of its call. False: it is not in one on its island.
static bool leave_island(GuestThread& t, bool faulted, user_regs_struct& regs) {
    auto& p = *t.process;
    if (!p.island.is_mapped || !is_in_island_call(regs)) return false;
    omx_island_data data{};
    omx_island_frame frame{};
    p.memory.through(t.tid);
    if (!read_object(p.memory, OMX_ISLAND_DATA, data)) return false;
    bool framed = needs_frame(regs) && read_object(p.memory, data.frame, frame);
    auto index = stub_index(regs, data);
    if (index >= p.island.sites.size() || ((faulted || needs_frame(regs)) && !framed)) return false;
    OMX_DEBUG("{}: stopped on its island at {:#x}", t.tid.value, regs.rip);
    regs = faulted ? call_by_notification(regs, data, frame) : before_call(regs, data, framed ? &frame : nullptr, p.island.sites[index]);
    tracee::set_registers(t.tid, regs);
    return true;
}

void leave_island(GuestThread& t) {
    user_regs_struct regs;
    if (t.process->island.is_mapped && tracee::registers(t.tid, regs)) leave_island(t, false, regs);
}

// A handler that interrupted a call at a site that was rewritten later has returned into it (loader/island/island.h).
static bool returned_into_site(GuestThread& t, user_regs_struct& regs) {
    auto& sites = t.process->island.sites;
    auto site = std::ranges::find(sites, regs.rip - OMX_SITE_TRAP);
    if (site == sites.end()) return false;
    regs.rip = stub_address(static_cast<unsigned>(site - sites.begin())).value + OMX_STUB_DONE;
    return tracee::set_registers(t.tid, regs);
}

// At a delivery stop. True: the signal is not to be delivered now.
bool island_holds_back(GuestThread& t, int signal, const siginfo_t& info, user_regs_struct& regs) {
    if (!t.process->island.is_mapped) return false;
    if (signal == SIGTRAP && info.si_code == SI_KERNEL && returned_into_site(t, regs)) return true;
    bool faulted = (signal == SIGSEGV || signal == SIGBUS) && info.si_code > 0;
    return leave_island(t, faulted, regs) && faulted;      // the fault was the island's, not the guest's
}

// Our interrupt has stopped it.
void FastPath::on_stop(Thread& t) {
    if (auto site = std::exchange(t.site_to_rewrite, 0)) rewrite_site(t, site);
    if (std::exchange(t.builds_gates, false)) masks_.build_gates(t);
    one_way_.tell_signals_are_here(*t.process);
}

// Home asks whether its signals have arrived.
void FastPath::on_ping(const Frame& f) {
    auto about = KillFrame::decode(f.body);
    auto p = about ? guests_.process(about->pid) : nullptr;
    if (!p || p->killed || !is_about_to_stop(*p)) return link_.send(FrameType::pong, f.id, f.body);
    p->pongs.emplace_back(f.body.begin(), f.body.end());
    one_way_.tell_soon(*p);
}

// For a signal, in next to no time. On one CPU with us it would wait until home has been told: that is said ahead of its
// next call, or when nothing else is to be done.
bool FastPath::is_about_to_stop(const Process& p) {
    auto t = p.threads.size() == 1 ? guests_.thread(HomeTid(*p.threads.begin())) : nullptr;
    bool runs = t && !p.frozen && !p.homing && !p.arrival && p.stage == Process::Stage::running;
    // Who is in a call hears next what becomes of that.
    auto lets_it_in = [&](auto& s) { return t->call.is_pending() || !(t->mask >> (s.info.si_signo - 1) & 1); };
    return runs && std::ranges::any_of(p.signals, lets_it_in);
}

void FastPath::join(GuestRegistry& registry) {
    registry.add(this, {
        .quiesce = [this](Process& p, const MigrationState& state) {
            if (state.phase() == MigrationPhase::freezing) return Status();
            one_way_.tell_the_rest();
            one_way_.tell_signals_are_here(p);
            close_island(p);
            return Status();
        },
        .forget = [this](Process& p, ProgramEnd end) {
            if (end != ProgramEnd::exec) return;
            one_way_.tell_signals_are_here(p);
            p.island = {}, p.alone = true, p.may_share = false;
        }});
}

}  // namespace omx

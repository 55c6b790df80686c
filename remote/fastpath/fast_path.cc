// Lanes: guests whose hot calls go home past the worker. What is here decides who gets one, rewrites their call sites,
// and sees to it that they can't be told from guests without (docs/lanes.md): signals, restarts, clones, faults.
#include "remote/fastpath/fast_path.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <x86intrin.h>

#include <algorithm>
#include <csignal>

#include "loader/restore/restore.h"
#include "remote/base/debug.h"
#include "remote/delegation/delegations.h"
#include "remote/fastpath/call_sites.h"
#include "remote/fastpath/lane_rows.h"
#include "remote/fs/metadata_cache.h"
#include "remote/fs/read_ahead.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/process/guest_registry.h"
#include "remote/process/island_state.h"
#include "remote/process/worker_setup.h"
#include "remote/session/one_way_calls.h"
#include "remote/signals/signal_masks.h"

namespace omx {
namespace {

// A short program never gets there; a compiler or an interpreter that starts up just does. Big transfers count for
// many: over a lane their bytes are copied once less.
constexpr unsigned kCallsToLane = 256, kCallsToRewrite = 8, kMostWeight = 64;
constexpr uint64_t kBytesOfOneCall = 8192;

unsigned weight(uint32_t nr, const CallArgs& args) {
    bool transfer = nr == SYS_read || nr == SYS_write || nr == SYS_pread64 || nr == SYS_pwrite64 || nr == SYS_sendto ||
                    nr == SYS_recvfrom;
    return transfer ? 1 + static_cast<unsigned>(std::min<uint64_t>(args[2] / kBytesOfOneCall, kMostWeight)) : 1;
}
constexpr std::chrono::microseconds kSpin{200}, kSomebodyRan{3}, kHoldOff{2000};

// The time stamp counter against the clock, since this process looked first.
class Cycles {
public:
    Cycles() : counter_(__rdtsc()), time_(Clock::now()) {}
    uint64_t in(std::chrono::nanoseconds time) const {
        auto passed = std::max<int64_t>((Clock::now() - time_).count(), 1);
        return static_cast<uint64_t>(static_cast<double>(__rdtsc() - counter_) / static_cast<double>(passed) *
                                     static_cast<double>(time.count()));
    }

private:
    using Clock = std::chrono::steady_clock;
    uint64_t counter_;
    Clock::time_point time_;
};
const Cycles cycles;

// The highest number that guests' tables take (they have our limit): programs rarely go there.
int lane_descriptor() {
    rlimit limit{};
    getrlimit(RLIMIT_NOFILE, &limit);
    return static_cast<int>(std::min<rlim_t>(limit.rlim_cur, 1 << 20)) - 1;
}

// The island blocks in its receives.
bool prepare(int socket, unsigned patience_s) {
    int flags = fcntl(socket, F_GETFL);
    prepare_connection(socket, patience_s);
    return flags >= 0 && fcntl(socket, F_SETFL, flags & ~O_NONBLOCK) == 0;
}

// The worker does not see the calls on a lane. So a guest leaves it at growing intervals, and may get delegations instead.
constexpr uint32_t kFirstBudget = 512, kMostBudget = 32768, kUsedUp = 1;
constexpr uint64_t kBudgetAt = OMX_ISLAND_DATA + offsetof(omx_lane, budget);

bool has_used_up_budget(GuestProcess& p) {
    uint32_t left = 0;
    p.memory.through(HomeTid(p.pid.value));
    return p.lane.budget && read_object(p.memory, kBudgetAt, left) && left == kUsedUp;
}

}  // namespace

void avoid_lane(GuestProcess& p) {
    p.lane.calls = 0;
    p.memory.through(HomeTid(p.pid.value));
    if (p.lane.state == GuestLane::State::on && p.lane.budget) write_object(p.memory, kBudgetAt, kUsedUp);
}

static void hold_nothing_back(GuestThread&);

Status FastPath::prepare_for_lanes() {
    if (setup_.lanes == "off" || !setup_.side_door) return {};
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

// ---- who gets a lane ----

// A call that could have gone over a lane came by notification.
void FastPath::heat(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    auto& lane = p.lane;
    if (!lane.has_island || !lane.alone || p.threads.size() != 1 || !may_use_lane(nr)) return;
    bool always = setup_.lanes == "always";
    auto calls = weight(nr, args);
    if (lane.state == GuestLane::State::on && has_used_up_budget(p)) turn_lane_off(p), lane.calls = 0;
    lane.calls = std::min(lane.calls + calls, 2 * kCallsToLane);
    if (lane.calls < (always ? 2 : kCallsToLane)) return;
    if (lane.state == GuestLane::State::none) return ask_for_lane(p);
    if (lane.state == GuestLane::State::asked) return;
    if (lane.state == GuestLane::State::ready && !turn_lane_on(p, notification)) return;
    heat_site(t, calls);
}

void FastPath::heat_site(Thread& t, unsigned calls) {
    auto site = t.call_site - 2;
    if (is_on_island(site)) return;                      // it fell back
    auto& heat = t.process->lane.heat[site];
    if (heat == GuestLane::kNever) return;
    heat += calls;
    if (heat >= (setup_.lanes == "always" ? 1 : kCallsToRewrite)) t.site_to_rewrite = site;
}

void FastPath::ask_for_lane(Process& p) {
    p.lane.state = GuestLane::State::asked;
    p.lane.number = ++last_lane_;
    if (setup_.lanes == "none") return;
    link_.send(FrameType::lane_ask, 0, LaneAsk{.pid = p.pid, .lane = p.lane.number});
    OMX_DEBUG("{}: asks for a lane", p.pid.value);
}

void FastPath::take_lane(UniqueFd socket, uint64_t number) {
    for (auto& [pid, p] : guests_.processes()) {
        auto& lane = p->lane;
        if (lane.state != GuestLane::State::asked || lane.number != number) continue;
        if (!prepare(socket.get(), setup_.patience_s)) return;
        lane.socket = std::move(socket);
        lane.installed = false;
        lane.state = GuestLane::State::ready;
        return;
    }
}

// All who share memory go home together when one must: none may then wait on a lane. Only a fork shares, and to look takes longer
// than a call.
bool FastPath::is_alone(Process& p) {
    if (std::exchange(p.lane.may_share, false) && !shared_memory_of(p.pid).empty()) p.lane.alone = false;
    if (p.memory.remote_file) p.lane.alone = false;
    return p.lane.alone;
}

// `notification` holds the guest meanwhile. False: not now.
bool FastPath::turn_lane_on(Process& p, uint64_t notification) {
    clones_.give_back_next_thread();
    omx_lane lane{};
    p.memory.through(HomeTid(p.pid.value));
    if (!read_object(p.memory, OMX_ISLAND_DATA, lane)) return false;
    lane.fd = lane_descriptor();
    if (p.installed->contains(lane.fd)) return false;
    if (!is_alone(p)) return false;
    if (!p.lane.installed) {
        if (!p.listener->install(notification, p.lane.socket.get(), lane.fd)) return false;
        p.lane.installed = true;
        lane.calls = 0;
        lane.broken = 0;
    }
    release_closed(p, notification);
    delegations_.release(p);
    bool may_delegate = setup_.features.has(Feature::write_behind) || setup_.features.has(Feature::read_ahead);
    lane.budget = p.lane.budget = may_delegate && setup_.lanes != "always" ? std::clamp(2 * p.lane.budget, kFirstBudget, kMostBudget) : 0;
    lane.tid = p.pid.value;
    lane.defer = 0;
    lane.spin_cycles = spinner_.budget().count() ? cycles.in(kSpin) : 0;
    lane.somebody_ran_cycles = cycles.in(kSomebodyRan);
    lane.hold_off = lane.hold_off_cycles = cycles.in(kHoldOff);
    lane.failures = 0;
    fill_lane_rows(lane, !p.installed->empty());
    lane.on = OMX_ON_LANE | (p.lane.looks_up ? OMX_ON_NAMES : 0);
    if (!write_object(p.memory, OMX_ISLAND_DATA, lane)) return false;
    p.lane.state = GuestLane::State::on;
    p.free_numbers = {};
    p.lane.epoll = -1, p.open->clear();               // we don't see what it closes
    forget_files(p);
    for (pid_t tid : p.threads) guests_.thread(HomeTid(tid))->made_again = {};       // we don't see what it calls
    OMX_DEBUG("{}: its lane is on", p.pid.value);
    return true;
}

// Before the guest's shape changes. It is held in a call, not on its island.
void FastPath::turn_lane_off(Process& p) {
    if (p.lane.state != GuestLane::State::on) return;
    tell_read_file(p);
    p.lane.state = GuestLane::State::ready;
    if (!tell_island(p)) p.lane.state = GuestLane::State::on;
    p.lane.calls = kCallsToLane;
}

// Likewise, and nothing else is answered there either.
void FastPath::close_island(Process& p) {
    metadata_.count_looks(p);
    bool looked = std::exchange(p.lane.looks_up, false);
    if (p.lane.state == GuestLane::State::on) turn_lane_off(p);
    else if (looked) tell_island(p);
}

// It hears something by another way than its lane: what home has told of the file that was opened last, and of the files that come
// next, may not be so any more. How far it has read that file home has yet to hear, and over the lane, if that is where its next call
// goes: there is no order between lane and link.
void forget_files(GuestProcess& p) {
    struct { omx_file file; std::byte between[OMX_ISLAND_FILE_BYTES - sizeof(omx_file)]; uint32_t entries; } ahead;
    static_assert(offsetof(decltype(ahead), entries) == OMX_ISLAND_ENTRIES - OMX_ISLAND_FILE && offsetof(omx_entries, bytes) == 0);
    p.lane.read_to.reset();
    if (p.lane.state != GuestLane::State::on) return;
    p.memory.through(HomeTid(p.pid.value));
    if (!read_object(p.memory, OMX_ISLAND_FILE, ahead)) return;
    if (ahead.file.moved) p.lane.read_to = {ahead.file.fd, ahead.file.position};
    if (!ahead.file.holds && !ahead.entries) return;
    ahead.file.holds = ahead.entries = 0;
    write_object(p.memory, OMX_ISLAND_FILE, ahead);
}

// What it does next home hears over the link: it stands in that call, or in front of it.
void FastPath::tell_read_file(Process& p) {
    auto read = std::exchange(p.lane.read_to, std::nullopt);
    p.memory.through(HomeTid(p.pid.value));
    if (!read || !write_object(p.memory, OMX_ISLAND_FILE + offsetof(omx_file, moved), uint32_t{0})) return;
    one_way_.tell_position(HomeTid(p.pid.value), read->first, read->second);
}

// What it may do now.
bool FastPath::tell_island(Process& p) {
    uint32_t on = (p.lane.state == GuestLane::State::on ? OMX_ON_LANE : 0) | (p.lane.looks_up ? OMX_ON_NAMES : 0);
    p.memory.through(HomeTid(p.pid.value));
    return write_object(p.memory, OMX_LANE_ON, on);
}

// ---- call sites ----

// Its thread stands behind the call, in a stop; no other thread is there.
static void rewrite_site(GuestThread& t, uint64_t site) {
    auto& p = *t.process;
    auto& lane = p.lane;
    user_regs_struct regs;
    if (p.threads.size() != 1 || lane.sites.size() >= OMX_SITES || !tracee::registers(t.tid, regs)) return;
    if (regs.rip != site + 2) return;
    lane.heat[site] = GuestLane::kNever;
    p.memory.through(t.tid);
    GuestAddr start((site - std::min(site, kSiteSurroundings)) & ~uint64_t{4095});
    Bytes code(2 * kSiteSurroundings);
    code.resize(p.memory.read(start, code));
    auto bytes = can_be_rewritten(View(code), start, GuestAddr(site));
    if (!bytes) {
        OMX_DEBUG("{}: the call at {:#x} can't be rewritten", p.pid.value, site);
        return;
    }
    auto index = static_cast<unsigned>(lane.sites.size());
    auto stub = site_stub(index, GuestAddr(site), View(code).subspan(site - start.value, bytes));
    if (!p.memory.write_forced(stub_address(index), View(stub)) ||
        !p.memory.write_forced(door_address(index), View(site_door(index))) ||
        !p.memory.write_forced(GuestAddr(site), View(site_jump(index, bytes))))
        return;
    lane.sites.push_back(site);
    lane.heat.erase(site);
    regs.rip = stub_address(index).value + OMX_STUB_DONE;
    tracee::set_registers(t.tid, regs);
    OMX_DEBUG("{}: rewrote the call at {:#x}", p.pid.value, site);
}

// ---- stops on the island ----

// Where the stopped thread, with these registers, is to go on, so that it is before or behind its call, or has to be waited
// for.
IslandMove leave_island(GuestThread& t, bool faulted, user_regs_struct& regs) {
    auto& p = *t.process;
    if (!p.lane.has_island || !in_island(regs)) return IslandMove::none;
    omx_lane lane{};
    omx_lane_frame frame{};
    p.memory.through(t.tid);
    if (!read_object(p.memory, OMX_ISLAND_DATA, lane)) return IslandMove::none;
    auto move = island_move(regs, lane);
    if (move == IslandMove::none) return move;
    bool framed = needs_frame(regs) && read_object(p.memory, lane.frame, frame);
    if (lane.site >= p.lane.sites.size() || (needs_frame(regs) && !framed)) return IslandMove::none;
    OMX_DEBUG("{}: stopped on its island at {:#x}, phase {}: {}", t.tid.value, regs.rip, lane.phase,
              faulted ? "faulted" : name(move));
    if (faulted && !framed) return IslandMove::none;
    if (faulted)
        regs = move == IslandMove::roll_back ? call_by_notification(regs, lane, frame)
                                             : behind_call(regs, lane, &frame, -EFAULT);
    else if (move == IslandMove::roll_back) {
        uint64_t site = stub_index(regs, lane) < p.lane.sites.size() ? p.lane.sites[stub_index(regs, lane)] : 0;
        regs = before_call(regs, lane, framed ? &frame : nullptr, site);
    } else if (move == IslandMove::finish) {
        regs = behind_call(regs, lane, framed ? &frame : nullptr, lane.result);
        hold_nothing_back(t);
    } else {
        write_object(p.memory, OMX_LANE_DEFER, uint32_t{1});
        return move;
    }
    tracee::set_registers(t.tid, regs);
    return move;
}

IslandMove leave_island(GuestThread& t) {
    user_regs_struct regs;
    return tracee::registers(t.tid, regs) ? leave_island(t, false, regs) : IslandMove::none;
}

// A handler that interrupted a call at a site that was rewritten later has returned into it (loader/island/island.h).
static bool returned_into_site(GuestThread& t, user_regs_struct& regs) {
    auto& sites = t.process->lane.sites;
    auto site = std::ranges::find(sites, regs.rip - OMX_SITE_TRAP);
    if (site == sites.end()) return false;
    regs.rip = stub_address(static_cast<unsigned>(site - sites.begin())).value + OMX_STUB_DONE;
    return tracee::set_registers(t.tid, regs);
}

// At a delivery stop. True: the signal is not to be delivered now.
bool island_holds_back(GuestThread& t, int signal, const siginfo_t& info, user_regs_struct& regs) {
    if (!t.process->lane.has_island) return false;
    if (signal == SIGTRAP && info.si_code == SI_KERNEL && returned_into_site(t, regs)) return true;
    bool faulted = (signal == SIGSEGV || signal == SIGBUS) && info.si_code > 0;
    auto move = leave_island(t, faulted, regs);
    if (move == IslandMove::none) return false;
    if (faulted) return true;                              // it was the island's, not the guest's
    if (move != IslandMove::wait) return false;
    t.held_back.push_back({t.tid, info});
    return true;
}

// The guest asks to be seen to before it goes on behind (or in) its call.
void FastPath::on_lane_exit(Thread& t, uint64_t notification) {
    auto& p = *t.process;
    omx_lane lane{};
    p.memory.through(t.tid);
    if (!read_object(p.memory, OMX_ISLAND_DATA, lane)) return;
    t.lane_exit = LaneExit{.notification = notification, .link_frames = lane.link_frames};
    leaving_.push_back(t.tid);
    if (lane.broken) ask_what_became_of_it(t, lane);
    let_out_who_waits();
}

// Everything that home said before its answer comes first. False: not yet.
bool FastPath::let_out(Thread& t) {
    auto& exit = *t.lane_exit;
    if (exit.answered) return true;
    if (exit.link_frames > link_.counters().frames_in) return false;
    exit.answered = true;
    hold_nothing_back(t);
    interrupt(t);
    t.process->listener->answer(exit.notification, 0);
    return true;
}

// Its call is over: signals that waited for that are sent again.
static void hold_nothing_back(GuestThread& t) {
    auto& p = *t.process;
    p.memory.through(t.tid);
    write_object(p.memory, OMX_LANE_DEFER, uint32_t{0});
    p.signals.insert(p.signals.begin(), t.held_back.begin(), t.held_back.end());
    for (auto& s : std::exchange(t.held_back, {})) syscall(SYS_tgkill, p.pid.value, t.tid.value, s.info.si_signo);
}

void FastPath::let_out_who_waits() {
    news_->link_frames = link_.counters().frames_in;
    std::erase_if(leaving_, [this](HomeTid tid) {
        auto t = guests_.thread(tid);
        return !t || !t->lane_exit || let_out(*t);
    });
}

// It ended, and nothing waits for it any more. The guest may earn another one.
void FastPath::forget_lane(Process& p) {
    read_ahead_.drop_ahead(p);                                       // it may have read that file, or closed it, over the lane
    p.lane.state = GuestLane::State::none;
    tell_island(p);
    p.lane.socket.reset();
    p.lane.installed = false;
    p.lane.calls = kCallsToLane;
}

// Our interrupt has stopped it: the way out is done, sites are rewritten, and home learns that its signals are here.
void FastPath::on_lane_stop(Thread& t) {
    auto& p = *t.process;
    if (auto site = std::exchange(t.site_to_rewrite, 0)) rewrite_site(t, site);
    if (std::exchange(t.builds_gates, false)) masks_.build_gates(t);
    if (t.lane_exit && t.lane_exit->answered) {
        finish_lane_exit(t);
        t.lane_exit.reset();
    } else if (p.lane.pongs.empty() || leave_island(t) == IslandMove::wait) {
        return;
    }
    one_way_.tell_signals_are_here(p);
}

void FastPath::finish_lane_exit(Thread& t) {
    auto& memory = t.process->memory;
    user_regs_struct regs;
    omx_lane lane{};
    omx_lane_frame frame{};
    memory.through(t.tid);
    if (!tracee::registers(t.tid, regs) || !read_object(memory, OMX_ISLAND_DATA, lane) ||
        !read_object(memory, lane.frame, frame))
        return;
    if (lane.restart == abi::kErestartBlock) lane.restart = abi::kErestartNoHand;
    regs = lane.restart ? interrupted_call(regs, lane, frame) : behind_call(regs, lane, &frame, lane.result);
    t.restart_is_ours = lane.restart == abi::kErestartSys;
    tracee::set_registers(t.tid, regs);
    if (lane.broken) forget_lane(*t.process);
}

// Home asks whether its signals have arrived. They have when it is known where the guest stands: a call that leaves
// later leaves behind the handler. Who has no lane can't call without us; who has one may be in a call over it.
void FastPath::on_ping(const Frame& f) {
    auto about = KillFrame::decode(f.body);
    auto p = about ? guests_.process(about->pid) : nullptr;
    bool has_lane = p && p->lane.state == GuestLane::State::on;
    bool stops = p && !p->killed && is_about_to_stop(*p);
    if (!p || p->killed || (!has_lane && !stops)) return link_.send(FrameType::pong, f.id, f.body);
    p->lane.pongs.emplace_back(f.body.begin(), f.body.end());
    if (!stops)
        for (pid_t tid : p->threads) interrupt(*guests_.thread(HomeTid(tid)));
    else if (!has_lane || guests_.thread(HomeTid(*p->threads.begin()))->call.is_pending())
        one_way_.tell_soon(*p);
    // Else its stop at the signal says where it stands: see on_delivery.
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
            forget_files(p);
            tell_read_file(p);
            one_way_.tell_the_rest();
            one_way_.tell_signals_are_here(p);
            close_island(p);
            return Status();
        },
        .forget = [this](Process& p, ProgramEnd end) {
            if (end != ProgramEnd::exec) return;
            one_way_.tell_signals_are_here(p);
            p.lane = {};
        }});
}

}  // namespace omx

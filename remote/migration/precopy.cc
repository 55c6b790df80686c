// The pre-copy of a guest that goes home or to another node (loader/pages/precopy.h).
//
// The stub has made the userfaultfd that tracks the guest's writes (loader/stub/stub.c). A child that has executed
// nothing has none, so one of its threads makes one now. If all of them stay in calls, digests are compared instead.
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/thread_state.h"
#include "protocol/wire/reasons.h"
#include "remote/checkpoints/pages/checkpoint_source.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/worker_setup.h"
#include "remote/process/state/island_state.h"

namespace omx {
namespace {

bool is_precopy_at(const GuestProcess& p, Precopy::Stage stage) {
    return p.going_ahead && p.going_ahead->copy.stage() == stage && !p.homing && !p.killed;
}

}  // namespace

// Others that use its memory may keep it here for long: see wait_to_be_alone.
void MigrationSource::begin_way_home(Process& p, const std::string& reason) {
    if (p.going_ahead) return;
    auto borrows_it = [&](auto& other) { return other.second->lender == p.pid; };
    if (!setup_.rooms || asks_for_checkpoint(reason) || p.homing || p.frozen || p.lender.value ||
        shares_all_memory(p) || std::ranges::any_of(guests_.processes(), borrows_it))
        return bring_home(p, reason, "");
    checkpoints_.yield_to_precopy(p.pid);  // A mapping that is still tracked gets no room.
    auto copy = Precopy::plan(p.pid, setup_.features.has(Feature::families));
    if (copy.announcement().rooms.empty()) return bring_home(p, reason, "");
    link_.send(FrameType::expect, 0, copy.announcement());
    p.going_ahead = std::make_unique<GoingAhead>(reason, std::move(copy));
    look_who_goes_ahead();
}

// The reason is copied, because bring_home may drop its owner.
void MigrationSource::stop_behind_its_memory(Process& p) { bring_home(p, std::string(p.going_ahead->reason), ""); }

void MigrationSource::on_held(const HeldFrame& held) {
    auto* p = guests_.process(held.pid);
    if (!p) return;
    if (auto* h = p->homing.get(); h && h->state.phase() == MigrationPhase::mapping && !asks_for_relay(h->reason)) {
        if (!h->home) h->home.emplace(p->pid, rooms_in(h->regions), held.seed);
        return h->home->on_held(held);
    }
    if (!p->going_ahead) return;
    p->going_ahead->since = std::chrono::steady_clock::now();
    p->going_ahead->copy.on_held(held);
}

// Home calls a migration off by a second answer, without rooms.
void MigrationSource::on_expected(const ExpectedFrame& expected) {
    auto* p = guests_.process(expected.pid);
    if (!p || !p->going_ahead || p->homing) return;
    auto& copy = p->going_ahead->copy;
    if (!expected.has_rooms) {
        copy.give_up();
        if (copy.stage() < Precopy::Stage::sending) stop_behind_its_memory(*p);
        return;
    }
    if (copy.stage() != Precopy::Stage::announced) return;
    if (expected.stop_and_copy || !setup_.precopy) {
        copy.skip_rounds();
        return stop_when_all_is_there(*p);
    }
    if (p->userfault || !setup_.write_tracking) return begin_rounds(*p, std::move(p->userfault));
    copy.await_thread();
    p->going_ahead->since = std::chrono::steady_clock::now();
    look_who_goes_ahead();
}

// Ends the waits that have lasted too long, and interrupts one thread after the other until one can make a userfaultfd.
void MigrationSource::look_who_goes_ahead() {
    // Home may still be unmapping what the deputy had before.
    constexpr std::chrono::milliseconds kWaitForThread{150}, kWaitForRooms{2000}, kLookEvery{2};
    std::vector<HomePid> late;
    for (const auto& [pid, p] : guests_.processes()) {
        bool awaits_thread = is_precopy_at(*p, Precopy::Stage::awaits_thread);
        if (!awaits_thread && !is_precopy_at(*p, Precopy::Stage::announced)) continue;
        auto waited = std::chrono::steady_clock::now() - p->going_ahead->since;
        if (waited > (awaits_thread ? kWaitForThread : kWaitForRooms)) {
            late.push_back(pid);
            continue;
        }
        if (!ahead_look_.is_set()) ahead_look_.ring_in(kLookEvery);
        std::vector<Thread*> free;
        for (pid_t tid : p->threads)
            if (auto* t = guests_.thread(HomeTid(tid)); awaits_thread && !t->call.is_pending()) free.push_back(t);
        if (!free.empty()) interrupt(*free[static_cast<size_t>(waited / kLookEvery) % free.size()]);
    }
    for (auto pid : late) {
        auto* p = guests_.process(pid);
        if (p && is_precopy_at(*p, Precopy::Stage::awaits_thread)) begin_rounds(*p, UniqueFd());
        if (p && is_precopy_at(*p, Precopy::Stage::announced)) stop_behind_its_memory(*p);
    }
}

// At a stop that the worker has caused.
bool can_make_userfault(const GuestThread& t) {
    const auto& p = *t.process;
    user_regs_struct regs{};
    if (!is_precopy_at(p, Precopy::Stage::awaits_thread) || p.frozen) return false;
    if (t.call.is_pending() || t.lent_moment || t.exiting || t.content_wanted || !p.system_call) return false;
    return tracee::registers(t.tid, regs) && !in_island(regs);
}

void MigrationSource::make_userfault(Thread& t) {
    auto& p = *t.process;
    p.going_ahead->copy.await_tracker();
    auto before = read_thread(t.tid);
    p.memory.through(t.tid);
    abort_restartable_sequence(before, p.memory);
    t.injected = InjectedCall{.regs = before.regs, .mask = before.blocked, .then = {}};
    t.injected->regs.rip = p.system_call + 2;  // Behind the instruction.
    tracee::set_signal_mask(t.tid, ~uint64_t{0});
    auto go_on = [this, before](Thread& thread, int64_t) {
        thread.injected.reset();
        if (!leave_call(thread)) return;  // It is being killed.
        tracee::set_registers(thread.tid, before.regs);
        tracee::set_signal_mask(thread.tid, before.blocked);
        injector_.resume(thread);
    };
    inject(t, SYS_userfaultfd, {O_CLOEXEC | UFFD_USER_MODE_ONLY}, [this, go_on](Thread& thread, int64_t number) {
        auto userfault = number < 0 ? UniqueFd() : take_descriptor(thread.tid, static_cast<int>(number));
        if (is_precopy_at(*thread.process, Precopy::Stage::awaits_tracker))
            begin_rounds(*thread.process, std::move(userfault).value_or(UniqueFd()));
        if (number < 0) return go_on(thread, 0);
        inject(thread, SYS_close, {static_cast<uint64_t>(number)}, go_on);
    });
}

void MigrationSource::begin_rounds(Process& p, UniqueFd userfault) {
    p.going_ahead->copy.begin_rounds(std::move(userfault));
    ahead_.push_back(p.pid);
}

// In every turn of the loop. True: there is more to send at once.
bool MigrationSource::send_ahead() {
    constexpr uint64_t kBytesPerReport = 16 << 20;
    bool has_more = false;
    for (auto pid : std::exchange(ahead_, {})) {
        auto* p = guests_.process(pid);
        if (!p || !is_precopy_at(*p, Precopy::Stage::sending)) continue;
        auto& copy = p->going_ahead->copy;
        if (!p->holds_pages_back) has_more |= copy.send_some(way_of_pages(*p));
        tell_what_passed(*p, kBytesPerReport);
        if (copy.is_busy())
            ahead_.push_back(pid);
        else
            stop_when_all_is_there(*p);
    }
    return has_more;
}

}  // namespace omx

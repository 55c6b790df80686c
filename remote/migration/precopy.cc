// Memory that is on its way home, or to another node, while its process still runs here (loader/pages/precopy.h).
//
// Who is asked to come asks the other side to have room for it. What watches its memory the stub has made before it became that
// process (loader/stub/stub.c); where it hasn't, as in a child that has executed nothing, one of its threads does now. Nobody waits
// for a thread that is in a call: its memory is compared then.
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/thread_state.h"
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/checkpoints/pages/checkpoint_source.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/worker_setup.h"
#include "remote/process/state/island_state.h"

namespace omx {

using namespace std::chrono;

// It is wanted there. Others that use its memory may keep it here for long (wait_to_be_alone).
void MigrationSource::begin_way_home(Process& p, const std::string& reason) {
    if (p.going_ahead) return;
    auto lends = [&](auto& other) { return other.second->lender == p.pid; };
    bool may = setup_.rooms && !asks_for_checkpoint(reason) && !p.homing && !p.frozen && !p.lender.value && !shares_all_memory(p) &&
               std::ranges::none_of(guests_.processes(), lends);
    if (may) checkpoints_.yield_to_precopy(p.pid);                 // A mapping that is still tracked gets no room.
    auto other = may ? OtherSide::of(p.pid, setup_.features.has(Feature::families)) : OtherSide();
    if (other.rooms.empty()) return bring_home(p, reason, "");
    p.going_ahead = std::make_unique<GoingAhead>(reason, std::move(other));
    link_.send(FrameType::expect, 0, p.going_ahead->other.expect(p.pid, {}));
    look_who_goes_ahead();
}

// No more of it goes ahead.
void MigrationSource::stop_behind_its_memory(Process& p) {
    auto reason = p.going_ahead->reason;
    bring_home(p, reason, "");
}

void MigrationSource::on_held(const HeldFrame& held) {
    auto p = guests_.process(held.pid);
    if (auto h = p ? p->homing.get() : nullptr; h && h->state.phase() == MigrationPhase::mapping && !asks_for_relay(h->reason)) {
        if (!h->home) h->home = OtherSide{rooms_in(h->regions), held.seed};
        return h->home->holds(held);
    }
    if (!p || !p->going_ahead) return;
    p->going_ahead->since = steady_clock::now();
    if (!p->going_ahead->watch) p->going_ahead->other.holds(held);
}

// Of its rooms; later, of the pages that are to come.
void MigrationSource::on_expected(const ExpectedFrame& expected) {
    auto p = guests_.process(expected.pid);
    if (!p || !p->going_ahead || p->homing) return;
    auto& ahead = *p->going_ahead;
    if (!expected.has_rooms && !ahead.watch) return stop_behind_its_memory(*p);
    if (!expected.has_rooms) ahead.watch->give_up();
    if (ahead.waits_for_pages) return stop_when_all_is_there(*p);
    if (ahead.watch) return;
    ahead.since = steady_clock::now();
    ahead.stop_and_copy = expected.stop_and_copy || !setup_.precopy;
    if (ahead.stop_and_copy || p->userfault || !setup_.write_tracking) watch_going_ahead(*p, std::move(p->userfault));
    ahead.to_be_watched = !ahead.watch;
    look_who_goes_ahead();
}

// Has one of its threads after the other stop, until one is outside of a call and can make what watches its memory, or time is up.
void MigrationSource::look_who_goes_ahead() {
    constexpr milliseconds kPatience{150}, kHomesPatience{2000}, kAgain{2};    // home may still be taking away what was there before
    std::vector<HomePid> late;
    bool again = false;
    for (auto& [pid, p] : guests_.processes()) {
        if (!p->going_ahead || p->homing || p->killed || (p->going_ahead->watch && !p->going_ahead->waits_for_pages)) continue;
        auto waited = steady_clock::now() - p->going_ahead->since;
        if (waited > (p->going_ahead->to_be_watched ? kPatience : kHomesPatience)) {
            late.push_back(pid);
            continue;
        }
        again = true;
        std::vector<HomeTid> free;
        for (pid_t tid : p->threads)
            if (!guests_.thread(HomeTid(tid))->call.is_pending()) free.emplace_back(tid);
        if (!p->going_ahead->to_be_watched || free.empty()) continue;
        interrupt(*guests_.thread(free[static_cast<size_t>(waited / kAgain) % free.size()]));
    }
    if (again && !ahead_look_.is_set()) ahead_look_.ring_in(kAgain);
    for (auto pid : late)
        if (auto p = guests_.process(pid); p && p->going_ahead) {
            if (std::exchange(p->going_ahead->to_be_watched, false)) watch_going_ahead(*p, UniqueFd());
            if (!p->going_ahead->watch) stop_behind_its_memory(*p);
            else if (p->going_ahead->waits_for_pages) stop_when_all_is_there(*p);
        }
}

// At a stop of our making.
bool can_make_userfault(const GuestThread& t) {
    auto& p = *t.process;
    user_regs_struct regs;
    if (!p.going_ahead || !p.going_ahead->to_be_watched || p.homing || p.frozen || p.landing) return false;
    if (t.call.is_pending() || t.lent_moment || t.exiting || t.content_wanted || !p.system_call) return false;
    return tracee::registers(t.tid, regs) && !in_island(regs);
}

void MigrationSource::make_userfault(Thread& t) {
    auto& p = *t.process;
    p.going_ahead->to_be_watched = false;
    auto before = read_thread(t.tid);
    p.memory.through(t.tid);
    abort_restartable_sequence(before, p.memory);
    t.injected = InjectedCall{.regs = before.regs, .mask = before.blocked, .then = {}};
    t.injected->regs.rip = p.system_call + 2;          // behind the instruction
    tracee::set_signal_mask(t.tid, ~uint64_t{0});
    auto go_on = [this, before](Thread& thread, int64_t) {
        thread.injected.reset();
        if (!leave_call(thread)) return;               // it is being killed
        tracee::set_registers(thread.tid, before.regs);
        tracee::set_signal_mask(thread.tid, before.blocked);
        auto& ahead = thread.process->going_ahead;
        if (ahead && !ahead->watch && !thread.process->homing) stop_behind_its_memory(*thread.process);
        injector_.resume(thread);
    };
    inject(t, SYS_userfaultfd, {O_CLOEXEC | UFFD_USER_MODE_ONLY}, [this, go_on](Thread& thread, int64_t number) {
        if (number < 0) return watch_going_ahead(*thread.process, UniqueFd()), go_on(thread, 0);
        watch_going_ahead(*thread.process, take_descriptor(thread.tid, static_cast<int>(number)).value_or(UniqueFd()));
        inject(thread, SYS_close, {static_cast<uint64_t>(number)}, go_on);
    });
}

void MigrationSource::watch_going_ahead(Process& p, UniqueFd userfault) {
    auto& ahead = p.going_ahead;
    if (!ahead || ahead->watch) return;
    auto watch = ahead->stop_and_copy ? Precopy::stop_and_copy(p.pid, ahead->other) : Precopy::begin(p.pid, std::move(userfault), ahead->other);
    if (watch) ahead->watch = std::move(*watch), ahead_.push_back(p.pid);
    else OMX_DEBUG("{}: can't be watched: {}", p.pid.value, watch.error().what);
}

// In every turn of the loop. True: there is more to send at once.
bool MigrationSource::send_ahead() {
    bool more = false;
    std::erase_if(ahead_, [&](HomePid pid) {
        auto p = guests_.process(pid);
        if (!p || p->killed || !p->going_ahead || !p->going_ahead->watch || p->homing) return true;
        if (p->holds_pages_back) return false;
        auto& ahead = *p->going_ahead;
        auto next = ahead.watch->send_some(way_of_pages(*p));
        more |= next == Precopy::Next::at_once;
        tell_what_passed(*p, 16 << 20);
        if (next != Precopy::Next::done) return false;
        auto to_come = ahead.watch->to_come();
        if (to_come.empty()) return stop_when_all_is_there(*p), true;
        link_.send(FrameType::to_come, 0, ToComeFrame{pid, std::move(to_come)});
        ahead.waits_for_pages = true, ahead.to_be_watched = false, ahead.since = steady_clock::now();
        ahead_look_.ring_in({});
        return true;
    });
    return more;
}

}  // namespace omx

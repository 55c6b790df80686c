#include "supervisor/migration/between_nodes/deputy_handovers.h"

#include <sys/socket.h>

#include "loader/os/task_status.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/masks.h"
#include "protocol/base/pidfd.h"
#include "supervisor/lifecycle/detach/handed_process.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

// What a deputy has beyond the record of a process at home.
void each_field(DeputyProcess& p, const auto& carry) {
    carry(p.program, p.used, p.stopped, p.identity_changed, p.shares_descriptors, p.trap_action, p.emptying);
}

void each_field(DeputyThread& t, const auto& carry) {
    carry(t.slot, t.new_mask, t.trap_blocked, t.faults, t.stands, t.stops_when_ready, t.interrupted_wait);
}

}  // namespace

bool DeputyHandovers::stop(HomePid pid, std::vector<ParkedThread>& threads,
                           const std::function<RelayChannel*()>& channel) {
    for (auto& [tid, t] : table_.process(pid)->threads) threads.push_back({tid});
    auto goes_on = [&] { return channel() && table_.process(pid) && !table_.process(pid)->state.is_ending(); };
    for (auto& thread : threads) {
        if (auto* t = table_.thread(thread.tid); t && goes_on()) interrupt(*t);
        while (!thread.status) {
            auto* t = table_.thread(thread.tid);
            if (!t || !goes_on()) return false;
            unpark(*t);
            bool has_stopped = tracee::wait_stop(thread.tid, thread.status);
            if (!has_stopped || tracee::event_of(thread.status) != PTRACE_EVENT_STOP)
                injector_.pass_on(thread.tid, std::exchange(thread.status, 0));
            if (!has_stopped) return false;
        }
    }
    return goes_on();
}

void DeputyHandovers::resume(std::span<const ParkedThread> threads) {
    for (const auto& thread : threads)
        if (thread.status && table_.thread(thread.tid)) injector_.pass_on(thread.tid, thread.status);
}

// The parcel goes before the detach. So whenever this supervisor dies, the deputy dies with it or can be taken.
Status DeputyHandovers::give(HomePid pid, SupervisorId to, const std::function<RelayChannel*()>& channel,
                             RelayedState state, OnEnd on_end) {
    auto lock = OMX_VALUE(lock_handover(pid));
    std::vector<ParkedThread> threads;
    if (!stop(pid, threads, channel)) return resume(threads), fail("it has ended");
    auto& p = *table_.process(pid);
    park(threads);
    std::ranges::copy(p.homecoming->signals, std::back_inserter(state.signals));
    Parcel parcel;
    auto put = [&](const auto&... fields) { parcel.put(fields...); };
    put(pack_record(p), threads, state);
    p.slots->save(parcel);
    each_field(p, put);
    for (const auto& thread : threads) each_field(*p.threads.at(thread.tid), put);
    registry_.save(p, parcel);
    if (auto sent = parcel.send(channel()->parcels()); !sent) {
        for (const auto& thread : threads) tracee::set_signal_mask(thread.tid, thread.blocked);
        return resume(threads), sent;
    }
    p.state.begin_handover();
    record_event(FlightEvent::handover, pid.value);
    for (const auto& thread : threads) tracee::detach(thread.tid);
    group_.note_transit(pid, to);
    auto answer = channel()->take_parcel_socket();
    loop_.watch_readable(answer.get(), [this] { tend(); });
    transits_[pid] = {table_.withdraw(p), std::move(threads), std::move(lock), std::move(answer), std::move(on_end)};
    return {};
}

bool DeputyHandovers::defers(const Frame& frame) {
    if (frame.type != FrameType::gone && frame.type != FrameType::lost) return false;
    auto transit = transits_.find(Reader(frame.body).get<HomePid>());
    if (transit == transits_.end()) return false;
    transit->second.last_frame.emplace(frame.type, Bytes(frame.body.begin(), frame.body.end()));
    return true;
}

void DeputyHandovers::tend() {
    for (auto at = transits_.begin(); at != transits_.end();) {
        auto transit = at++;
        char word = 0;
        auto got = recv(transit->second.answer.get(), &word, 1, MSG_DONTWAIT);
        if (got >= 0 || errno != EAGAIN) finish(std::move(transits_.extract(transit).mapped()), got == 1);
    }
}

void DeputyHandovers::finish(Transit transit, bool is_taken) {
    loop_.unwatch_readable(transit.answer.get());
    auto& p = table_.put_back(std::move(transit.process));
    auto pid = p.pid;
    group_.note_transit(pid, std::nullopt);
    if (is_taken) {
        for (auto& thread : transit.threads) thread.status = 0;
        transit.lock.reset();
        transit.on_end(p, true);
    } else {
        p.state.end_handover();
        auto dies = [](const TaskStatus& s) { return s.has_ended() || (s.pending() & bit(SIGKILL)); };
        if (!take_hold(transit.threads) && !dies(TaskStatus(pid)) && send_signal(p.pidfd.get(), SIGKILL))
            report_.say(fmt::format("process {} was ended, because no supervisor can trace it any more", pid.value));
    }
    // Forgetting the last thread ends the old guest.
    for (const auto& thread : transit.threads)
        if (!thread.status) termination_.forget(thread.tid);
    resume(transit.threads);
    if (auto* back = table_.process(pid)) transit.on_end(*back, false);
    if (auto* back = table_.process(pid); back && !session_.is_up()) return termination_.lose_guest(*back);
    if (transit.last_frame) hooks_.on_frame({transit.last_frame->first, 0, transit.last_frame->second});
}

std::vector<ParkedThread> DeputyHandovers::take(Parcel& parcel, RelayedState& state) {
    HandedProcess handed;
    std::vector<ParkedThread> threads;
    auto get = [&](auto&... fields) { parcel.get(fields...); };
    get(handed, threads, state);
    auto slots = SlotMemory::load(parcel);
    auto pidfd = open_pidfd(handed.pid.value);
    if (!slots || !pidfd || table_.process(handed.pid) || !is_same_process(handed)) return {};
    if (!take_hold(threads)) {
        std::erase_if(threads, [](const auto& thread) { return !thread.status; });
        park(threads);
        for (const auto& thread : threads) tracee::detach(thread.tid);
        return {};
    }
    record_event(FlightEvent::handover, handed.pid.value);
    auto& p = unpack(handed, table_);
    p.is_now(true, "");
    p.slots = std::move(slots);
    p.pidfd = std::move(pidfd);
    each_field(p, get);
    for (const auto& thread : threads) {
        auto& t = table_.add_thread(p, thread.tid, 0);
        each_field(t, get);
        t.call.become_ready();
    }
    registry_.load(p, parcel);
    return threads;
}

}  // namespace omx

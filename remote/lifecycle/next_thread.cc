// Threads are made in bursts: a pool that starts, one for each piece of work. Who makes two, and asks home for nothing in
// between, is likely to make a third, of which home makes its half ahead: then nobody waits for that. It is the third one's
// when it comes. In a long burst home is asked for two at a time, which takes the node a tenth of a thread's life.
// Nothing that leaves here may find one too many at home: ahead of any other call they are given back, and so they are
// after a while.
#include <sys/syscall.h>

#include <algorithm>

#include "remote/base/debug.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_registry.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr milliseconds kBurst{10};           // two that are further apart are not the beginning of one
constexpr unsigned kLongBurst = 4;
}

// It has just been made.
void CloneQueue::expect_next_thread(const Thread& maker, uint64_t flags) {
    if (maker.process->container) return;            // There an unused thread would show as a gap in the ids.
    auto now = steady_clock::now();
    auto last = std::exchange(last_made_, {maker.tid, flags, now});
    bool again = last.maker == maker.tid && last.flags == flags && now - last.at < kBurst;
    if (again) last_made_.in_a_row = last.in_a_row + 1;
    size_t wanted = last_made_.in_a_row < kLongBurst ? 1 : 2, ahead = next_threads_.size();
    if (!again || ahead + wanted > kMostThreadsAhead || maker.process->homing || maker.process->frozen) return;
    if (ahead >= wanted || (ahead && next_threads_.back().number == HomeTid())) return;         // home keeps one call waiting
    Link::Together together(link_);
    GuestProcess nobody;
    scratch_.clear();
    Writer w(scratch_);
    if (!encode_call(maker.tid, SYS_clone, {flags}, nobody.memory, w)) return;
    for (; wanted > 0; wanted--) {
        auto& next = next_threads_.emplace_back(forwarder_.new_call_id(maker.tid), HomeTid(), maker.mask_at_home);
        link_.send(FrameType::call, next.call, View(scratch_));
    }
    one_way_.tell_the_rest();                                 // ends of threads: home takes as long for one as to make the next
    if (!next_thread_over_.is_set()) next_thread_over_.ring_in(kBurst);
}

// Instead of asking home. True: it is this one's.
bool CloneQueue::take_next_thread(Thread& t, Clone& c) {
    if (next_threads_.empty() || last_made_.maker != t.tid || last_made_.flags != c.flags ||
        next_threads_.front().mask != t.mask_at_home)
        return false;
    auto next = next_threads_.front();
    next_threads_.pop_front();
    c.number = next.number;
    if (c.number != HomeTid()) return true;
    c.call = next.call;                              // its number is on its way, as if it had been asked for now
    t.call.send({.id = next.call, .nr = SYS_clone, .args = {c.flags}, .since = steady_clock::now()});
    forwarder_.note_call_sent(t.tid);
    return true;
}

void CloneQueue::on_next_thread(NextThread& next, View reply) {
    GuestProcess nobody;
    auto answer = apply_reply(reply, SYS_clone, {}, nobody.memory);
    bool made = answer && !answer->head.restart && answer->head.result > 0;
    if (made) next.number = HomeTid(static_cast<pid_t>(answer->head.result));
    else std::erase_if(next_threads_, [id = next.call](auto& n) { return n.call == id; });
}

void CloneQueue::give_back_next_thread() {
    auto maker = guests_.thread(std::exchange(last_made_, {}).maker);
    for (auto& next : std::exchange(next_threads_, {}))
        if (maker) link_.send(FrameType::undo, 0, UndoFrame{maker->process->pid, maker->tid, next.call});
}

void CloneQueue::next_thread_is_late() {
    auto age = steady_clock::now() - last_made_.at;
    if (!next_threads_.empty() && age < kBurst) next_thread_over_.ring_in(kBurst - age);
    else give_back_next_thread();
}

bool CloneQueue::takes_unawaited_reply(uint64_t id, HomeTid caller, View reply) {
    if (lost_clones_.erase(id)) return undo_lost_clone(caller, reply), true;
    auto next = std::ranges::find(next_threads_, id, &NextThread::call);
    if (next == next_threads_.end()) return false;
    on_next_thread(*next, reply);
    return true;
}

void CloneQueue::join(GuestRegistry& registry) {
    registry.add({
        .quiesce = [this](Process&, const MigrationState& state) {
            if (state.phase() == MigrationPhase::freezing) give_back_next_thread();
            return Status();
        },
        // Threads that home has made in advance end with their process.
        .forget = [this](Process& p, ProgramEnd end) {
            if (end == ProgramEnd::exit && p.threads.contains(last_made_.maker.value)) last_made_ = {}, next_threads_.clear();
        }});
}

}  // namespace omx

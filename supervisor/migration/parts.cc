// A process goes on to another node (job_moves_on.cc), and others of its job stay behind. A supervisor has one node: so when the next
// one has all of the process, this one forks, and the copy takes that link and that deputy with it, for a job of their own.
//
//   here    its threads stand still; fork; they are let go of                  its former guest ends
//   there                                            takes hold, says "+"      its guest goes on
//
// Up to the "+" we can take it back, and it goes on on the node that it was on. Only one of the two ever tells a node to go on.
#include <sys/ptrace.h>
#include <sys/socket.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/cluster/balancer_client.h"
#include "supervisor/session/greeting.h"
#include "supervisor/migration/handover.h"
#include "supervisor/job.h"

namespace omx {

bool Job::leaves_others_behind() const { return processes_.size() > 1 || !residents_.empty() || setup_.colleagues; }

// What it has in common with them the next node wouldn't know of.
Status Job::may_part(const Process& p) const {
    auto& image = *p.homecoming->image;
    if (image.borrows || std::ranges::count(image.regions, RegionKind::shared_anonymous, &Region::kind))
        return fail("it may share memory with another process");
    if (p.shares_descriptors) return fail("it shares its descriptors with another process");
    if (p.undo || p.undone_by.value || p.unborn_of.value) return fail("it is in the middle of a fork");
    auto is_in_call = [](auto& t) { return t.second->active_for_guest() || t.second->state == Thread::State::ended; };
    if (std::ranges::any_of(p.threads, is_in_call)) return fail("a thread of it is in a call that can't be interrupted");
    if (tracee::is_closed(HomeTid(p.pid.value))) return fail("no other supervisor could trace it");
    return {};
}

// Signals that are ahead of our stop are seen to as on every journey. False: it stays, or ends; then all go on.
bool Job::stand_still(HomePid pid, std::vector<StandingThread>& threads) {
    for (auto& [tid, t] : process(pid)->threads) threads.push_back({tid});
    auto parts = [&] { return moves_on(pid) && process(pid) && process(pid)->held.empty(); };
    for (auto& [tid, status, blocked] : threads) {
        if (auto t = thread(tid); t && parts()) interrupt(*t), unpark(*t);
        while (parts() && !status) {
            if (!tracee::wait_stop(tid, status)) stay_on_node("it has ended"), on_thread_ended(tid, std::exchange(status, 0));
            else if (tracee::event_of(status) != PTRACE_EVENT_STOP) on_stop(tid, std::exchange(status, 0));
            if (auto t = thread(tid); t && !status) unpark(*t);
        }
    }
    return parts();
}

void Job::go_on_from(std::span<const StandingThread> threads) {
    for (auto& t : threads)
        if (t.status && thread(t.tid)) on_stop(t.tid, t.status);
}

// Its deputy has nothing to do, and the next node has all of it.
void Job::part_with(HomePid pid) {
    std::vector<StandingThread> threads;
    int ends[2];
    if (!stand_still(pid, threads) || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
        return go_on_from(threads), stay_on_node("it can't be handed to a supervisor of its own");
    UniqueFd word(ends[0]), its_word(ends[1]);
    block_signals(threads);
    next_->link.prepare_for_fork();
    if (fork() == 0) supervise_alone(threads, std::move(its_word));
    its_word.reset();
    for (auto& t : threads) tracee::detach(t.tid);
    shutdown(word.get(), SHUT_WR);
    char taken = 0;
    while (read(word.get(), &taken, 1) < 0 && errno == EINTR) {}
    if (taken) return has_parted(*process(pid));
    auto dies = [](const TaskStatus& s) { return s.has_ended() || s.pending() >> (SIGKILL - 1) & 1; };
    if (!take_hold(threads) && !dies(TaskStatus(pid)) && kill(pid.value, SIGKILL) == 0)
        say(fmt::format("{} was on its way to another node, and no supervisor can trace it any more", process(pid)->program));
    for (auto& t : threads)
        if (!t.status) forget(t.tid);
    go_on_from(threads);
    stay_on_node("no supervisor of its own could be made");
}

// Nothing is said to the next node: that link is somebody else's now.
void Job::has_parted(Process& p) {
    auto next = drop_next_node();
    stats_.processes.push_back({p.pid.value, p.program, "moved on", next->hello.host, 0, 0, 0, 0});
    auto still = std::chrono::duration_cast<std::chrono::microseconds>(p.homecoming->stood_still());
    MovedFrame done{.step = MovedFrame::Step::done, .bytes = next->bytes, .still_us = static_cast<uint64_t>(still.count())};
    std::erase_if(askers_, [&](auto& a) {
        return a.pid == p.pid && a.wish == Wish::next_node && (control_.send(a.client, FrameType::moved, done), true);
    });
    std::vector<HomeTid> threads;
    for (auto& [tid, t] : p.threads) threads.push_back(tid);
    for (auto tid : threads) forget(tid);                          // which ends its former guest
}

// ---- in the copy ----

// This job is never used again, nor destroyed: its loop is the other supervisor's.
void Job::supervise_alone(std::span<StandingThread> threads, UniqueFd word) {
    auto& next = *next_;
    auto& p = *process(next.pid);
    std::set<int> kept{word.get(), next.link.fd(), setup_.messages.get(), p.slots->fd(), p.pidfd.get(), setup_.tie.get()};
    for (int file : kept_.of(p.pid)) kept.insert(file);
    for (auto handle : next.files)
        if (files_.contains(handle)) kept.insert(files_.at(handle).fd.get());
    if (!next.rooms.empty()) note_former_node(p, next, {});
    for (auto& node : p.former_nodes) kept.insert(node.link.get());
    p.still_watched.reset();
    setsid();
    let_go_of_inherited(kept, p.slots->fd());
    auto loop = Loop::make(loop_.kind() == std::string_view("epoll") ? LoopKind::epoll : LoopKind::automatic);
    if (!loop) _exit(1);
    next.link.go_on_in(**loop);
    Job own({.node_name = next.hello.host, .node_address = next.address, .lanes = setup_.lanes,
             .messages = std::move(setup_.messages), .limits = setup_.limits, .grace = setup_.grace, .hello = setup_.hello,
             .token = next.hello.token, .patience_s = setup_.patience_s, .node_cpus = next.hello.cpus,
             .daemon = p.balanced ? balancer_->daemon() : "", .tie = std::move(setup_.tie)},
            **loop, next.link);
    own.take_from(*this, p);
    char none;
    while (read(word.get(), &none, 1) < 0 && errno == EINTR) {}    // until it has been let go of
    if (!take_hold(threads)) _exit(1);
    send(word.get(), "+", 1, MSG_NOSIGNAL);
    word.reset();
    auto journey = std::move(p.homecoming);
    own.go_on_there(p, next, *journey, threads);
    bool done = own.run().has_value();
    say_job_is_over(next.link, FrameType::over, kFarewellMs);
    _exit(done ? 0 : 1);
}

// All that a job knows of one of its processes, and has named to the node that it goes to.
void Job::take_from(Job& former, Process& p) {
    processes_.insert(former.processes_.extract(p.pid));
    for (auto& [tid, t] : p.threads) threads_[tid] = t.get();
    p.parent_at.reset();
    kept_.take_from(former.kept_, p.pid);
    keeper_.keep(p.pid, former.keeper_.take(p.pid));
    former.keeper_.take_all();
    for (auto& text : former.proc_texts_.take(p.pid)) proc_texts_.keep(p.pid, text.number, text.inode, std::move(text.text));
    for (auto handle : former.next_->files) files_.insert(former.files_.extract(handle));
    std::ranges::copy_if(former.transfers_, std::back_inserter(transfers_), [&](auto& t) { return files_.contains(t.handle); });
    next_file_ = former.next_file_, last_proc_call_ = former.last_proc_call_;
    unseen_ = former.unseen_;
    look_at_scheduling();
}

}  // namespace omx

#include "loader/os/scheduling.h"
#include "loader/os/task_status.h"
#include "supervisor/job.h"

#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>

#include <algorithm>

#include "supervisor/cluster/balancer_client.h"
#include "supervisor/base/home_clocks.h"

namespace omx {

Job::Job(JobSetup setup, Loop& loop, Link& link) : setup_(std::move(setup)), loop_(loop), link_(link),
      lanes_(loop, link, std::move(setup_.lane_door), setup_.token, [this](uint64_t lane) { hear_lane(lane); }),
      control_(loop, [this](uint64_t client, const AskFrame& ask) { on_ask(client, ask); }) {
    stats_.node = link_up_ ? setup_.node_name : "home";
    stats_.where_defaulted = setup_.where_defaulted;
    rlimit file_size{};
    direct_ =
        getrlimit(RLIMIT_FSIZE, &file_size) == 0 && file_size.rlim_cur == RLIM_INFINITY;  // else SIGXFSZ would be ours
    sigset_t ours;                               // who starts us may send one as soon as he hears of us
    sigemptyset(&ours);
    for (int signal : {SIGCHLD, SIGTERM, SIGINT, SIGHUP, kLetGo}) sigaddset(&ours, signal);
    sigprocmask(SIG_BLOCK, &ours, nullptr);
    sigdelset(&ours, SIGCHLD);                   // the loop's
    signals_ = UniqueFd(signalfd(-1, &ours, SFD_CLOEXEC | SFD_NONBLOCK));
    signal(SIGIO, SIG_IGN);     // of a lease that somebody wants us to give up: see outsiders.cc
    (void)control_.open();                       // who starts us may ask for something at once
    for (auto& held : setup_.held) {
        auto& p = take_on(held);
        p.balanced = !setup_.daemon.empty();
        p.moves = setup_.moves;
    }
    if (setup_.daemon.empty()) return;
    known_names_.do_without();                   // a user has 128 inotify instances, and a balanced job may have more supervisors
    start_balancing(setup_.daemon);
}

Job::~Job() = default;

Job::Process& Job::take_on(const HeldProcess& held) {
    auto& p = *processes_.emplace(held.pid, std::make_unique<Process>()).first->second;
    p.pid = held.pid;
    p.untraced_before = held.runs;
    if (held.runs) p.program = program_of(p.pid), p.is_now(false, "it was running here");
    for (auto tid : held.threads) add_thread(p, tid, 0).state = held.runs ? Thread::State::home : Thread::State::unborn;
    for (auto& sleep : held.asleep)
        if (p.threads.contains(sleep.tid)) thread(sleep.tid)->sleeps_here = if_still_in(sleep);
    return p;
}

Status Job::run() {
    ask_for_short_turns();
    prctl(PR_SET_TIMERSLACK, 1);                 // ns; 50 µs otherwise, in which nobody else is served: see wait_inline
    if (!signals_) return fail("no descriptor for signals");
    if (setup_.messages) say_bugs_to(setup_.messages.get());
    OMX_TRY(loop_.watch_children([this] { on_children(); }));
    loop_.watch_readable(signals_.get(), [this] { on_own_signals(); });
    if (link_up_) {
        loop_.watch_readable(link_.fd(), [this] { hear_link(); });
        watch_clocks();
        prepare_to_rejoin();
        link_.lead_each_by(FrameType::names, [this] { return news_of_names(); });
        answer_first_questions(link_.fd(), [this] { return hear_link(); }, 5);
        for (auto& held : setup_.held)
            if (!held.runs) link_.send(FrameType::expect, 0, ExpectFrame{held.pid, {}, {}});
    }
    if (setup_.colleagues) meet_colleagues();
    on_children();  // stops from before SIGCHLD was blocked
    Spinner::Clock::time_point burst_at{};
    for (bool in_burst = false; goes_on() && !may_end();) {
        heard_at_.reset();
        while (!watched_.empty()) stop_watching(watched_.back());
        answer_senders();
        tend_journeys();
        let_debuggers_go_on();
        auto idle_since = Spinner::Clock::now();
        go_on_emptying();
        bool more = send_files();
        more |= send_pages();
        more |= fill_rooms();
        auto ran = loop_.run_once(more || in_burst ? 0 : -1);
        if (!ran) return std::unexpected(ran.error());
        if (heard_at_) spinner_.slept(*heard_at_ - idle_since), burst_at = *heard_at_;
        // What was asked for may have taken some turns of deputies. Until the burst is over the node wakes nobody.
        in_burst |= Spinner::Clock::now() - burst_at < spinner_.budget();
        auto spun = in_burst ? spin() : false;
        if (!spun) return std::unexpected(spun.error());
        in_burst = *spun;
    }
    stay_on_node("its job is over");
    tell_askers();
    write_stats();  // unless the last one was held for that: it has been let go
    return {};
}

Job::Thread* Job::thread(HomeTid tid) {
    auto it = threads_.find(tid);
    return it == threads_.end() ? nullptr : it->second;
}

Job::Process* Job::process(HomePid pid) {
    auto it = processes_.find(pid);
    return it == processes_.end() ? nullptr : it->second.get();
}

Job::Thread& Job::add_thread(Process& p, HomeTid tid, unsigned slot) {
    auto t = std::make_unique<Thread>();
    t->tid = tid;
    t->process = &p;
    t->slot = slot;
    auto& added = *t;
    p.threads[tid] = std::move(t);
    threads_[tid] = &added;
    return added;
}

void Job::say(std::string_view line) {
    auto text = fmt::format("omxsup: {}\n", line);
    (void)!write(setup_.messages.get(), text.data(), text.size());
}

void Job::on_lane_ask(const LaneAsk& ask) {
    auto p = process(ask.pid);
    if (setup_.lanes && p && p->away && !p->ending && !p->image_on_its_way) lanes_.open(ask);
}

void Job::on_frame(const Frame& f) {
    auto with = [&]<class Message>(void (Job::*handler)(const Message&)) {
        auto m = Message::decode(f.body);
        if (!m) return link_lost(m.error());
        (this->*handler)(*m);
    };
    if (told_by_ != HomeTid() && f.type != FrameType::call && f.type != FrameType::file_done) see_to_told();
    if (next_ && pass_on(f)) return;
    switch (f.type) {
        case FrameType::call:
            return on_call({f.id}, f.body);
        case FrameType::image_done:
            return with(&Job::on_image_done);
        case FrameType::gone:
            return with(&Job::on_gone);
        case FrameType::used: {
            auto m = UsedFrame::decode(f.body);
            auto p = m ? process(m->pid) : nullptr;
            if (p) p->used = m->in_all;
            return m ? void() : link_lost(m.error());
        }
        case FrameType::lost:
            return with(&Job::on_lost);
        case FrameType::mask:
            return with(&Job::on_mask);
        case FrameType::signal:
            return with(&Job::on_handed_back);
        case FrameType::undo:
            return with(&Job::on_undo);
        case FrameType::raise:
            return with(&Job::on_raise);
        case FrameType::file_done:
            return with(&Job::on_file_done);
        case FrameType::lane_ask:
            return with(&Job::on_lane_ask);
        case FrameType::lane_over: {
            auto m = LaneAsk::decode(f.body);
            return m ? on_lane_over(f.id, *m) : link_lost(m.error());
        }
        case FrameType::seen:                                      // the link has seen to it
        case FrameType::neighboured:                               // it stays after all: see pass_on
        case FrameType::passed:
            return;
        case FrameType::leave:
            return with(&Job::on_leave);
        case FrameType::homecoming:
            return with(&Job::on_homecoming);
        case FrameType::stays:
            return with(&Job::on_stays);
        case FrameType::pages:
            return with(&Job::on_pages);
        case FrameType::pages_ahead:
            return with(&Job::on_pages_ahead);
        case FrameType::expect:
            return with(&Job::on_expect);
        case FrameType::expected:
            return with(&Job::on_expected);
        case FrameType::held:
            return with(&Job::on_held);
        case FrameType::to_come:
            return with(&Job::on_to_come);
        case FrameType::ready:
            return with(&Job::on_ready);
        case FrameType::shared:
            return with(&Job::on_shared);
        case FrameType::shared_done:
            return with(&Job::on_shared_done);
        case FrameType::file_get: {
            auto m = FileGet::decode(f.body);
            return m ? on_file_get(f.id, *m) : link_lost(m.error());
        }
        case FrameType::proc_told: {
            auto m = ProcTold::decode(f.body);
            return m ? on_proc_told(f.id, *m) : link_lost(m.error());
        }
        case FrameType::clock_ask:
            return with(&Job::on_clock_ask);
        case FrameType::ping:
            return link_.send(FrameType::pong, f.id, f.body);
        case FrameType::ending:
            return on_node_ending();
        case FrameType::pong:
            return on_signal_arrived(f.body);
        default:
            return link_lost({fmt::format("the node sent a {} frame, which only home may send", name(f.type))});
    }
}

void Job::on_clock_ask(const ClockAsk& ask) {
    link_.send(FrameType::clock, 0, home_clocks(ask.asked));
    if (setup_.colleagues) setup_.colleagues->node_says(ask.at_work);
}

// A guest's clock must follow when somebody sets ours, also a guest that waits for nothing else.
void Job::watch_clocks() {
    constexpr time_t kNever = 9'000'000'000;
    auto arm = [this] {
        itimerspec never{{}, {kNever, 0}};
        timerfd_settime(clock_set_.get(), TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET, &never, nullptr);
    };
    clock_set_.reset(timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK | TFD_CLOEXEC));
    if (!clock_set_) return;
    arm();
    loop_.watch_readable(clock_set_.get(), [this, arm] {
        uint64_t unused;
        if (read(clock_set_.get(), &unused, sizeof unused) < 0 && errno == ECANCELED) tell_clocks();
        arm();
    });
}

// The node asks then, and so learns how its clock and ours have moved against each other.
void Job::tell_clocks() {
    clocks_told_ = Spinner::Clock::now();
    if (link_up_) link_.send(FrameType::clock, 0, home_clocks(0));
}

void Job::link_lost(const Error& why) {
    end_job("", fmt::format("lost the link to node {}: {}", setup_.node_name, why.what));
}

// The node takes up more than it may (job_limits.h). There may be thousands of processes by now: it is said once.
void Job::too_much(std::string_view limit, uint64_t most, std::string_view what) {
    end_job(fmt::format("node {} asks for too much: more than {} {} (--limit {}=N allows it more)", setup_.node_name,
                        most, what, limit),
            "");
}

// After a frame over this link, or lane.
void Job::check_limits(const Link& link) {
    auto& most = setup_.limits;
    if (link.kept_bytes() > most.queue_bytes)
        too_much("queue-bytes", most.queue_bytes, "bytes of answers that it doesn't take");
    if (threads_.size() > most.deputies) too_much("deputies", most.deputies, "processes and threads");
    if (files_.size() > most.files) too_much("files", most.files, "files at once");
    if (transfers_.size() > most.files) too_much("files", most.files, "pieces of files at once");
}

void Job::end_job(const std::string& line, const std::string& line_of_each) {
    if (!link_up_) return;
    link_up_ = false;
    line_of_each_ = line_of_each;
    loop_.unwatch_readable(link_.fd());
    lanes_.drop_all();
    if (!balancer_) residents_.clear();
    if (!line.empty()) say(line);
    std::vector<Process*> away, travelling;
    for (auto& [pid, p] : processes_) {
        if (p->away && !p->guest_gone) away.push_back(p.get());
        if (p->departure || p->homecoming) travelling.push_back(p.get());
    }
    for (auto p : travelling)
        if (p->departure) stay(*p, "the link to its node is gone");
        else go_back(*p);                                        // if all of it is here
    for (auto p : away) {
        p->guest_gone = true;  // as far as home can ever know
        p->homecoming.reset();
        if (!p->held.empty())
            release_held(*p);
        else if (p->staying)
            settle_at_home(*p);
        else
            end_with_line(*p, line_of_each);
    }
    shared_.forget_all();
}

void Job::on_image_done(const ImageDone& done) {
    if (came_home_.contains(done.pid)) {                          // it was to be there no more when this was said
        if (!done.error.empty()) on_gone({.pid = done.pid});
        return;
    }
    auto p = process(done.pid);
    if (!p) return;
    if (p->departure) {
        if (done.error.empty() && p->departure->step != Departure::Step::sent)
            return link_lost({"the node says that it has a process which it can't have yet"});
        p->guest_gone = !done.error.empty();
        return done.error.empty() ? is_there(*p) : stay(*p, done.error);
    }
    if (p->staying) {                                             // see on_exec; it is told to end
        if (done.error.empty()) return;
        p->guest_gone = true;
        return p->held.empty() ? settle_at_home(*p) : release_held(*p);
    }
    p->image_on_its_way = false;
    if (!done.error.empty()) {
        p->guest_gone = true;
        if (!p->held.empty()) return release_held(*p);            // it can't because it was killed
        end_with_line(*p, fmt::format("node {} can't run {}: {}", setup_.node_name, p->program, done.error));
    } else if (p->wanted_home) {
        ask_home(*p, kAsked);
    } else if (moves_on(p->pid)) {
        call_for_next_node(*p);
    }
}

void Job::on_gone(const GoneFrame& gone) {
    auto p = process(gone.pid);
    if (p && std::exchange(p->borrowed, nullptr)) return;         // its parent has ended there, or the node has no room
    if (p) p->used = gone.in_all;
    if (came_home_.erase(gone.pid)) {
        auto late = late_images_.extract(gone.pid);
        bool to_end = late && p && p->kill_sent;      // before the node has seen its next program
        if (late && !to_end) link_.send(FrameType::image, 0, View(late.mapped()));
        if (p && p->departure) have_expected(*p);     // it wants to be there once more
        if (p) go_back(*p);
        if (!to_end) return;
    }
    if (!p) return;
    p->homecoming.reset();
    stats_.processes.push_back(
        {gone.pid.value, p->program, "away", "", gone.wall_us, gone.user_us, gone.system_us, gone.max_rss_kib});
    p->guest_gone = true;
    if (p->staying && p->held.empty()) return settle_at_home(*p);
    if (p->parent_at) setup_.colleagues->tell_used({.pid = p->pid, .parent_at = *p->parent_at, .used = p->used});
    if (!p->held.empty()) return release_held(*p);
    if (p->end_line) return end_with_line(*p, *std::exchange(p->end_line, std::nullopt));
    if (p->dies_of) return end_like_guest(*p, *p->dies_of);
    if (p->ending) return;
    bool killed = WIFSIGNALED(gone.wait_status) && WTERMSIG(gone.wait_status) == SIGKILL;
    if (killed && !used_up_its_time(p->pid, gone))
        return end_with_line(
            *p, fmt::format("{} was killed on node {} (out of memory there?)", p->program, setup_.node_name));
    end_like_guest(*p, gone.wait_status);
}

// The node's kernel keeps the limit by the number of ticks that met the process running: on a busy machine that may be
// far from the time used, which is what we are told.
bool Job::used_up_its_time(HomePid pid, const GoneFrame& gone) {
    constexpr uint64_t half_a_second = 500'000;
    rlimit limit{};
    if (prlimit(pid.value, RLIMIT_CPU, nullptr, &limit) < 0 || limit.rlim_max == RLIM_INFINITY) return false;
    return gone.user_us + gone.system_us >= limit.rlim_max * half_a_second;
}

void Job::on_lost(const LostFrame& lost) {
    auto p = process(lost.pid);
    if (!p) return;
    p->homecoming.reset();
    if (!lost.call.empty()) stats_.not_yet[lost.call]++;
    stats_.processes.push_back({lost.pid.value, p->program, "away", lost.reason, 0, 0, 0, 0});
    p->guest_gone = true;
    if (!p->held.empty()) return release_held(*p);
    if (p->staying) return settle_at_home(*p);
    end_with_line(*p, lost.reason);
}

void Job::on_mask(const MaskFrame& m) {
    auto t = thread(m.tid);
    if (!t || !t->process->slots) return;
    t->new_mask = m.mask;
    if (t->state == Thread::State::idle) run_waiting(*t);
}

// ---- ends ----

namespace {
bool is_no_deputy_yet(const DeputyProcess& p) {
    return !p.slots && p.away && p.threads.begin()->second->state == DeputyThread::State::preparing;
}
}  // namespace

void Job::end_like_guest(Process& p, int status) {
    if (is_no_deputy_yet(p)) return void(p.last_status = status);          // see thread_ready
    p.ending = true;
    if (WIFEXITED(status)) return run_now(p, {op(SYS_exit_group, {static_cast<uint64_t>(WEXITSTATUS(status))})});
    // Dying of a signal: its default action in a deputy whose mask lets it through. `ending` lets it pass.
    auto signal = static_cast<uint64_t>(WTERMSIG(status));
    auto& t = ending_thread(p);
    struct {
        uint64_t handler = 0, flags = 0, restorer = 0, mask = 0, unblock;
    } data;
    data.unblock = uint64_t{1} << (signal - 1);
    uint64_t at = own_data(t, &data, sizeof data);
    // No core: it would be the deputy's. The guest had no way home, or may leave none.
    run_now(p, {op(SYS_prctl, {PR_SET_DUMPABLE, 0}), op(SYS_rt_sigaction, {signal, at, 0, 8}),
                op(SYS_rt_sigprocmask, {SIG_UNBLOCK, at + offsetof(decltype(data), unblock), 0, 8}),
                op(SYS_tgkill, {static_cast<uint64_t>(p.pid.value), static_cast<uint64_t>(t.tid.value), signal}),
                op(SYS_exit_group, {128 + signal})});
}

// The process's memory is lost or can't go on: its deputy says so on its own stderr and exits 125.
void Job::end_with_line(Process& p, const std::string& line) {
    if (is_no_deputy_yet(p)) return void(p.last_words = line);
    p.ending = true;
    auto text = line.empty() ? "" : fmt::format("omxsup: {}\n", line);
    auto& t = ending_thread(p);
    if (!p.slots) {  // it never became a deputy
        (void)!write(setup_.messages.get(), text.data(), text.size());
        syscall(SYS_tgkill, p.pid.value, t.tid.value, SIGKILL);
        return;
    }
    constexpr size_t kBehindOthers = 1024;             // what it is at now, a clone perhaps, may still write before that
    run_now(p, {op(SYS_write, {2, own_data(t, text.data(), text.size(), kBehindOthers), text.size()}),
                op(SYS_exit_group, {125})});
}

// Ends a guest because of something only home knows; the rest follows when the node has confirmed.
void Job::end_guest_with_line(Process& p, const std::string& line) {
    p.end_line = line;
    send_kill(p);
}

void Job::send_kill(Process& p, Link::Priority priority) {
    if (p.kill_sent || p.guest_gone || !link_up_) return;
    p.kill_sent = true;
    if (!late_images_.contains(p.pid)) link_.send(FrameType::kill, 0, KillFrame{p.pid}, priority);
}

// The last data page of a slot is ours: guests' buffers are laid out from the front, and what we write here is for a
// deputy that makes no more calls of its guest's, or for one short call between two of them.
uint64_t own_data(DeputyThread& t, const void* data, size_t bytes, size_t offset) {
    uint64_t at = own_place(t) + offset;
    bytes = std::min<size_t>(bytes, OMX_PAGE - offset);
    std::memcpy(in_slot(t, at, bytes), data, bytes);
    return at;
}

uint64_t own_place(const DeputyThread& t) {
    return (SlotMemory::slot_address(t.slot) + (OMX_SLOT_BYTES - OMX_PAGE)).value;
}

// The thread that ends a process: an idle one if there is one, never one that has ended itself (a leader that called
// pthread_exit stays behind as a zombie).
Job::Thread& Job::ending_thread(Process& p) {
    Thread* best = p.threads.begin()->second.get();
    for (auto& [tid, t] : p.threads) {
        if (t->state == Thread::State::idle) return *t;
        if (t->state != Thread::State::ended) best = t.get();
    }
    return *best;
}

// Makes a deputy run operations whatever it is doing: an idle thread is simply posted; one inside a call is
// interrupted and its registers are pointed at the operations.
void Job::run_now(Process& p, std::vector<SlotOp> ops) {
    auto& t = ending_thread(p);
    t.exit_expected = true;
    if (t.state == Thread::State::idle) {
        t.active.emplace();
        return post(t, ops, true);
    }
    t.forced = std::move(ops);
    if (t.state == Thread::State::preparing) return;          // it has no slots yet: thread_ready does it
    interrupt(t);
    unpark(t);
}

// It will come to on_event_stop, wherever it is; or to its exit. A kernel that is writing a core file gives that up when it is
// interrupted (seen on Linux 7.3), and who does that ends anyway, unless it has set a handler in the last moment.
bool Job::interrupt(Thread& t) {
    t.to_stop = true;
    if (int signal = t.process->dumps_for; signal && disposition(*t.process, signal) == Disposition::fatal) return true;
    return tracee::interrupt(t.tid);
}

namespace {
// Who waits for the command may want this CPU, and what we do now is only to tidy up. sched_yield(2) would often come back
// at once; and whoever wakes up sooner takes the CPU away from a parent that is still in its wait(2), which frees the
// process.
void let_others_go_first() {
    constexpr timespec moment{0, 1'000'000};
    clock_nanosleep(CLOCK_MONOTONIC, 0, &moment, nullptr);
}
}  // namespace

void Job::forget(HomeTid tid) {
    auto t = thread(tid);
    if (!t) return;
    auto p = t->process;
    if (p->slots && t->state != Thread::State::unborn) p->slots->give_back(t->slot);
    threads_.erase(tid);
    p->threads.erase(tid);
    if (!p->threads.empty()) return;
    for (auto& a : askers_)
        if (a.pid == p->pid && a.wish == Wish::detach) a.asleep = p->left_asleep;
    if (p->settles && (link_up_ || balancer_)) residents_.add(placed(*p), std::move(p->left_asleep));
    else if (threads_.empty() && !setup_.colleagues && !p->to_be_let_go) let_others_go_first();
    // SIGKILL takes a thread out of any stop, and on to the one at its exit. If that happens just before we let it go
    // on from the first, it is the second that it goes on from, unseen: no request names the stop that it is meant for.
    bool leaving = p->departure && p->departure->step >= Departure::Step::told;
    bool left_behind = (p->away && !p->guest_gone && link_up_) || p->borrowed || leaving;
    if (left_behind) end_what_is_left(*p);
    breaks_away(*p);
    // Not of one that is only let go of: the node doesn't say when that stub is gone, and might take it for that of its next journey.
    if (p->has_stub && link_up_ && TaskStatus(p->pid).has_ended()) link_.send(FrameType::kill, 0, KillFrame{p->pid});
    if (!setup_.stats_file) stats_.processes.clear();              // a job may make millions
    late_images_.erase(p->pid);
    descriptors_.forget(p->pid);
    lanes_.drop_of(p->pid);
    kept_.forget(p->pid);
    keeper_.take(p->pid);
    shared_.segments().take(p->pid);
    proc_texts_.forget(p->pid);
    processes_.erase(p->pid);
}

// All others of the job have come to their end, reaped or not. Then is the time to tell what it cost: nobody waits for us.
bool Job::is_last(const Thread& t) const {
    bool here = std::ranges::all_of(threads_, [&](auto& other) {
        return other.second == &t || other.second->state == Thread::State::ended;
    });
    auto all = setup_.colleagues;
    if (!here || !all || !setup_.stats_file) return here;
    return all->ask_all(Colleagues::News::are_you_done) && all->ask_all(Colleagues::News::write_stats);
}

void Job::write_stats() {
    if (stats_written_ || !setup_.stats_file) return;
    stats_written_ = true;
    stats_.lanes = lanes_.opened();
    auto bytes = lanes_.counters();
    bytes += link_.counters(), bytes += former_links_;
    auto text = stats_.json(bytes);
    (void)!write(setup_.stats_file.get(), text.data(), text.size());
}

}  // namespace omx

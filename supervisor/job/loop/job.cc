#include "supervisor/job/loop/job.h"
#include "protocol/transport/dispatch.h"
#include "loader/dump/held_files.h"
#include "protocol/base/result.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/base/slow_io/file_threads.h"

#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>

#include "loader/os/scheduling.h"
#include "protocol/recorder/flight_log.h"
#include "supervisor/base/slow_io/caller_stderr.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "supervisor/links/node/greeting.h"

namespace omx {

Job::Job(JobSetup setup, GroupSetup group, Loop& loop, Link& link) : setup_(std::move(setup)), loop_(loop), link_(link),
      control_(loop, [this](uint64_t client, const AskFrame& ask) {
                   if (!freezer_.answers(client, ask) && !account_.answers(client, ask)) control_server_.on_ask(client, ask);
               },
               std::bind_front(&ControlServer::on_library, &control_server_)),
      group_(std::move(group), loop, {std::bind_front(&Job::on_urgent_message, this), std::bind_front(&Job::on_message, this),
                                      std::bind_front(&RelayTarget::on_connection, &arrivals_),
                                      std::bind_front(&Job::on_supervisor_end, this)}) {
    // The order of their handlers: a migration lets go of what it holds before the services forget that.
    enlist(registry_, incoming_, outgoing_, deferred_, detacher_, relay_, signals_, procfs_, mappings_, late_writes_,
           metadata_, file_server_, kept_, shared_, old_copies_, scheduling_, programs_,
           usage_, dispatcher_, stays_, recovery_, checkpointer_, planner_, first_checkpoints_, protections_,
           one_way_failures_, return_trips_, balancing_, role_, inherited_, deaths_, exposures_, failure_);
    stats_.node = session_.is_up() ? setup_.node_name : "home";
    stats_.where_defaulted = setup_.where_defaulted;
    sigset_t ours;                               // who starts us may send one as soon as he hears of us
    sigemptyset(&ours);
    for (int signal : {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGIO, kLetGo}) sigaddset(&ours, signal);
    sigprocmask(SIG_BLOCK, &ours, nullptr);
    sigdelset(&ours, SIGCHLD);                   // the loop's
    own_signals_ = UniqueFd(signalfd(-1, &ours, SFD_CLOEXEC | SFD_NONBLOCK));
    signal(SIGIO, SIG_IGN);     // It reports that a lease is wanted. While it is blocked, it is queued all the same.
    if (auto open = control_.open(); !open) report_.say(open.error().what);     // who starts us may ask for something at once
    for (auto& held : setup_.held) {
        auto& p = detacher_.take_on(held);
        p.balanced = !setup_.daemon.empty();
        if (held.runs) stays_.begin(p);
        held.handover_lock.reset();
    }
    account_.note_older_children();
    setup_.is_bound_to_node = setup_.daemon.empty();
    if (!setup_.daemon.empty()) balancing_.start_balancing(setup_.daemon);
}

Job::~Job() = default;

Status Job::run() {
    ask_for_short_turns();
    prctl(PR_SET_TIMERSLACK, 1);                 // ns; 50 µs otherwise, in which nobody else is served: see wait_inline
    if (!own_signals_) return fail("no descriptor for signals");
    if (setup_.messages) say_bugs_to(setup_.messages.get());
    open_for_bugs_by(unpack_output);
    follow_served_settings();
    const auto& flight_log = start_flight_log("supervisor");
    CallerStderr caller_stderr(loop_, setup_.messages.get(), setup_.command, [this] { deaths_.look_for_deaths(); });
    OMX_TRY(loop_.watch_children([this] { driver_.on_children(); }));
    loop_.watch_readable(own_signals_.get(), [this] { on_own_signals(); });
    auto& file_threads = FileThreads::of_this_process();
    if (file_threads.events() < 0) return fail("no descriptor for the threads that read served files");
    loop_.watch_readable(file_threads.events(), [&file_threads] { file_threads.finish_work(); });
    if (session_.is_up()) {
        loop_.watch_readable(link_.fd(), [this] { hear_link(); });
        session_.watch_clocks();
        session_.prepare_to_rejoin();
        link_.lead_each_by(FrameType::names, [this] { return metadata_.news_of_names(); });
        session_.answer_first_questions(link_.fd(), [this] { return hear_link(); }, 5);
        for (auto& held : setup_.held)
            if (!held.runs) link_.send(FrameType::expect, 0, ExpectFrame{held.pid, {}, {}});
    }
    for (const auto& error : supervisors_.start_listed()) report_.say(error + kWithoutThatNode);
    role_.publish();
    if (!group_.is_leader()) group_.send(kLeader, Started{});
    if (group_.is_listed()) placement_.watch_load();
    for (auto& [pid, p] : table_.processes())
        if (MountView(HomeTid(pid.value)).may_reach_servers() && descriptors_by_name(HomeTid(pid.value)).contains("/dev/fuse"))
            note_file_server_in_job();
    dispatcher_.resume_queue();
    driver_.on_children();  // stops from before SIGCHLD was blocked
    while (role_.goes_on() || late_writes_.output().held_bytes() || losses_.is_cancelling()) {
        table_.retired().free();
        driver_.run();
        driver_.answer_senders();
        bool more = tend_journeys();
        losses_.tend();
        detacher_.let_debuggers_go_on();
        deferred_.go_on_emptying();
        family_stores_.publish();
        more |= pieces_.send_some();
        more |= outgoing_.send_pages();
        more |= incoming_.offer_pages();
        if (first_checkpoints_.store_some()) more = true, planner_.on_schedule_change();
        more |= recovery_.tend();
        restorer_.retry_behind_output();
        more |= driver_.has_work() || group_.has_messages();
        OMX_TRY(loop_.run_once(more ? 0 : -1));
    }
    deaths_.sign_off();
    control_server_.tell_askers();
    stays_.write();
    report_.write_stats();  // unless the last one was held for that: it has been let go
    account_.record();
    if (flight_log.is_requested()) flight_log.save(-1);
    return {};
}

void Job::dispatch(const Frame& f, auto& component, auto handler) {
    if (auto done = decode_and_call(f, component, handler); !done) session_.link_lost(done.error());
}

void Job::on_frame(const Frame& f) {
    driver_.run();
    route(f);
    driver_.run();
}

void Job::route(const Frame& f) {
    record_frame(f.type);
    if (f.type == FrameType::delegation) return delegations_.on_frame(f.body);
    if (syscalls_.has_told_calls() && f.type != FrameType::call && f.type != FrameType::file_done) syscalls_.see_to_told();
    if (arrivals_.intercepts(f) || deputy_handovers_.defers(f)) return;
    if (recovery_.intercepts(f) || late_writes_.defers(f)) return;
    if (f.type == FrameType::leave || f.type == FrameType::expect)
        if (auto p = table_.process(Reader(f.body).get<HomePid>())) first_checkpoints_.finish(*p);
    if (relay_.intercepts(f)) return;
    switch (f.type) {
        case FrameType::call:
            return syscalls_.on_call({f.id}, f.body);
        case FrameType::image_done:
            return dispatch(f, *this, &Job::on_image_done);
        case FrameType::gone:
            return dispatch(f, termination_, &Termination::on_gone);
        case FrameType::used:
            return dispatch(f, *this, &Job::on_used);
        case FrameType::lost:
            return dispatch(f, termination_, &Termination::on_lost);
        case FrameType::mask:
            return dispatch(f, signals_, &SignalRouter::on_mask);
        case FrameType::signal:
            return dispatch(f, syscalls_, &SyscallServer::on_handed_back);
        case FrameType::undo:
            return dispatch(f, lifecycle_, &Lifecycle::on_undo);
        case FrameType::raise:
            return dispatch(f, signals_, &SignalRouter::on_raise);
        case FrameType::file_done:
            return dispatch(f, file_server_, &FileServer::on_file_done);
        case FrameType::pieces:
            return pieces_.on_frame(f.body);
        case FrameType::cache:
            return metadata_.on_frame(f.body, guard_.has_deferred_calls());
        case FrameType::checkpoint:
            return checkpointer_.on_frame(f.body);
        case FrameType::seen:                                      // the link has seen to it
            return;
        case FrameType::neighboured:                               // its relay has seen it, or is over
            return dispatch(f, *this, &Job::ignore<ExpectedFrame>);
        case FrameType::passed:
            return dispatch(f, *this, &Job::ignore<PassedFrame>);
        case FrameType::leave:
            return dispatch(f, incoming_, &IncomingMigration::on_leave);
        case FrameType::homecoming:
            return dispatch(f, driver_, &ProcessDriver::on_homecoming);
        case FrameType::stays:
            return dispatch(f, driver_, &ProcessDriver::on_stays);
        case FrameType::pages:
            return dispatch(f, incoming_, &IncomingMigration::on_pages);
        case FrameType::pages_ahead:
            return dispatch(f, incoming_, &IncomingMigration::on_pages_ahead);
        case FrameType::expect:
            return dispatch(f, incoming_, &IncomingMigration::on_expect);
        case FrameType::expected:
            return dispatch(f, outgoing_, &OutgoingMigration::on_expected);
        case FrameType::held:
            return dispatch(f, outgoing_, &OutgoingMigration::on_held);
        case FrameType::to_come:
            return dispatch(f, incoming_, &IncomingMigration::on_to_come);
        case FrameType::ready:
            return dispatch(f, outgoing_, &OutgoingMigration::on_ready);
        case FrameType::shared:
            return dispatch(f, mappings_, &DeputyMappings::on_shared);
        case FrameType::mapping: {
            Status done;
            auto apply = [&]<class Message>(const Message& message) {
                if constexpr (std::is_same_v<Message, mapping::EndWait>)
                    deferred_.end_remote_wait(HomeTid(message.tid));
                else if constexpr (std::is_same_v<Message, mapping::Unmapped>)
                    file_server_.on_unmapped({message.device, message.inode});
                else
                    done = large_mappings_.apply(message);
                return done.has_value();
            };
            if (codec::for_each<mapping::FromNode>(f.body, apply)) return;
            return session_.link_lost(done ? Error{"the node sent a mapping frame that makes no sense"} : done.error());
        }
        case FrameType::shared_done:
            return dispatch(f, mappings_, &DeputyMappings::on_shared_done);
        case FrameType::file_get:
            return dispatch(f, pieces_, &PieceSender::on_file_get);
        case FrameType::proc_told:
            return dispatch(f, *this, &Job::route_proc_told);
        case FrameType::activity:
            return dispatch(f, activity_, &GuestActivity::on_answer);
        case FrameType::clock_ask:
            role_.on_worker_time(f.id);
            return dispatch(f, *this, &Job::on_clock_ask);
        case FrameType::ping:
            return link_.send(FrameType::pong, f.id, f.body);
        case FrameType::evict:
            return dispatch(f, evictions_, &Evictions::on_evict);
        case FrameType::ending:
            return balancing_.on_node_ending(f.id == kNodeExpels);
        case FrameType::pong:
            return signals_.on_signal_arrived(f.id, f.body);
        default:
            return session_.link_lost({fmt::format("the node sent a {} frame, which only home may send", name(f.type))});
    }
}

void Job::on_used(const UsedFrame& used) {
    auto p = table_.process(used.pid);
    if (p) p->used = used.in_all;
    HomeTid about(used.pid.value);
    if (auto t = table_.thread(about)) p = t->process;
    if (p) p->remote_cpu.report(p->pid, about, used.in_all);
}

void Job::on_clock_ask(const ClockAsk& ask) {
    link_.send(FrameType::clock, 0, home_clocks(ask.asked));
    role_.on_node_load(ask.at_work);
}

void Job::on_image_done(const ImageDone& done) {
    if (programs_.on_image_done(done)) role_.pause();
    termination_.on_image_done(done);
}

bool Job::on_fork_at_home(HomePid parent, Process& child) {
    if (const auto* maker = table_.process(parent)) usage_.on_settling(child, maker);
    stays_.begin(child);
    return_trips_.on_fork_at_home(parent, child);
    return dispatcher_.on_fork_at_home(parent, child);
}

void Job::on_exec(Process& p, const std::string& program) {
    dispatcher_.on_exec(p, program);
    stays_.begin(p);
}

void Job::on_program_at_home(Process& p) {
    file_server_.lookups().forget(p.pid);
    usage_.on_settling(p);
    watch_for_libuvs_ring(p, libuv_users_);
    stays_.begin(p);
}

void Job::on_thread_ending(DeputyThread& t) {
    if (t.tid.value == t.process->pid.value) balancing_.on_program_ending(*t.process), saves_.on_exit(t.process->pid);
    stays_.on_thread_ending(t);
}

void Job::close_link() {
    say_job_is_over(link_);
    session_.go_down("");
    session_.mark_loss_handled();
    termination_.on_link_lost();
    file_server_.drop_files();
    pieces_.clear();
    session_.close_link();
    metadata_.forget_names();
}

void Job::route_proc_told(uint64_t id, const ProcTold& told) {
    auto text = std::string_view(reinterpret_cast<const char*>(told.data.data()), told.data.size());
    if (proc_queries_.on_told(id, told)) return;
    if (!control_server_.completes_listing(id, text) && !balancing_.answers_balancer(id, text, told.written)) procfs_.on_proc_told(id, told);
}

// After a frame over this link.
void Job::check_limits(const Link& link) {
    auto& most = setup_.limits;
    if (link.kept_bytes() > most.queue_bytes)
        session_.too_much("queue-bytes", most.queue_bytes, "bytes of answers that it doesn't take");
    if (table_.threads().size() > most.deputies && threads_away(table_) > most.deputies)
        session_.too_much("deputies", most.deputies, "processes and threads");
    // Each file that the node has been named may be on its way, beside the pieces that its guests wait for.
    if (pieces_.open_gets() > file_server_.named_files().size() + most.files) session_.too_much("files", most.files, "pieces of files at once");
}

void Job::on_own_signals() {
    constexpr size_t kAtOnce = 5;                            // signals of one kind merge: more than there ever are
    signalfd_siginfo infos[kAtOnce];
    auto got = read(own_signals_.get(), infos, sizeof infos);
    for (auto& info : std::span(infos).first(got > 0 ? static_cast<size_t>(got) / sizeof infos[0] : 0)) {
        if (info.ssi_signo == SIGIO) {
            recalls_.on_lease_break(), copy_guard_.check();
            continue;
        }
        if (info.ssi_signo == kLetGo) {
            detacher_.let_go_who_is_home();
            continue;
        }
        if (!saves_.defers_end()) end_supervisors();
    }
}

void Job::end_supervisors() {
    group_.send_to_all(Notice::end);
    detacher_.on_asked_to_end();
}

}  // namespace omx

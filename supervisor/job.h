// A job as its supervisor runs it: one thread, one loop over the link and the ptrace stops of its processes. Each kind of event has
// a file of its own, job_*.cc: README.md says which.
#pragma once
#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"
#include "protocol/event/alarm.h"
#include "protocol/event/bell.h"
#include "protocol/metadata/file_ahead.h"
#include "protocol/transport/link.h"
#include "protocol/event/loop.h"
#include "protocol/event/spin.h"
#include "supervisor/base/balancing.h"
#include "supervisor/control/control.h"
#include "supervisor/process/deputies.h"
#include "supervisor/calls/descriptors.h"
#include "supervisor/migration/handover.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/fs/known_names.h"
#include "supervisor/session/lanes.h"
#include "supervisor/fs/promised_files.h"
#include "supervisor/fs/proc_texts.h"
#include "supervisor/ptrace.h"
#include "supervisor/session/reconnection.h"
#include "supervisor/lifecycle/residents.h"
#include "supervisor/base/stats.h"
#include <csignal>
#include <unordered_set>

namespace omx {

class BalancerClient;

class Job {
public:
    // The link of a job that has no node has no descriptor.
    Job(JobSetup, Loop&, Link&);
    ~Job();
    // Until the last process of the job has ended.
    Status run();

private:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    // --- frames ---
    void answer_first_questions(int link, const std::function<bool()>& hear, int questions);
    Result<bool> spin();
    bool hear();
    void heard_over(uint64_t lane);
    bool hear_link();
    bool hear_lane(uint64_t number);
    void on_lane_ask(const LaneAsk&);
    void on_clock_ask(const ClockAsk&);
    void watch_clocks();
    void tell_clocks();
    void on_frame(const Frame&);
    void link_lost(const Error&);
    void link_broke(const Error&);
    void go_on_over(UniqueFd, uint64_t frames_there);
    void prepare_to_rejoin();
    void look_at_address();
    void on_lane_over(uint64_t call, const LaneAsk&);
    void tell_person(const std::string& line);
    void end_job(const std::string& line, const std::string& line_of_each);
    void too_much(std::string_view limit, uint64_t most, std::string_view what);
    void check_limits(const Link&);
    bool may_keep(size_t bytes);
    void on_image_done(const ImageDone&);
    void on_gone(const GoneFrame&);
    void on_lost(const LostFrame&);
    void on_mask(const MaskFrame&);
    void on_undo(const UndoFrame&);
    void take_back_thread(Thread& maker, uint64_t call);
    void end_unwanted(HomeTid made);
    void end_unborn_of(HomeTid parent);

    // --- calls ---
    void on_call(const CallOrigin&, View body);
    void start_call(Thread&, const CallOrigin&, View body);
    void start_plain_call(Thread&, const CallHead&, const CallOrigin&, View body);
    static void hand_over(Slot&, uint32_t state);
    void post(Thread&, const std::vector<SlotOp>&, bool async);
    void post_ours(Thread&, const std::vector<SlotOp>&);
    bool wait_inline(Thread&, int64_t patience_us);
    static bool leave_to_report(Thread&);
    bool collect_watched();
    bool stop_watching(HomeTid);
    void run_waiting(Thread&);
    void go_on_emptying(Thread&);
    void go_on_emptying();
    void collect(Thread&);
    static ReplyHead head_of(Thread&, const ActiveCall&);
    bool run_by_supervisor(Thread&, const CallHead&, const CallOrigin&, View body);
    void reply(Thread&, const ReplyHead&, View attachment = {}, std::string_view where = "deputy");
    Writer begin_reply(const CallOrigin&);
    void send_reply(const CallOrigin&, View tail = {}, PagePipe* pages = nullptr);
    void answer_without_deputy(const CallHead&, const CallOrigin&, const ReplyHead&, View attachment = {});
    void refuse_call(Thread&, const CallHead&, std::string_view why);
    static bool leads_to_own_numbers(const Thread&, const CallHead&);
    void send_caller_home(Thread&, const CallHead&, const CallOrigin&, std::string_view why);
    void trace(HomeTid, const std::string& call, uint32_t nr, int64_t result, std::string_view where);

    // --- life ---
    void on_exec(HomeTid);
    Result<Image> capture(Process&, HomeTid);
    void send_image(const Image&, ImageFrame);
    Result<bool> place_blob(Thread&, uint64_t vdso, user_regs_struct);
    static std::vector<SlotOp> emptying(std::vector<AddressRange> kept, const Image&);
    static std::vector<SlotOp> empty_again(const Process&, const Homecoming&);
    static std::vector<SlotOp> moving_vdso(uint64_t from, uint64_t to);
    void start_clone(Thread&, const CallHead&, const CallOrigin&);
    void see_it_end(HomeTid);
    void wait_for_deputy(HomeTid, bool (*is_at_it)(const Thread&));
    void start_thread_exit(Thread&, const CallHead&, const CallOrigin&);
    void say_what_it_may_lock(Thread&, const CallHead&, const CallOrigin&);
    void start_mmap(Thread&, const CallHead&, const CallOrigin&, bool opened = false);
    void finish_mmap(Thread&, const ReplyHead&);
    void answer_mmap(Thread&, const ReplyHead&);
    void on_new_tracee(HomeTid child);
    void on_first_stop(HomeTid);
    void adopt_at_home(HomeTid);
    static void end_nobodys_child(HomeTid);
    void end_nobodys_children();
    bool somebody_clones() const;
    bool on_blob_trap(Thread&);
    void take_memfd(Thread&, const user_regs_struct&);
    static bool make_room_for_memfd(Thread&, user_regs_struct);
    void thread_ready(Thread&);
    void exec_failed(Process&);
    void finish_clone_if_ready(Thread& parent);
    struct ProcessClone;
    struct ThreadClone;
    static SlotOp process_clone_op(Thread&, uint64_t flags);
    static std::vector<SlotOp> clone_ops(Thread&, const CallHead&, ActiveCall&);
    bool take_on_thread(Thread& parent, HomeTid);

    Judgement judge_program(Process&, bool was_away);
    void begin_away(Process&, HomeTid former, bool is_exec, bool stands = true);

    // --- several nodes ---
    void meet_colleagues();
    bool goes_on();
    size_t node_for_next();
    void ask_for_load();
    void hand_over(Process&);
    Result<bool> park(HomeTid, HomePid for_whom);
    void take_over(const NewProgram&);
    void begin_arrived(Process&, int status);

    // --- the balancer ---
    void start_balancing(const std::string& daemon);
    std::vector<BalancedProcess> balanced_processes() const;
    std::string node_as_numbers() const;
    bool is_balanced_job() const;
    void drop_idle_link();
    void on_node_ending();
    void unpin(uint64_t client, const AskFrame&);

    // --- programs that stay at home ---
    void stay_home(Process&, Judgement);
    void settle_at_home(Process&);
    static bool may_be_let_go(const Process&);
    void let_go(Process&);
    void let_go(Thread&);
    bool enter_call_again(HomeTid);
    bool name_next_tracer(Thread&);
    std::optional<int64_t> call_in_place(HomeTid, uint64_t instruction, uint64_t nr, std::array<uint64_t, 2>, int& status);
    void look_for_taken_over();
    void let_go_for_debugger(HomePid, const std::string& reason);
    std::vector<HomePid> let_go_of_debugging_family(const Process&, bool is_debugged);
    bool waits_to_debug(const Thread&, const user_regs_struct&);
    void let_debuggers_go_on();
    void exec_again(Process&);
    void on_first_call(Process&);
    bool reach_call_stop(HomeTid);
    bool make_call(HomeTid, const user_regs_struct&);
    static void go_on_at_home(const Process&, HomeTid, int signal = 0);

    void on_asked_to_end();
    void end_at_home(std::string_view why, std::string_view warning);
    void let_go_who_is_home();
    size_t count_away() const;
    bool may_end() const;

    // --- stops ---
    void on_own_signals();
    bool on_children();                       // true if there was any news
    bool hear_children();                     // the same, mostly without a system call if there is none
    void on_stop(HomeTid, int status);
    void ask_to_stop_again(HomeTid, int status);
    void on_event_stop(HomeTid, int status);
    static void wait_on_at_home(Thread&);
    static std::optional<std::chrono::nanoseconds> slept(const Thread&);
    void on_clone_event(HomeTid);
    static bool works_for_journey(const Thread&);
    bool finishes_its_call(Thread&);
    void take_back_clone(Thread&);
    void on_exit_event(HomeTid);
    void on_thread_ended(HomeTid, int status);
    void died_before_it_was_ready(Thread&);

    // --- signals ---
    bool reads_clock_first(Thread&, int signal);
    void on_signal(HomeTid, const siginfo_t&);
    enum class Disposition { ignored, handled, stops, fatal };
    static Disposition disposition(Process&, int signal);
    static bool misses_signals(const CallHead&);
    void answer_not_begun(const Thread&, const CallHead&, const CallOrigin&, View body);
    void interrupt_waiting(Thread&);
    using FindOurs = std::function<const std::byte*(uint64_t address)>;           // where a call's argument lies
    static uint16_t restart_of_not_begun(const Thread&, const HomeCall&, const FindOurs&);
    static uint16_t restart_of_not_begun(Thread&, const HomeCall&);
    enum class Sink { other, file, stream };
    static Sink sink_of_long_write(const Thread&, const CallHead&, View body);
    static bool would_wait(const Thread&, const HomeCall&);
    void interrupt_call(Thread&);
    static void unblock_after_call(const Thread& caller, HomeTid);
    static void unpark(Thread&);
    void wait_on(Thread&, int signal);
    bool waits_on_at_socket(Thread&, std::chrono::nanoseconds longest);
    void end_socket_waits();
    static bool handled_signal_waits(const Thread&);
    void deputy_writes_on(Thread&);
    bool was_woken_in_vain(Thread&);
    bool rest_of_call(Thread&, user_regs_struct&);
    static bool writes_on_at_home(Thread&, const user_regs_struct&);
    void on_part_written(Thread&);
    static void end_long_write(Thread&);
    static std::chrono::nanoseconds time_left(const Thread&, std::chrono::nanoseconds given);
    static void shorten(Thread&, uint64_t address);
    static void note_trap(Thread&);
    bool mend_trap(Thread&, const user_regs_struct&, bool all_blocked = false);
    static bool waits_for_its_guest(Thread&, const siginfo_t&);
    bool put_faults_back(Thread&, const user_regs_struct&);
    bool signal_on_its_way(const HomeCall&);
    void answer_senders();
    void answer_interrupted(Thread&);
    void deliver_to_guest(Thread&, const siginfo_t&);
    void on_signal_arrived(View body);
    void on_raise(const SignalFrame&);
    void kill_guest_first(Process&, HomeTid, int signal);
    void release_held(Process&);

    // --- a clone taken back ---
    Process* undoer_of(HomeTid child);
    void hold_waiting_threads(Process&);
    void reap_unseen(Process&);
    void undo_done(Process&);
    bool is_of_unseen_child(HomeTid, int signal);

    // --- ends ---
    void end_like_guest(Process&, int wait_status);
    static bool used_up_its_time(HomePid, const GoneFrame&);
    void end_with_line(Process&, const std::string& line);
    void end_guest_with_line(Process&, const std::string& line);
    void send_kill(Process&, Link::Priority = Link::Priority::urgent);
    void run_now(Process&, std::vector<SlotOp>);
    bool interrupt(Thread&);
    void run_forced(Thread&);
    static Thread& ending_thread(Process&);
    void forget(HomeTid);
    bool is_last(const Thread&) const;
    void write_stats();

    // --- scheduling ---
    void follow_scheduling(Thread& caller, const HomeCall&);
    void tell_scheduling(Thread&);
    void look_at_scheduling();

    // --- the way home ---
    static constexpr std::string_view kAsked = "it was asked to come home";
    static constexpr std::string_view kCalledOff = "its journey was called off";
    void ask_home(Process&, std::string_view reason);
    void stay_like_parent(Process&);
    enum class Leaving { all, of_lanes };
    void leave_calls(Process&, Leaving);
    void leave_call(Thread&);
    void goes_on_after_all(Process&);
    static bool may_be_left(const Thread&);
    using TimeLeft = DeputyThread::TimeLeft;
    static std::optional<TimeLeft> time_left_of(const ActiveCall&);
    void on_leave(const LeaveFrame&);
    void on_homecoming(const HomecomingFrame&);
    void plan_intake(Process&);
    bool closes_own_descriptor(Process&);
    bool reads_pages(Process&, uint64_t address, size_t bytes);
    void on_pages(const PagesFrame&);
    static bool brings_shared_memory(const Process&);
    bool others_bring_shared_memory(HomePid) const;
    void cannot_come_home(Process&, std::string_view why);
    void on_stays(const ImageDone&);
    void stay_there(Process&);
    static bool goes_on_alone(const Thread&);
    void answer_who_stays(Thread&, const std::vector<PendingSignal>& met);
    bool may_leave_core(Process&, int signal) const;
    bool dies_when_all_are_home(Process&, HomeTid, int signal);
    static void leave_no_core(const Process&);
    Status plan_death(Process&);
    void die_without_core(Process&);
    void make_room(Process&);
    Status plan_mapping(Process&);
    static void plan_ops(Homecoming&, std::vector<SlotOp>);
    static Status plan_vdso(Process&, const std::vector<MapsEntry>&);
    Status plan_files(Process&);
    Status plan_layout(Process&, const ProcDir&);
    static void plan_traits(Process&);
    void plan_actions(Process&);
    void plan_cpu_timers(Process&);
    Result<int> file_for(Process&, const FileKey&, uint64_t bytes);
    Result<std::vector<SlotOp>> take_file_socket(Process&);
    Result<std::vector<SlotOp>> hand_files(Process&, const FilesToHand&);
    Result<std::vector<SlotOp>> map_files(Process&, const FilesToHand&);
    void lead_on(Process&);
    void lead_done(Process&);
    void memory_is_whole(Process&);
    void go_on_when_due(Process&);
    void go_on_who_is_due();
    void end_what_is_left(Process&, Link::Priority = Link::Priority::urgent);
    void end_guest_of(HomePid);
    static void note_borrowed(Homecoming&);
    static void note_pages(Borrowed&, const PagesFrame&);
    void send_written(Process&, HomeTid);
    void give_back(Process&, HomeTid);
    void on_borrowers_call(Thread&);
    void collect_at_home(Thread&);
    static void keep_result(Thread&);
    static void keep_result(Thread&, const ActiveCall&, const ReplyHead&);
    void finish_call_at_home(Thread&, ThreadState&);
    void note_sleeps(Process&);
    bool takes_up_sleep(Thread&, ThreadState&);
    void go_back(Thread&);
    void go_back(Process&);
    static bool met_signals(const Thread&);
    bool put_signals_in_order(Thread&);
    bool put_traps_back(Thread&);
    std::optional<int> stop_where_calls_restart(HomeTid);
    void leave_blob(Thread&);
    bool take_blob_away(Thread&);

    Result<bool> next_errand(Thread&, Errands&);
    Status errand_done(Thread&);

    // --- the way out ---
    static constexpr std::string_view kLeaderless = "its main thread has ended";   // and will never stop again
    static constexpr std::string_view kReadsClock = "a signal's handler has interrupted it while it read a clock";
    std::vector<HomePid> who_leaves_with(HomePid) const;
    std::string_view why_not_now(const Process&) const;
    std::string send_away(Process&);
    void announce(Process&, const std::shared_ptr<Company>&);
    void have_expected(Process&);
    std::vector<Process*> company_of(const Process&);
    void stop_to_leave(Process&);
    void come_to_rest(Process&);
    void rest_to_leave(Thread&);
    void leave_if_all_rest(Process&);
    bool takes_newcomers_along(Process&);
    void breaks_away(Process&);
    Result<bool> trap_action_by_call(Thread& lead, bool sets);
    Status set_out(Process&);
    Status take_image(Process&);
    Result<std::vector<SlotOp>> ask_for_actions(Thread& lead);
    static void read_actions(Thread& lead, Image&);
    Result<std::vector<SlotOp>> take_actions(Thread& lead);
    Result<std::vector<SlotOp>> make_slots(Process&);
    Result<std::vector<SlotOp>> enter_slots(Process&);
    static std::vector<SlotOp> questions(Thread&);
    static std::vector<SlotOp> stop_cpu_timers(Thread& lead);
    static void note_stopped_timers(Thread& lead, Image&);
    void take_answers(Thread&);
    void collect_leaving(Thread&);
    void run_errands(Process&);
    void on_expected(const ExpectedFrame&);
    Status is_alone(Process&);
    void on_ready(const ReadyFrame&);
    bool send_pages();
    Departure* awaits_rooms(HomePid, bool node_has_some);
    void on_held(const HeldFrame&);
    void start_precopy(Process&, bool stop_and_copy);
    void send_ahead(Process&, Result<Precopy>);
    void watch_memory(Thread& lead, int status);
    bool precopy(Process&);
    void on_expect(const ExpectFrame&);
    void make_rooms(Thread&);
    void has_errands(HomePid);
    void look_at_errands();
    static bool may_step_aside(const Thread&);
    bool steps_aside(Thread&);
    void takes_up_call(Thread&);
    void answer_aside(Thread&);
    void keep_aside(Thread&);
    void tell_rooms(Process&, bool there);
    void on_to_come(const ToComeFrame&);
    bool fill_rooms();
    void on_pages_ahead(const PagesFrame&);
    Status plan_rooms(Process&, const std::vector<MapsEntry>&);
    void is_there(Process&);
    void has_left(Process&);
    void tell_of_signals(Process&, const std::vector<PendingSignal>&);
    bool is_ended_by_signals(Thread&, const CallHead&, const CallOrigin&);
    void stay(Process&, std::string_view why);
    void stay_here(Process&, std::string_view why);
    void take_back_lead(Thread&, std::string_view why);

    // --- from node to node ---
    bool moves_on(HomePid) const;
    std::string send_on(const Process&, const std::string& place);
    bool hear_next_node();
    void greet_next_node(const Frame&);
    Result<FileKey> name_for_next_node(int file);
    void on_next_frame(const Frame&);
    void on_next_expects(const ExpectedFrame&);
    void call_for_next_node(Process&);
    bool pass_on(const Frame&);
    void tend_next_node();
    void stay_on_node(std::string why);
    void on_next_homecoming(Process&, const HomecomingFrame&);
    void ask_for_next_image(Process&, Thread* lead);
    void send_next_image(Process&);
    Result<Image> next_image(Process&);
    Status put_in_front(const Thread&, ThreadState&);
    void on_next_has_it(const ImageDone&);
    void note_former_node(Process&, const NextNode&, UniqueFd link);
    void has_moved_on(Process&);
    void go_on_there(Process&, NextNode&, Homecoming&, std::span<const StandingThread> = {});
    void take_up_link(NextNode&);
    std::unique_ptr<NextNode> drop_next_node();
    bool is_made_already(Thread&, const CallHead&, const CallOrigin&, View body);

    // --- … leaving its job ---
    bool leaves_others_behind() const;
    Status may_part(const Process&) const;
    bool stand_still(HomePid, std::vector<StandingThread>&);
    void go_on_from(std::span<const StandingThread>);
    void part_with(HomePid);
    void has_parted(Process&);
    [[noreturn]] void supervise_alone(std::span<StandingThread>, UniqueFd word);
    void take_from(Job& former, Process&);

    // --- memory of others ---
    void start_memory_check(Thread&, const CallHead&, const CallOrigin&);
    void finish_memory_check(Thread&, ReplyHead);

    // --- /proc ---
    std::optional<ProcPath> proc_file_away(int file);
    bool run_on_proc(Thread&, const CallHead&, const CallOrigin&, View body, int file);
    void on_proc_told(uint64_t id, const ProcTold&);
    void read_proc(Thread&, std::optional<std::string_view> node);
    std::string proc_text(const Thread& reader, const ProcCall&, std::optional<std::string_view> node);
    std::string proc_text(const Thread& of, ProcFile, std::string_view home, std::optional<std::string_view> node,
                          bool self);
    void finish_proc_call(Thread&, int64_t result);
    void keep_texts(const Process&);
    void go_on_in_texts(const Process&);

    // --- what people ask for ---
    void on_ask(uint64_t client, const AskFrame&);
    void call_off(uint64_t client);
    void tell_all(uint64_t client);
    PlacedFrame placed(Process&);
    void tell_one(uint64_t client, PlacedFrame, std::optional<std::string_view> use_there);
    void detach_at_home(Process&);
    void tell_how_far(HomePid, uint64_t bytes, std::chrono::nanoseconds stood_still);
    void tell_askers();
    void tend_journeys() { tend_next_node(), tell_askers(), settle_who_is_home(); }
    void settle_when_home(const Process&);
    void settle_who_is_home();
    Status take_back_residents(HomePid);
    void answer_at_once(uint64_t client, const AskFrame&);

    // --- files ---
    static bool is_steady(int file);
    static Result<UniqueFd> borrow_descriptor(const Thread&, int number);
    Result<FileKey> register_file(const Process&, UniqueFd);
    void ask_what_is_mapped(const Process&);
    void on_what_is_mapped(uint64_t question, std::string_view maps);
    void on_told(Thread&, const CallHead&, View body);
    void on_handed_back(const SignalFrame&);
    static void follow_in_file(Thread&, const SlotOp&);
    std::vector<SlotOp> take_told(Thread&);
    bool note_action(Thread&, const CallHead&, View body);
    bool promises(Thread&, int file, const FileAhead&, const std::string& path);
    bool open_promised(Thread&, const CallHead&, View body);
    void check_told(Thread&);
    void see_to_told();
    void see_to_told(Thread&);
    bool may_tell_ahead(const Process&) const;
    bool add_library(const Process&, FileAhead&, int fd, Bytes& beginning, bool is_locale = false);
    Bytes what_loader_asks_next(const Process&, const HomeCall&, int fd, int64_t result);
    Bytes what_opener_asks_next(Thread&, int64_t result);
    void tell_of_names(Thread&, int64_t result);
    void tell_along_path(std::string_view program);
    void note_listed(Thread&, int64_t result);
    void tell_of_entries(Thread&, int64_t result);
    void tell_of_opened(Thread&, int64_t result);
    Bytes news_of_names();
    void watch_names();
    void on_looked_up(uint32_t nr, uint64_t number);
    void on_file_get(uint64_t id, const FileGet&);
    void on_file_done(const FileDone&);
    struct Transfer { uint64_t id, handle, at, end; };
    Link& link_for(const Transfer&);
    FileData send_piece(const Transfer&, uint64_t bytes);
    bool send_files();                        // true: there is more to send at once

    // --- shared files ---
    void share_file(Thread&, UniqueFd);
    void answer_with_zeroes(Thread&, bool writable);
    void tell_shared();
    void on_shared(const SharedFrame&);
    void on_shared_done(const SharedDone&);
    void sync_shared(Thread&, const CallHead&, const CallOrigin&);
    void watch_shared();
    Status share_files(Process&);
    std::string_view shares_no_more(const Departure&) const;
    void keep_who_shares_files_with(const Process&);
    void send_arrival(Process&, View image);
    void on_shared_events();
    void look_at_shared();
    std::string why_not_to_attach(const Process&, int id) const;
    void start_attach(Thread&, const CallHead&, const CallOrigin&);
    void finish_attach(Thread&, const ReplyHead&);
    void on_detached(Thread&, const CallHead&);
    void attach_again(Process&, const Homecoming&);
    Status plan_segments(Process&);

    Thread* thread(HomeTid);
    Process* process(HomePid);
    Process& take_on(const HeldProcess&);
    Thread& add_thread(Process&, HomeTid, unsigned slot);
    void say(std::string_view line);

    JobSetup setup_;
    Loop& loop_;
    Link& link_;
    Lanes lanes_;
    Control control_;
    MovedFrame how_far(const Asker&);
    bool may_leave_later(Process&);
    static bool runs_at_home(const Process&);
    std::vector<Asker> askers_;
    Residents residents_{loop_};
    std::set<HomePid> to_settle_;                              // who become such as soon as they are home
    std::unique_ptr<BalancerClient> balancer_;
    bool link_up_ = link_.fd() >= 0;                           // or will be again: see broken_
    std::optional<Error> broken_;                              // why its connection has ended, until there is another one
    std::optional<Reconnection> reconnection_;
    std::optional<AddressWatch> addresses_;
    std::string line_of_each_;                                 // with which processes that were away end when it isn't
    std::unique_ptr<NextNode> next_;                           // to which one of its processes is to go
    std::string why_not_next_;                                 // it hasn't, the last time
    JobStats stats_;
    LinkCounters former_links_;
    Spinner::Clock::time_point clocks_told_ = Spinner::Clock::now();
    UniqueFd clock_set_;                                       // readable when somebody has set CLOCK_REALTIME
    Alarm due_{loop_, [this] { go_on_who_is_due(); }};         // when who is in early_ may go on
    std::vector<HomePid> early_;                               // all of it is here, its clock is ahead of ours
    Alarm socket_waits_look_{loop_, [this] { end_socket_waits(); }};
    Alarm scheduling_look_{loop_, [this] { look_at_scheduling(); }};
    Alarm errands_look_{loop_, [this] { look_at_errands(); }};
    Alarm load_look_{loop_, [this] { ask_for_load(); }};        // of a job on several nodes
    Alarm taken_over_look_{loop_, [this] { look_for_taken_over(); }};
    std::chrono::milliseconds look_again_in_{1};
    std::vector<Debugger> debuggers_;
    UniqueFd signals_;                                         // signalfd of SIGCHLD and of what asks to end
    bool asked_to_end_ = false, signalled_ = false, stats_written_ = false, shared_watched_ = false;
    SharedFiles shared_{[this](HomePid pid) {
        auto p = process(pid);
        return p && (p->away || (p->departure && p->departure->step > Departure::Step::stopping));
    }};
    std::unordered_map<HomePid, std::unique_ptr<Process>> processes_;
    std::unordered_map<HomeTid, Thread*> threads_;
    std::unordered_map<HomeTid, HomeTid> announced_;           // new task -> the thread whose clone made it
    std::unordered_set<HomeTid> stopped_early_, ended_early_;  // new tasks whose stop, or end, came before that news
    KeptFiles kept_;
    ProcTexts proc_texts_;
    uint64_t last_proc_call_ = 0;
    struct Listed { uint64_t client; PlacedFrame placed; };
    std::map<uint64_t, Listed> listed_;       // by the question to the node what it uses there
    Alarm opened_look_{loop_, [this] { look_at_shared(); }};
    Alarm names_look_{loop_, [this] { watch_names(); }};
    std::unordered_map<uint64_t, ComingMemory> shared_memory_;   // by the node's inode
    std::unordered_map<HomePid, Bytes> late_images_;           // of programs executed before that
    std::vector<HomePid> half_empty_;                          // whose old memory is still to be taken away
    std::vector<HomePid> sending_, filling_;                   // whose memory is on its way out; whose rooms we work in
    PageKeeper keeper_{loop_};
    std::unordered_set<HomePid> came_home_;                    // whose guests the node has not yet said to be gone
    std::unordered_set<pid_t> unseen_;                         // children taken back whose SIGCHLD may still come
    HomeTid told_by_;                                          // whose told calls wait for a call to go along with
    std::vector<HomeTid> senders_;                             // threads whose reply is held
    struct NamedFile { UniqueFd fd; std::weak_ptr<UniqueFd> reader; bool fetched = false; };   // `fetched`: it has been counted
    std::unordered_map<uint64_t, NamedFile> files_;            // by handle
    std::vector<Transfer> transfers_;
    uint64_t next_file_ = 1;
    Spinner spinner_, deputy_spinner_{std::chrono::microseconds(30)};
    uint64_t last_heard_ = 0;                 // the lane that the last frame came over; 0: the link
    std::optional<Spinner::Clock::time_point> heard_at_;       // first in this turn
    uint64_t looks_ = 0;                      // since that was another one
    std::vector<HomeTid> watched_;            // in calls that may wait, and not told yet to report when they are over
    std::unique_ptr<Bell> children_bell_;
    bool may_have_bell_ = loop_.kind() == std::string_view("io_uring");
    OwnArena own_arena_;
    OwnArena not_begun_arena_;                // for what is looked at while an answer is still in the other one
    PagePipe pages_, file_pages_;             // of a call's answer; of what the node fetches
    bool answering_ = false;                  // what a call has read is in these two
    KnownDescriptors descriptors_;
    KnownNames known_names_;
    PromisedFiles promised_;
    bool privileged_ = may_trace_anybody();
    LeakCheckers leak_checkers_;
    bool direct_ = false;                     // calls may be run by the supervisor: see direct.h
    Bytes scratch_, entries_, opened_, content_;
};

}  // namespace omx

// The worker: pid 1 of the guests' namespace, parent and tracer of all of them. One thread, one loop over the link,
// the notification listeners and the ptrace stops. Which file has which of its parts: README.md.
#pragma once
#include "loader/os/address_gaps.h"
#include "loader/dump/guest_capture.h"
#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"
#include "protocol/event/loop.h"
#include "protocol/metadata/name_tree.h"
#include "protocol/event/spin.h"
#include "remote/cache/contents.h"
#include "remote/process/guest.h"
#include "remote/base/guest_clocks.h"
#include "remote/kernel_abi.h"
#include "remote/process/images.h"
#include "remote/base/scheduling.h"
#include "remote/process/island_state.h"
#include "remote/fs/name_board.h"
#include "remote/cache/shared_copies.h"
#include "remote/process/stub.h"
#include <sys/resource.h>
#include <unordered_set>

namespace omx {

struct WorkerSetup {
    std::optional<CacheClient> cache;
    std::optional<BigPageFiles> big_pages;
    UniqueFd ns_last_pid;          // /proc/sys/kernel/ns_last_pid, open for writing
    UniqueFd next_segment;         // /proc/sys/kernel/shm_next_id, likewise
    GuestClocks clocks;
    FilterProgram filter;
    std::optional<SchedulingHere> scheduling;
    unsigned listener_flags = 0;
    bool has_daemon = false;       // that can be asked over the side door
    UniqueFd side_door;            // further connections that home makes come here: lanes, and the link when it goes on
    std::chrono::milliseconds grace{0};      // for so long guests wait for a home whose connection has ended
    unsigned patience_s = kPatienceSeconds;
    std::string lanes = "auto";    // auto, off, always
    bool sync_wake_up = true, waitid = true, procmap_query = true, userfaultfd = true, lends_memory = true, precopy = true,
         rooms = true, write_tracking = true, load = true, quiet_clones = true;         // if the kernel has them
    uint64_t lazy_above = 0;       // bytes of a file that is mapped without being fetched as a whole
    uint64_t lazy_bytes = UINT64_MAX;
    std::string lacking;           // names of features that home's CPU has and this one hasn't
    uint64_t xsave_components = 0; // that this CPU has
    std::string owner;             // of the job, for the node's log; empty: nothing is logged
};

class Worker {
public:
    Worker(WorkerSetup, Loop&, Link&);
    ~Worker();
    // Until the link ends. No guest is left afterwards.
    Status run();
    Estate estate();               // behind that; empty unless the job has moved on

private:
    using Thread = GuestThread;
    using Process = GuestProcess;

    // --- loop, frames ---
    void on_link();
    void on_frame(const Frame&);
    void on_clock(const ClockFrame&);
    void link_ended(const Error&);
    void end_everything();

    // --- connections that end ---
    void link_broke(const Error&);
    void go_on_over(UniqueFd, uint64_t frames_there);
    void on_side_door();
    void end_lanes();
    void ask_what_became_of_it(Thread&, const omx_lane&);
    void on_lane_reply(uint64_t id, View body);
    void forget_lane(Process&);

    // --- calls ---
    void on_listener(Listener&);
    Status spin_for_reply();
    void note_long_calls();
    void call_over(Thread&);
    bool take_notification(Listener&);
    void begin_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    bool has_more_to_tell() const {
        return !about_to_stop_.empty() || !calls_to_tell_.empty() || contents_.has_to_tell();
    }
    void tell_the_rest();
    void tell_in_time();
    struct ToldCall { HomeTid tid; uint32_t nr; CallArgs args; Bytes body{}; };         // `body`: of the frame, if memory goes along
    void tell(const ToldCall&);
    void begin_life_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    bool forward(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, bool both = false);
    bool begins_shorter_write(Thread&, const GuestCall&);
    bool begins_long_transfer(Thread&, const GuestCall&);
    void transfer_piece(Thread&, uint64_t notification);
    void go_on_transferring(Thread&, uint64_t notification, const ReplyHead&);
    void on_reply(uint64_t id, View body);
    void note_ahead(Thread&, const GuestCall&, const Reply&);
    void drop_library(Ahead&);
    void drop_ahead(Process&);
    void tell_position(Ahead&);
    void tell_flags(Ahead&);
    void hear_of_others(const Thread&, uint32_t nr);
    static std::optional<int64_t> flags_ahead(Ahead&, const CallArgs&);
    void close_ahead(Process&, uint64_t notification);
    bool answered_ahead(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void note_known_file(const FileAhead&, View body);
    void forget_known_files(const ToldDirectory&);
    bool opens_known_file(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    static std::optional<int64_t> listed_ahead(Process&, const CallArgs&);
    static std::optional<int64_t> known_ahead(Process&, uint32_t nr, const CallArgs&);
    bool maps_ahead(Process&, uint64_t notification, const CallArgs&);
    bool install_library(Process&, uint64_t notification);
    void on_names(const NamesFrame&);
    std::optional<int64_t> known_by_name(Thread&, uint32_t nr, const CallArgs&);
    bool looked_up_here(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void let_look(Thread&);
    void names_change_for(Process&);
    void count_looks(Process&);
    void tell_what_was_looked_up(HomeTid by);
    void finish_call(Thread&, const GuestCall&, const Reply&);
    void lose(Process&, uint32_t nr, const CallArgs&, std::string_view why);
    void come_home(Thread&, const GuestCall&, View reason);
    void go_home_for(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, std::string_view why);
    void kill_guest(Process&);

    // --- lanes ---
    Status prepare_for_lanes();
    void heat(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void ask_for_lane(Process&);
    void take_lane(UniqueFd, uint64_t number);
    bool turn_lane_on(Process&, uint64_t notification);
    void turn_lane_off(Process&);
    void close_island(Process&);
    bool tell_island(Process&);
    bool is_alone(Process&);
    void forget_files(Process&);
    void tell_read_file(Process&);
    void tell_position(HomeTid, int32_t fd, int64_t position);
    void heat_site(Thread&, unsigned calls);
    void rewrite_site(Thread&, uint64_t site);
    IslandMove leave_island(Thread&);
    IslandMove leave_island(Thread&, bool faulted, user_regs_struct&);
    bool island_holds_back(Thread&, int signal, const siginfo_t&, user_regs_struct&);
    void on_lane_exit(Thread&, uint64_t notification);
    static bool returned_into_site(Thread&, user_regs_struct&);
    bool let_out(Thread&);
    void hold_nothing_back(Thread&);
    void let_out_who_waits();
    void on_lane_stop(Thread&);
    void tell_signals_are_here(Process&);
    void tell_soon(const Process&);
    void finish_lane_exit(Thread&);
    void on_ping(const Frame&);
    bool is_about_to_stop(const Process&);

    // --- the way home ---
    void bring_home(Process&, const std::string& reason, const std::string& call);
    void set_out(Process&, Homing);
    bool dies_at_home(Thread&, const siginfo_t&, bool from_home);
    bool has_next_program(HomePid) const;
    bool shares_all_memory(const Process&);
    void wait_to_be_alone(Process&, const std::string& reason, const std::string& call);
    void bring_who_is_alone();
    void on_come(const ComeFrame&);
    bool is_landing(Thread&, int status);
    void has_landed(Process&);
    void stop_for_home(Thread&);
    static void leave_call_at_home(Thread&);
    bool goes_ahead_home(const Thread&, uint32_t nr, const CallArgs&) const;
    void begin_on_the_way(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    bool forget_ended_leader(Thread&);
    void join_homing(Process& parent, Process& child);
    void rest(Thread&, Resume);
    static void rest_behind_call(Thread&);
    void ask_to_leave(Process&);
    void stays_behind(Process&, bool comes_later = false);
    void answer_at_rest(Thread&, const GuestCall&, const ReplyHead&);
    void on_let_come(const KillFrame&);
    void on_ready(const ReadyFrame&);
    void on_written(const PagesFrame&);
    void cannot_go_home(Process&, std::string_view why);
    static void take_answer(const Thread&, user_regs_struct&);
    static void end_left_call(Thread&, user_regs_struct&);
    static void end_what_never_began(Thread&, user_regs_struct&);
    void on_stays(const KillFrame&);
    void wait_again(Thread&);
    Status send_home(Process&);
    void on_neighbour(const NeighbourFrame&);
    void take_way_out(UniqueFd, HomePid);
    void take_way_in(UniqueFd, HomePid);
    Link& way_of_pages(const Process&);
    void stop_when_all_is_there(Process&);
    void tell_what_passed(const Process&, uint64_t least = 0);
    void on_way_out(HomePid);
    void on_way_in(HomePid);
    void way_in_ended(Process&);
    static void turn_home(Homing&, const std::string& reason, const std::string& call);
    void put_sites_back(Process&);
    static std::vector<AddressRange> not_missed(const Process&);
    static ThreadState state_of(Thread&);
    static void note_sleep(Thread&, uint32_t nr, const CallArgs&);
    static void rest_of_sleep(const Thread&, ThreadState&);
    void collect_pending(Process&, Image&);
    Status ask_the_kernel(Process&, GuestCapture&);
    static std::optional<int64_t> make_call(Thread&, uint64_t instruction, uint64_t nr, const CallArgs&);
    static std::optional<int64_t> make_calls(Thread&, uint64_t list, size_t count);
    uint16_t ask_for_keys(Thread&);
    void send_pages();
    void has_sent_all(Process&);

    // --- from home, in the middle of its life ---
    void on_expect(const ExpectFrame&);
    void give_rooms(Process&, uint64_t notification);
    void rooms_decided(Process&, bool there);
    void on_to_come(const ToComeFrame&);
    bool fill_rooms();
    bool moves_memory() const { return !sending_.empty() || !ahead_.empty() || !filling_.empty(); }
    bool has_rooms_for(HomePid, std::span<const AddressRange>);
    void on_pages_ahead(const PagesFrame&);
    void refuse_awaited(HomePid);
    void begin_way_home(Process&, const std::string& reason);
    void on_held(const HeldFrame&);
    void on_expected(const ExpectedFrame&);
    void stop_behind_its_memory(Process&);
    void look_who_goes_ahead();
    static bool can_make_userfault(const Thread&);
    void make_userfault(Thread&);
    void watch_going_ahead(Process&, UniqueFd userfault);
    bool send_ahead();
    void on_arrival(const ArrivalFrame&);
    bool fill(Process&, uint64_t address, View);
    static bool leave_call(Thread&);
    void on_pages(const PagesFrame&);
    void give_intake(Process&, uint64_t notification);
    bool have_arrival_call(Process&, std::span<const ListedCall>);
    static bool write_scratch(Process&, View);
    void take_in_pages_of(Link&);
    bool close_intake(Process&);
    void make_threads(Process&);
    Status make_threads(Thread& leader, std::span<const ThreadState>);
    Status make_thread(Thread& leader, const ThreadState&);
    Status set_up_thread(Thread&, const ThreadState&);
    void on_go_on(const KillFrame&);
    bool sleeps_on(Thread&, const ThreadState&, int64_t since);
    bool sleep_broken_off(Thread&, user_regs_struct&);

    // --- files ---
    void finish_mmap(Thread&, const GuestCall&, const Reply&);
    bool needs_homes_cpu(Thread&, int signal, const siginfo_t&);
    void finish_lock(Thread&, const GuestCall&, const Reply&);
    void install_and_proceed(HomeTid, const GuestCall&, Result<SharedFd>);
    void release_installed(Thread&, const GuestCall&);
    static bool may_tell_descriptors(const Process&);
    static void note_descriptors(Process&, uint32_t nr, const CallArgs&);
    static void follow_numbers(Process&, const GuestCall&, int64_t result);
    bool tells_descriptor_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void follow_descriptors(Thread&, const GuestCall&, int64_t result);
    void release_closed(Process&, uint64_t notification);

    // --- shared files, System V shared memory ---
    void finish_attach(Thread&, const GuestCall&, const Reply&);
    void tell_detached(Thread&);
    void map_shared(Thread&, const GuestCall&, const FileKey&, const SharedGrant&);
    void tell_shared(uint32_t nr = 0);
    void look_for_done();
    void let_go_of_shared(Process&);
    std::vector<SharedFd> shared_files_of(const Image&) const;
    bool is_to_be_mapped(uint64_t handle);
    bool may_be_mapping(const Process&, uint64_t handle);
    static bool has_mapped(const Process&, const SharedCopies::File&);
    void tick_for_shared(unsigned ms);
    void look_at_shared();
    void on_shared_tick();
    void on_shared(const SharedFrame&);
    void on_shared_over(const SharedOver&);
    void sync_shared(Thread&, uint64_t notification, const CallArgs&);
    const FileKey* file_of(FileId) const;

    // --- big files ---
    bool to_be_mapped_lazily(const Process&, const CallArgs&, const FileKey&);
    void map_lazily(Thread&, const GuestCall&, const FileKey&);
    bool may_be_lazy(const FileKey&, bool program);
    void watch_arrivals_files(Process&);
    void begin_lazy_mapping(Thread&);
    void make_lazy_mapping(Thread&);
    void lazy_mapping_made(Thread&, uint64_t at);
    void lazy_mapping_failed(Thread&, uint64_t at, int64_t error);
    void give_up_laziness(Thread&, const Error&);
    bool watch_faults(Thread&, int number);
    void on_faults(const std::weak_ptr<LazySpace>&);
    void fill_hole(Process&, uint64_t page);
    bool watch_childs_mappings(Thread& child, const std::shared_ptr<LazySpace>& parents);
    void childs_mappings_watched(Thread&, int number);
    void wait_for_content(Thread&, uint64_t notification, const ProcessMemory::Missing&);
    void begin_again(Thread&, uint64_t notification);
    // Calls that a stopped thread makes for us.
    using Then = std::function<void(Thread&, int64_t result)>;
    bool begin_injecting(Thread&);
    void inject(Thread&, uint64_t nr, const CallArgs&, Then);
    void end_injecting(Thread&, uint64_t rax);
    void on_injected_stop(Thread&, int status);
    static void inject_again(Thread&);
    void on_injected_call(Thread&, uint64_t notification, uint32_t nr);

    // --- images ---
    void begin_exec(Thread&);
    void on_image(const ImageFrame&);
    void take_in(std::unique_ptr<Restore>);
    static Result<SharedFd> shared_memory(uint64_t bytes, bool writable = true);
    Result<SharedFd> arriving_memory(const FileKey&);
    void open_lazily(Restore&);
    void file_arrived(HomePid, uint64_t serial, size_t index, Result<SharedFd>);
    void image_complete(Restore&);
    void start_waiting_stubs();
    Status start_stub(HomePid);
    void make_room_for(HomePid);
    bool is_here(HomePid);
    void image_failed(HomePid, const std::string& why);
    void on_stub_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void hand_plan(Process&, uint64_t notification);
    Status hand_plan(Process&, Restore&, uint64_t notification);
    void start_image(Process&, uint64_t notification, const CallArgs&);
    void on_stub_exec_stop(Thread&);
    static void apply_limits(HomePid, const NodeLimits&);

    // --- stops and ends ---
    void take_stops();
    void on_wait(HomeTid, int status, const rusage&);
    void on_stop(Thread&, int status);
    void on_trace_stop(Thread&);
    void on_thread_end(Thread&);
    void on_process_end(Process&, int status, const rusage&);
    void resume(Thread&, Resume = {});
    void rerun_held_call(Thread&);
    static void put_in_front_of_held_call(Thread&);
    void skip_held_call(Thread&, int64_t result);

    // --- clones: one at a time (clones.cc) ---
    struct Clone {
        HomeTid caller;
        uint64_t call = 0;               // id of home's
        uint64_t flags = 0;              // with the exit signal, as home was asked
        bool is_thread = false;
        abi::CloneArgs args{};           // whichever call it was
        HomeTid number;                  // that home gave; 0: no reply yet
        int32_t pidfd = -1;              // CLONE_PIDFD's
        bool running = false;            // the node's kernel is at it
        bool waits_for_number = false;   // a guest that is about to end still has it
        bool rewritten = false;          // its registers, for the time of the call
        uint64_t mask = 0;               // of the caller
        bool blocks_all = false;         // that: libc does, around every clone of a thread
        bool signals_wait = false;       // until it is made
        HomeTid event_child, stopped_child;
        int attempts = 0, disturbed = 0;
    };
    struct MadeThread {
        HomeTid maker;
        uint64_t flags = 0;
        std::chrono::steady_clock::time_point at{};
        unsigned in_a_row = 0;           // before it, since something else was asked of home
    };
    struct NextThread {                  // home has made its half, or will have
        uint64_t call = 0;
        HomeTid number;                  // 0: not told yet
        uint64_t mask = 0;               // that it has there
    };
    uint64_t new_call_id(HomeTid);
    void expect_next_thread(const Thread& maker, uint64_t flags);
    bool take_next_thread(Thread&, Clone&);
    void on_next_thread(NextThread&, View reply);
    void give_back_next_thread();
    void next_thread_is_late();
    static int cannot_tell_pidfd(Thread&, const abi::CloneArgs&);
    void request_clone(Thread&);
    static int read_clone_args(Thread&, abi::CloneArgs&);
    std::optional<Clone> read_clone(Thread&);
    void start_next_clone();
    void on_clone_reply(Thread&, const Reply&);
    void run_clone(Thread&);
    static bool keep_signals_waiting(const Thread&, Clone&);
    bool has_to_clone(const Thread&) const;
    void disturb_clone(const Thread&);
    static void run_to_its_end(Thread&);
    void see_it_made(HomeTid caller);
    bool needs_no_stop(const Thread& caller, const Clone&) const;
    void make_without_stop(Thread& caller);
    void stopped_around_clone(Thread& caller, int status, const rusage&);
    void thread_is_made(Thread& maker);
    bool rewrite_for_process(Thread&, user_regs_struct&);
    void on_clone_event(Thread&);
    void on_call_end_stop(Thread&);
    void on_unknown_stop(HomeTid, int status);
    void finish_clone_if_ready();
    void wrong_number(Thread& caller);
    void undo_home_clone();
    void undo_lost_clone(HomeTid caller, View reply);
    void clone_over();
    void clone_lost_thread(HomeTid);
    void clone_lost_caller(HomeTid);

    // --- exec ---
    void request_exec(Thread&);
    void exec_stub(Thread&);
    std::optional<GuestAddr> write_exec_strings(Thread&, const user_regs_struct&);
    void on_exec_event(Thread&);

    // --- signals ---
    void on_signal(const SignalFrame&);
    HomeTid who_takes(const Process&, HomeTid at_home, int signal);
    void let_others_take(const Process&, int signal);
    void take_over_signals(Process&, HomeTid ended);
    void on_kill(const KillFrame&);
    void on_freeze(const FreezeFrame&);
    void on_scheduling(const SchedulingFrame&);
    void on_delivery(Thread&, int signal);
    enum class SignalSource { other, home, told_before };      // the last: with one that it merged with
    static SignalSource real_siginfo(Process&, HomeTid wanted, siginfo_t&);
    static std::optional<uint64_t> mask_in_handler(Thread&, int signal, const user_regs_struct&);
    static void note_handler(Thread&, const CallArgs&);
    static void note_handlers(Process&, const Image&);
    void use_up_handler(Thread&, int signal, uint64_t stack);
    bool tell_action(Thread&, int signal, GuestAddr action, bool used_up = false);
    void on_handler_entered(Thread&, int signal);
    static bool begin_again_what_never_began(Thread&, user_regs_struct&, const siginfo_t& met);
    static void put_into_call(const Thread&, user_regs_struct&);
    static bool ends_what_it_met(const Thread&, user_regs_struct&, const siginfo_t&);
    void on_sigreturn(Thread&);
    void on_more_signals(const MaskFrame&);
    bool asks_for_next_signal(Thread&);
    void on_next_signal(Thread&, const Reply&);
    static void note_pending_call(Thread&, const GuestCall&);
    static bool hands_back_first(Thread&, const GuestCall&);
    static void begin_handing_back(Thread&, uint64_t wanted);
    bool hands_back(Thread&, int status);
    void tell_mask(Thread&);
    static bool hides_from_signals(const Thread&);
    static bool action_stays(Thread&, const CallArgs&);
    bool tells_action(Thread&, const CallArgs&);
    static bool mask_stays_here(Thread&, const CallArgs&);
    static std::optional<uint64_t> mask_to_be(Thread&, const CallArgs&);
    void follow_mask(Thread&, const CallArgs&);
    void weigh_gates(Process&);
    static void note_first_call(Thread&);
    void note_mask_call(Thread&);
    void build_gates(Thread&);
    static bool handler_may_return_to(Process&, const user_regs_struct&, std::span<const MaskSite>);
    static void put_gates_back(Process&);
    void on_interrupted(Thread&);
    void interrupt_call(Thread&, const GuestCall&, int restart_class);
    static bool waits_for_this(const Thread&, uint32_t nr);
    static void note_made_again(Thread&, bool had_begun);
    static bool ends_again(const Thread&, const GuestCall&);
    static int restart_of_not_begun(Thread&, uint32_t nr, const CallArgs&);
    bool signal_comes_first(Thread&, const GuestCall&);
    static void put_in_time_left(Thread&, uint32_t nr, CallArgs&);
    std::optional<uint64_t> temporary_mask(Thread&, const GuestCall&);
    bool signal_waits(const Thread&, uint64_t mask);
    void become_sigsuspend(Thread&);
    static void become_what_was_masked(const Thread&, user_regs_struct&);

    // --- clocks ---
    void begin_timed_call(Thread&);
    static void note_held_wait(Thread&);
    void timed_call_over(Thread&);
    std::optional<timespec> for_this_kernel(Thread&, clockid_t, const timespec&);
    void correct_time_left(Thread&, const CallArgs&);
    std::optional<int64_t> told_time(Thread&, uint32_t nr, const CallArgs&);

    // --- CPU time ---
    uint64_t restoring_ns(const CpuClock&);
    std::optional<uint64_t> used_here(const CpuClock&);
    void take_up_earlier_use(Process&);
    static void restoring_begins(Process&);
    static void restoring_ends(Process&);
    bool knows_cpu_clock(Thread&, const CallArgs&, GuestAddr to);
    void add_cpu_time(Thread&, const GuestCall&, int64_t result);
    void add_to_clock(Thread&, const CallArgs&);
    void add_use_of_child(Process& parent, HomePid child, uint64_t usage, bool reaped);
    const EndedUse& keep_use_of_ended(const Process&, const rusage&);
    void on_used(const UsedFrame&);
    void tell_use(Process&);
    static std::optional<rlimit> wanted_limit(Thread&, uint32_t nr, const CallArgs&);
    void follow_limit(Thread&, const GuestCall&);
    void keep_cpu_timer(Thread&, const CallArgs&);
    void start_cpu_timer(CpuTimer&, const itimerspec&, uint64_t now_ns, std::optional<uint64_t> since);
    int64_t interval_timer_call(Thread&, uint32_t nr, const CallArgs&);
    HomeTid who_is_timed(Process&, int signal);
    static void note_overrun(Process&, const siginfo_t& taken);
    void note_timer_call(Thread&, uint32_t nr, const CallArgs&);
    std::optional<int64_t> cpu_timer_call(Thread&, uint32_t nr, const CallArgs&);
    void collect_cpu_timers(Process&, Image&);
    void take_up_cpu_timers(Process&, std::span<const CpuTimerState>);
    int64_t set_cpu_timer(Thread&, CpuTimer&, const CallArgs&, uint64_t now_ns);
    std::optional<uint64_t> look_at(Process&, int32_t id, CpuTimer&);
    void look_at_cpu_timers();
    bool answered_here(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void after_call(Thread&, const GuestCall&, int64_t result);

    // --- memory of others ---
    Process* guest_of(uint64_t number);
    void begin_memory_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, std::string_view why);
    void finish_memory_copy(Thread&, const GuestCall&);

    // --- /proc ---
    void on_proc_ask(uint64_t id, const ProcAsk&);
    bool waits_for_content(uint64_t id, const ProcAsk&, Process&);
    Result<std::string> proc_text(Process&, const ProcAsk&, ProcFile);
    NodeView view_of(Process&, HomeTid task);

    void held_reply(Thread&, const GuestCall&, const Reply&);

    WorkerSetup setup_;
    Loop& loop_;
    Link& link_;
    GuestClocks clocks_;
    Contents contents_;
    NameTree names_;
    NameBoard board_;
    std::map<uint32_t, uint64_t> looked_up_;                // calls answered by these, by number; home counts them
    LazyFiles lazy_files_;                                       // outlives all who have one
    SharedCopies shared_copies_;
    Alarm shared_tick_{loop_, [this] { on_shared_tick(); }};     // when they are looked at without a call
    unsigned shared_tick_ms_ = 0, shared_ticks_ = 0;             // how long it was set for last, how often it rang
    Guests guests_;
    std::unordered_map<HomePid, std::unique_ptr<Restore>> restores_;
    std::vector<ExpectFrame> expected_early_;                    // before home's clocks were surely known
    std::deque<HomePid> stubs_waiting_;                          // images whose files are here, for want of a turn
    std::deque<Clone> clones_waiting_;
    std::optional<Clone> clone_;
    MadeThread last_made_;                                       // nothing has been asked of home since
    std::deque<NextThread> next_threads_;                        // of the same maker
    Alarm ahead_look_{loop_, [this] { look_who_goes_ahead(); }};
    std::vector<HomePid> ahead_, filling_;       // whose memory is on its way while they run: from here, to here
    Keeper keeper_{loop_};
    bool moved_on_ = false;
    Alarm next_thread_over_{loop_, [this] { next_thread_is_late(); }};
    std::unordered_set<uint64_t> lost_clones_;                   // calls whose caller has ended before home's answer
    // What home said to a process that is still being made here: its reply and these cross with its birth.
    std::vector<SignalFrame> early_signals_;
    std::vector<HomePid> early_kills_;
    std::vector<FreezeFrame> early_freezes_;
    std::vector<ComeFrame> early_comes_;
    std::vector<SchedulingFrame> early_scheduling_;
    void catch_up(Process&);
    std::unordered_map<HomePid, EndedUse> ended_use_;            // until somebody has waited for them, or they are back
    Alarm time_to_tell_{loop_, [this] { tell_the_rest(); }};
    Alarm cpu_look_{loop_, [this] { look_at_cpu_timers(); }};
    uint64_t last_call_ = 0, last_restore_ = 0, last_wanted_ = 0;
    uint64_t calls_on_the_way_ = 0, long_calls_ = 0;             // the latter among the former
    std::chrono::steady_clock::time_point long_calls_noted_{};
    HomeTid last_caller_;
    unsigned looks_ = 0;
    std::optional<Error> ended_;
    std::optional<Error> broken_;                                // until home connects anew, or is given up
    Alarm grace_over_{loop_, [this] { if (broken_) link_ended(*broken_); }};
    Spinner spinner_;
    Load load_;
    UniqueFd island_code_, island_news_;                         // mapped by every guest
    omx_news* news_ = nullptr;                                   // the latter, here
    uint64_t last_lane_ = 0;
    std::vector<HomePid> about_to_stop_;                         // by signals of which home is told then
    bool clock_asked_ = false;                // before the first guest: the sooner the answer comes, the more it says
    std::vector<ToldCall> calls_to_tell_;     // ends of threads that others have outlived, and what ahead.cc has answered
    std::map<std::string, Bytes> known_files_;                   // by path: what home says of who opens it
    size_t known_bytes_ = 0;
    std::string found_file_;                                     // to which the name leads that a guest has just asked for
    std::vector<HomeTid> leaving_;                               // on their way out of their islands
    std::vector<HomePid> sending_;                               // whose pages are on their way home
    std::vector<ComeFrame> wait_to_be_alone_;                    // wanted there; others run in their memory
    // What of shared memory, by inode, has gone home with one of those who share it, until the last of them has.
    SentMemory shared_sent_;
    // Memory that processes share which arrive together, by the inode that home names it by.
    std::unordered_map<uint64_t, std::weak_ptr<const UniqueFd>> arriving_memory_;
    Bytes scratch_;
};

}  // namespace omx

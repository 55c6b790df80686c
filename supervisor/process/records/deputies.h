// The job's processes and threads at home, as the supervisor keeps them. The life of a process is in its
// ProcessState, and that of a thread in its DeputyCall.
#pragma once
#include "loader/image/cpu_needs.h"
#include "loader/vdso/leave_vdsos.h"
#include "loader/dump/proc_view.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/event/loop.h"
#include "protocol/transport/link.h"
#include "supervisor/base/options/components.h"
#include "supervisor/base/options/call_watch.h"
#include "supervisor/base/options/steering.h"
#include "supervisor/process/open_files/pid_view.h"
#include "supervisor/process/records/departure.h"
#include "supervisor/process/records/homecoming.h"
#include "supervisor/process/state/deputy_call.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/blocked_calls/long_writes.h"
#include "supervisor/process/records/new_program.h"
#include "supervisor/process/state/process_state.h"
#include "supervisor/base/counters/remote_cpu_time.h"
#include "supervisor/base/counters/remote_usage.h"
#include "supervisor/process/parasite/slots.h"
#include "supervisor/process/blocked_calls/time_outs.h"
#include "supervisor/process/state/signals_in_flight.h"
#include "supervisor/process/state/told_calls.h"
#include <sys/stat.h>
#include <sys/user.h>
#include <array>
#include <chrono>
#include <sys/resource.h>
#include <map>
#include <memory>
#include <optional>
#include <unordered_map>

namespace omx {

struct DeputyProcess;
class Tripwires;

struct DeputyThread {
    using State = DeputyCall::State;
    HomeTid tid;
    DeputyProcess* process = nullptr;
    unsigned slot = 0;
    DeputyCall call{tid};
    HomeTid made_by;                                       // whose clone waits until it is ready
    struct Made { uint64_t call = 0; HomeTid tid; };
    std::array<Made, kMostThreadsAhead> last_made{};       // threads, by its own clones, the newest first
    int32_t pidfd_of_child = -1;                           // that its last clone has opened
    // It has been interrupted by us in the middle of a call, and makes it again at home: as it stood at that call's end.
    struct { uint64_t rip = 0, rax = 0, orig_rax = 0; } interrupted_at;
    std::optional<uint64_t> new_mask;                      // of its guest, to be set before the next call
    ToldCalls told;                                        // by its guest, likewise: libraries closed
    bool trap_blocked = false;                             // SIGTRAP, by its guest: see mend_trap
    std::vector<siginfo_t> faults;                         // blocked ones that an int3 has brought out: see put_faults_back
    bool parked = false;                                   // not resumed behind a signal: see resume_behind
    unsigned signals_met = 0;                              // by the call it is at
    struct { uint32_t nr = 0; uint64_t first = 0; } waited;  // the last call that took its time, and its first argument
    uint64_t blocked_for_call = 0;                         // signals that its guest doesn't block: the same
    Scheduling scheduling;                                 // as the node was told
    bool exit_expected = false;                            // its exit is of our making
    bool exit_is_delayed = false;                          // see Termination::resume_exit
    bool stands = false;                                   // by job control, until SIGCONT
    bool stops_when_ready = false;                         // by job control: asked then, the kernel tells us again
    std::vector<SlotOp> forced;                            // to be run at its next stop, whatever it does now
    bool to_stop = false;                                  // it has been interrupted, and has not stopped for it yet

    std::map<int, ptrdiff_t> put_back;                     // how many of each real-time signal: see put_signals_in_order
    bool going_home = false;                               // behind the operations at hand
    std::optional<std::chrono::steady_clock::time_point> sleeps_until;     // of a sleep that began elsewhere
    std::optional<SleepsHere> sleeps_here;
    std::optional<Asleep> asleep;                          // when it was told to stop, to leave
    std::optional<WaitsOn> waits_on;                       // at home, though it has been interrupted
    std::optional<LongWrite> long_write;                   // likewise
    InterruptedWait interrupted_wait;
    // Its guest stands in front of a call that was interrupted here, and how that was to end. Signals that came
    // meanwhile have met it there, and end it as soon as it is made again.
    uint16_t interrupted = 0;
    std::vector<siginfo_t> met_on_its_way;
    bool stops_timers = false;                             // and is told what was left of them
    bool asked = false;                                    // what only it can ask the kernel: see questions
};

struct DeputyProcess {
    DeputyProcess(HomePid its_pid, Agenda& agenda) : pid(its_pid), state(its_pid, agenda) {}
    HomePid pid;
    ProcessState state;
    PidView ids{pid};
    std::string program;                      // for policy and stats
    std::optional<user_regs_struct> fresh;    // at its exec; it is watched for its first call
    CpuTimeUsed used;                         // on nodes, as of its last program's end there
    RemoteCpuTime remote_cpu;
    RemoteUsage usage;
    // At home it stops at each system call, unless it has tripwires that are armed.
    CallWatch watch;
    std::shared_ptr<Tripwires> tripwires;
    bool is_watched() const { return remote_cpu.must_be_added_at_home() || watch.is_on(); }
    CpuNeeds cpu_needs;
    Steering steering;
    bool keeps_its_node = false;              // its next program: see kKeepsItsNode
    SignalsInFlight signals_in_flight;
    std::chrono::steady_clock::time_point signalled_at;        // last, any thread of it: see was_woken_in_vain
    bool has_stub = false;              // the node has been told to expect it, and keeps a process for it until it arrives
    bool stopped = false;                     // by job control: nothing is run for it (F5)
    HomeTid unborn_of;                        // whose clone made it, until that one's guest is told: not yet on the node
    bool identity_changed = false;            // its uid, capabilities or limits may differ from the supervisor's (F22)
    bool identity_unsure = false;             // … by the call that it makes: to be looked at behind it
    std::optional<Vdsos> vdsos;               // where they are, once somebody has asked while it is at home
    // Signals that are ignored since their handler has run (SA_RESETHAND). The deputy has it still: to set the default would discard
    // one that is pending.
    uint64_t used_up = 0;
    std::optional<SignalAction> trap_action;  // its guest's for SIGTRAP, if not the default one
    std::optional<std::string> names_from;    // its working directory as the node has it: see MetadataServer::tell_of_names
    bool shares_descriptors = false;          // its table is another process's as well: nothing is remembered of it
    std::optional<rlimit> descriptor_limit;   // to be set again when its memfd has been made
    std::shared_ptr<SlotMemory> slots;
    UniqueFd pidfd;
    std::unordered_map<HomeTid, std::unique_ptr<DeputyThread>> threads;
    std::optional<uint64_t> mask_after_exec;  // blocked while the blob is put in place
    // A child of it that is being taken back, because the node could not make its half: see undo.cc.
    struct Undo {
        HomePid child;
        uint64_t child_id = 0;                             // as it sees that
        HomeTid caller;
        bool reaping = false;                              // the child has died; the caller's deputy is at work
        std::vector<std::pair<HomeTid, int>> stopped;      // threads that must not see it end, and their stops
    };
    std::optional<Undo> undo;
    HomePid undone_by;                        // it is that child
    bool balanced = false;                    // the balancer places it; its children inherit that
    std::vector<LeftAsleep> left_asleep;      // of its threads that have been let go of
    bool untraced_before = false;             // it has run so, and not left since: see has_handler_over
    // For people who ask where it is: since when, why, and how many calls have been made for it.
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
    Reason why;
    uint64_t calls = 0;
    uint32_t moves = 0;
    struct { std::chrono::steady_clock::time_point at = std::chrono::steady_clock::now(); uint64_t calls = 0; } looked_at;
    void is_now(bool away_now, Reason reason) {
        state.relocate(away_now);
        why = std::move(reason);
        since = std::chrono::steady_clock::now();
        used_up = 0;
        vdsos.reset();
        names_from.reset();
    }
    // Only these create and drop the records of a migration, so that `state` agrees with them.
    void begin_departure();
    std::unique_ptr<Departure> end_departure();
    std::unique_ptr<Departure> abort_departure();      // A Homecoming takes its place.
    Homecoming& begin_homecoming(MigrationKind);
    std::unique_ptr<Homecoming> end_homecoming();
    Permission may_begin(Operation) const;
    std::unique_ptr<Homecoming> homecoming;
    std::unique_ptr<ComingAhead> coming_ahead;
    std::unique_ptr<Departure> departure;
    // A checkpoint only passes through the states of a migration.
    bool is_leaving_its_node() const { return homecoming && !homecoming->is_checkpoint(); }
    bool is_moving() const { return departure || is_leaving_its_node() || coming_ahead || (state.is_remote() && state.goal() != Goal::none); }
    bool is_in_its_own_code() const { return !state.is_remote() && !homecoming && !departure; }
    std::unique_ptr<Borrowed> borrowed;       // it is home, and its parent waits in a vfork on the node
    std::vector<SlotOp> emptying;             // what is left to take away of its memory
    std::optional<WriteTracker> still_watched;// that: to stop watching takes long as long as it is there
};

// A thread that stands in front of its ptrace(2) until these have been let go of (debuggers.cc).
struct Debugger {
    HomeTid tid;
    HomePid pid;
    std::vector<HomePid> others;
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
};

// signal_router.cc
bool is_at_guests_own(const DeputyThread&, const user_regs_struct&);

// wait_time_outs.cc
// Of a thread that is stopped to leave home. The registers become the program's own if it waits in a frame.
void note_wait_before_leaving(DeputyThread&, user_regs_struct&, GuestMemory&, const Waited&);
// Of a thread that is about to go on at home with these registers.
void shorten_wait_at_home(DeputyThread&, user_regs_struct&);
// Of a thread at home whose wait only its tracer has ended. Returns false if nothing has changed.
bool shorten_woken_wait(DeputyThread&, user_regs_struct&, GuestMemory&, const Waited&);

// cpu_clocks.cc
// Behind a successful call of a deputy.
void add_earlier_stays(DeputyThread&, const HomeCall&, int64_t result);
// At a system call stop of a thread at home.
void on_watched_call(DeputyThread&, const user_regs_struct&);

// timers.cc
Result<std::vector<CpuTimerState>> cpu_timers_of(const DeputyProcess&);
void start_cpu_timers_again(DeputyThread& lead, Image&);
void stop_cpu_timers_again(DeputyThread& lead, const Homecoming&);

// Where we have what lies at an address of a deputy's slot; null: not all of it lies there.
std::byte* in_slot(DeputyThread&, uint64_t address, size_t bytes);
// The address of the page of its slot that is ours; and of a copy of something in there.
uint64_t own_place(const DeputyThread&);
uint64_t own_data(DeputyThread&, const void*, size_t bytes, size_t offset = 0);

// The short names by which the components of a supervisor know these records.
struct DeputyNames {
    using Thread = DeputyThread;
    using Process = DeputyProcess;
};

}  // namespace omx

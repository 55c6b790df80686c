// What the worker knows of its guests: processes and their threads, by the numbers they have at home (which are the
// numbers they have here: see life.cc).
#pragma once
#include "loader/tracing/asleep.h"
#include "loader/image/cpu_timers.h"
#include "loader/image/image.h"
#include "loader/vdso/leave_vdsos.h"
#include "loader/dump/proc_view.h"
#include "protocol/base/retired_records.h"
#include "protocol/metadata/messages.h"
#include "protocol/syscalls/marshal.h"
#include "remote/base/components.h"
#include "remote/process/state/forwarded_call.h"
#include "remote/process/records/arrivals.h"
#include "remote/process/state/cpu_timers.h"
#include "remote/process/state/descriptor_table.h"
#include "remote/process/state/snapshot.h"
#include "remote/base/guest_clocks.h"
#include "remote/process/records/guest_process_memory.h"
#include "remote/files/contents/contents.h"
#include "remote/process/state/guest_island.h"
#include "remote/process/state/long_transfers.h"
#include "remote/links/peers/peer_link.h"
#include "remote/process/state/overtaken_write.h"
#include "remote/process/records/homing.h"
#include "remote/process/traps/listener.h"
#include "remote/process/records/rest_of_transfer.h"
#include "remote/process/start/stub.h"
#include "loader/tracing/tracee.h"
#include <array>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <sys/resource.h>
#include <unordered_map>

namespace omx {

// How a stopped thread is to go on.
struct Resume {
    int request = PTRACE_CONT;         // or PTRACE_SYSCALL, PTRACE_LISTEN
    int signal = 0;
};

struct GuestProcess;
struct GuestThread;

// A system call that a stopped thread makes for us, with its registers and mask as they are to be afterwards.
struct InjectedCall {
    user_regs_struct regs{};
    uint64_t mask = 0;
    std::function<void(GuestThread&, int64_t result)> then;
};
// An mmap of a big file, which we make for the guest: see lazy_maps.cc.
struct LazyMapping {
    CallArgs args{};
    std::shared_ptr<LazyFile> file;
};

// A relative sleep, which the node's kernel runs by itself.
struct Sleep {
    uint64_t site = 0;                           // behind its system call instruction
    CallArgs args{};
    std::chrono::steady_clock::time_point until{};
    uint64_t rest = 0;                           // where the guest wants to know what remained
    bool from_home = false;                      // it began there: see migration_destination.cc
    bool is_futex = false;                       // a relative FUTEX_WAIT, which may have ended early
    std::optional<Asleep> seen{};                // what `until` was computed from, if its start was not seen
};

// A call that waits under a mask of its own: what rt_sigsuspend has replaced of it, see become_sigsuspend.
struct MaskedCall {
    uint64_t nr = 0, first = 0, second = 0;
};

struct RseqArea {
    uint64_t address = 0;
    uint32_t size = 0, signature = 0;
};

struct GuestThread {
    HomeTid tid;
    GuestProcess* process = nullptr;
    pid_t own_id = 0;                            // what gettid tells it
    ForwardedCall call{tid};
    std::optional<LongTransfer> transfer;        // of which that is a piece
    OvertakenWrite overtaken_write;
    RestOfTransfer rest_of_transfer;
    size_t told = 0;                             // calls that it hasn't waited for since its last reply
    uint64_t timed_ns = 0;                       // the CPU time at which it got its last signal of setitimer's timers
    bool exiting = false;                        // has called exit; nothing of its code runs any more
    std::optional<InjectedCall> injected;
    std::optional<LazyMapping> lazy_mapping;
    uint64_t maps_shared = 0;                    // the shared file that its mmap, which it has been let do, maps
    std::optional<FileId> maps_file;             // Likewise for any file of home's, until the thread's next call.
    uint64_t content_wanted = 0;                 // not 0: its call begins anew when content is here (lazy_maps.cc)
    std::optional<Resume> held;                  // stopped while its process is frozen: how it goes on at the thaw
    std::optional<LentMoment> lent_moment;       // the argument of its wait: its registers are put back at the end
    user_regs_struct at_stop{};                  // registers at the TRACE stop of clone or execve
    std::optional<uint64_t> temporary_mask;      // its call was interrupted under this mask: see signal_delivery.cc
    GuestAddr mask_address;                      // where the guest has that mask
    uint64_t call_site = 0;                      // behind the system call instruction of its last notified call
    uint64_t site_to_rewrite = 0;                // at its next stop: see fast_path.cc
    std::optional<MaskedCall> masked_call;       // what it was before it was turned into rt_sigsuspend
    uint64_t mask = 0, mask_at_home = 0;         // blocked signals here, and as home was told
    bool more_signals = false;                   // home blocks others until the one that it has sent has its handler: see pending.cc
    bool has_signal_to_take() const;             // one that has been sent to it here, and that its mask lets through
    uint64_t to_hand_back = 0;                   // signals, at its next stop
    std::optional<uint64_t> mask_behind_handing_back;
    // It is to make a call again that was interrupted for its journey, and this is how that was to end: see ends_what_it_met.
    struct { uint64_t rip = 0, nr = 0; uint16_t interrupted = 0; } made_again;
    bool restart_is_ours = false;                // that it ends with -ERESTARTSYS was our answer: its call had begun
    int entering_handler = 0;                    // on a step into this signal's: its mask is to be seen
    // Of its last poll: when its time is up, and whether it was interrupted and no handler has run since.
    std::chrono::steady_clock::time_point wait_until{};
    bool goes_on_waiting = false;
    std::optional<Sleep> sleep;                  // the last one: it may be over
    ToldCpuTime told_cpu_time;
    CpuSet affinity;                             // As home has it.
    RseqArea unregistered_rseq;                  // what it believes to have registered: see CpuNumbering
    uint64_t home_cpu_ns = 0;                    // what home's half had used when its clock was last read
    std::optional<rlimit> wanted_limit;          // of its setrlimit or prlimit, while home makes the call
    std::vector<PendingSignal> undelivered;      // that it had stopped for when it came to rest

    // Else it waits for its deputy, which may have all of those still to make.
    bool may_run_ahead() const { return told < kMostTold / 8; }
};

// Descriptor numbers at which file contents stand for mmap's sake. Shared like the descriptor table they are in.
using InstalledFiles = std::set<int>;

// Of a guest that has a pid namespace of its own at home, and so here.
struct GuestContainer {
    InnerPid at_home;
    std::shared_ptr<PidNamespace> here;
    explicit operator bool() const { return here != nullptr; }
    bool is_init() const { return at_home.pid == 1; }
};

struct GuestProcess {
    enum class Stage : uint8_t { starting, restoring, running };
    HomePid pid;
    GuestContainer container;
    pid_t own_id() const { return container ? container.at_home.pid : pid.value; }
    Stage stage = Stage::starting;
    std::unique_ptr<StubBirth> birth;            // until it has memory of its own
    bool holds_pages_back = false;               // its next node is behind
    bool awaited = false;                        // made while home still takes its image, which may never come
    std::optional<uint64_t> wants_plan;          // the notification by which the stub asks for it
    std::set<pid_t> threads;
    std::shared_ptr<Listener> listener;
    std::shared_ptr<InstalledFiles> installed = std::make_shared<InstalledFiles>();
    std::shared_ptr<DescriptorTable> descriptors = std::make_shared<DescriptorTable>();
    bool descriptors_are_unforeseeable = false;
    std::shared_ptr<LazySpace> space = std::make_shared<LazySpace>();
    ProcessMemory memory;
    uint64_t clocks = 0;                         // where the pages of GuestClocks are in it
    std::vector<AddressRange> ours;              // mapped in it, and nothing to the guest
    Vdsos vdsos;
    uint64_t system_call = 0, scratch = 0;       // an instruction there, and room for arguments
    GuestIsland island;
    bool alone = true;                           // its memory and descriptor table are no other process's too
    bool may_share = false;                      // anonymous memory, with a process that it has forked or that has forked it
    Moment knows = 0;                            // the latest of which it may have heard
    bool may_tell = false;                       // home needn't be asked for what it only has to know
    // Who it is, as programs ask for it: user, effective user, group, effective group. Nobody else can change that.
    std::optional<std::array<uint32_t, 4>> ids;
    // Where it is in home's file tree, or empty; and that its names are those that home tells of (metadata_cache.cc).
    std::optional<std::string> names_from;
    std::string names_root;                      // of its container in that tree; empty: it has home's
    std::unique_ptr<Homing> homing;              // it is on its way home
    std::unique_ptr<ArrivingRooms> rooms;        // while it is awaited
    std::unique_ptr<Arrival> arrival;            // it comes from there, and doesn't run yet
    UniqueFd userfault;                           // can watch its memory, and doesn't yet; invalid: none
    std::unique_ptr<GoingAhead> going_ahead;     // it is wanted there, and still runs
    PageRoute route;
    HomePid lender;                              // that waits in vfork until this process executes or ends; 0: none
    bool frozen = false;                         // for either of the next two reasons
    bool is_stopped = false, is_suspended = false;       // by job control; for a memory limit
    bool folds_cpus = false;                     // it runs on CPUs whose numbers home lacks: see CpuNumbering
    unsigned frames_in_nodes_layout = 0;         // of signal handlers that run: see SignalVectors
    bool killed = false;
    std::deque<PendingSignal> signals;           // sent to it natively, not yet seen at a delivery stop
    std::unordered_map<int, siginfo_t> last_signal;
    uint64_t read_signals = 0;                   // for which it has a signalfd
    struct Handler {
        SignalAction action;
        HomeTid set_by{};
        uint64_t set_at = 0;                     // that thread's call site then
    };
    std::map<int, Handler> handlers;
    CpuAccount cpu;
    CoreLimit core;                              // home's: whether its death is to leave a core there
    uint32_t locks_future = 0;                   // The flags of its last mlockall(MCL_FUTURE), which may have ended.
    std::map<int32_t, CpuTimer> cpu_timers;      // by number
    // What timer_getoverrun says of each of its timers; nullopt: what home says, or the timer above.
    std::map<int32_t, std::optional<int>> overruns;
    std::set<int32_t> timers_until;              // those that are set to a moment of a clock
    std::optional<int> dies_of;                  // a signal, for which it couldn't go home: we have ended it instead
    // Why it was ended by us, to be said when it is gone; the call's name if it was a "not yet".
    std::optional<std::pair<std::string, std::string>> lost;
    std::optional<std::string> image_error;      // it ended before its image ran, and this is why
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
};

// Makes the thread stop before it runs any more of its own code.
void interrupt(const GuestThread&);

// Whether no other process shares memory with it. After a fork this reads its mappings.
bool is_alone(GuestProcess&);

class Guests {
public:
    GuestThread* thread(HomeTid);
    GuestProcess* process(HomePid);
    GuestProcess& add_process(HomePid);
    // `inner` is its id in its container, unless it is the leader.
    GuestThread& add_thread(GuestProcess&, HomeTid, pid_t inner = 0);
    // The task that a guest means by an id. In a container that is kNoSuchTask unless it is here.
    HomeTid meant_by(const GuestProcess&, pid_t id) const;
    std::optional<CpuClock> clock_meant_by(const GuestThread&, int32_t clock) const;
    // The one that other guests of that container are in, if any.
    std::shared_ptr<PidNamespace> pid_namespace_for(InnerPid) const;
    // A removed record can no longer be found, but stays valid until the event loop's turn is over.
    void remove_thread(HomeTid);
    void remove_process(HomePid);                 // and all its threads
    // After an exec, whichever thread called it: it has the leader's number now, and nobody else is left.
    GuestThread& only_leader_left(GuestProcess&);
    // How many threads of it may still run code of their own.
    size_t living(const GuestProcess&) const;
    RetiredRecords& retired() { return retired_; }
    Moments& moments() { return moments_; }
    LateChanges& late_changes() { return late_changes_; }
    // Whether the process cannot know of anything that is newer than the snapshot.
    bool may_use(GuestProcess&, const SnapshotTime&);
    // The thread is answered from what home watches, and knows that from then on.
    void note_use_of_names(GuestThread&);
    size_t thread_count() const { return threads_.size(); }
    const auto& processes() const { return processes_; }

private:
    std::unordered_map<HomePid, std::unique_ptr<GuestProcess>> processes_;
    std::unordered_map<HomeTid, std::unique_ptr<GuestThread>> threads_;
    RetiredRecords retired_;
    Moments moments_;
    LateChanges late_changes_;
};

// The short names by which the components of a worker know these records.
struct GuestNames {
    using Thread = GuestThread;
    using Process = GuestProcess;
};

}  // namespace omx

// Creates guests' threads and children with the ids that home chose, one at a time. It owns the clones that run or
// wait, and the threads that home has made in advance. It may call the services and the other core components.
#pragma once
#include <deque>
#include <optional>
#include <unordered_set>

#include "protocol/base/kernel_abi.h"
#include "remote/process/records/guest.h"

namespace omx {

class DescriptorCalls;
class Families;
class GuestInjector;
class GuestMappings;
class GuestRegistry;
class GuestStops;
class HomeSession;
class MigrationSource;
class OneWayCalls;
class Restorer;
class SignalDelivery;
class SignalMasks;
class SyscallForwarder;
class Timekeeper;
struct WorkerSetup;

struct Clone {
    HomeTid caller;
    uint64_t call = 0;   // The id of the forwarded call.
    uint64_t flags = 0;  // As sent to home, with the exit signal.
    bool is_thread = false;
    abi::CloneArgs args{};          // Also for fork, vfork and clone.
    HomeTid number;                 // The id that home chose; 0 until it replies.
    pid_t inner_id = 0;             // The same in its container.
    int32_t pidfd = -1;             // For CLONE_PIDFD.
    bool running = false;           // The node's kernel is making the clone.
    bool waits_for_number = false;  // An exiting guest still has that id.
    bool rewritten = false;         // The caller's registers are changed during the call.
    uint64_t mask = 0;              // The caller's signal mask.
    bool blocks_all = false;        // libc blocks all signals around every clone of a thread.
    bool signals_wait = false;      // Signals are held until the clone is made.
    HomeTid event_child, stopped_child;
    int attempts = 0, disturbed = 0;
};
struct MadeThread {
    HomeTid maker;
    uint64_t flags = 0;
    std::chrono::steady_clock::time_point at{};
    unsigned in_a_row = 0;  // Threads made before it with no other call forwarded between.
};
struct NextThread {  // A thread whose deputy home makes in advance.
    uint64_t call = 0;
    HomeTid number;     // 0 until home replies.
    uint64_t mask = 0;  // The deputy's signal mask.
};

class CloneQueue {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;

    CloneQueue(const WorkerSetup& setup, Loop& loop, Link& link, Guests& guests, Families& families,
               GuestInjector& injector, HomeSession& session, OneWayCalls& one_way, Timekeeper& timekeeper,
               DescriptorCalls& descriptors,

               GuestMappings& mappings, SyscallForwarder& forwarder, SignalMasks& masks, SignalDelivery& signals,
               Restorer& restorer, GuestStops& stops, MigrationSource& source)
        : setup_(setup),
          loop_(loop),
          link_(link),
          guests_(guests),
          families_(families),
          injector_(injector),
          session_(session),
          one_way_(one_way),
          timekeeper_(timekeeper),
          descriptors_(descriptors),
          mappings_(mappings),
          forwarder_(forwarder),
          masks_(masks),
          signals_(signals),
          restorer_(restorer),
          stops_(stops),
          source_(source) {}

    void join(GuestRegistry&);
    void give_back_next_thread();
    void request_clone(Thread&);
    void on_clone_reply(Thread&, const Reply&);
    bool has_to_clone(const Thread&) const;
    void disturb_clone(const Thread&);
    void on_clone_event(Thread&);
    void on_call_end_stop(Thread&);
    void on_unknown_stop(HomeTid, int status);
    void clone_lost_thread(HomeTid);
    void clone_lost_caller(HomeTid);
    // True if the reply is to a clone that no thread waits for.
    bool takes_unawaited_reply(uint64_t id, HomeTid caller, View reply);
    bool is_cloning() const { return clone_.has_value(); }
    bool kernel_is_cloning() const { return clone_ && clone_->running; }
    Thread* forking_thread() { return clone_ && !clone_->is_thread ? guests_.thread(clone_->caller) : nullptr; }
    // 0 if another call has been forwarded since.
    HomeTid last_thread_maker() const { return last_made_.maker; }

private:
    void expect_next_thread(const Thread& maker, uint64_t flags);
    bool take_next_thread(Thread&, Clone&);
    void on_next_thread(NextThread&, View reply);
    void next_thread_is_late();
    std::optional<Clone> read_clone(Thread&);
    void start_next_clone();
    void run_clone(Thread&);
    void see_it_made(HomeTid caller);
    bool needs_no_stop(const Thread& caller, const Clone&) const;
    void make_without_stop(Thread& caller);
    void stopped_around_clone(Thread& caller, int status, const rusage&);
    void thread_is_made(Thread& maker);
    bool rewrite_for_process(Thread&, user_regs_struct&);
    void finish_clone_if_ready();
    void wrong_number(Thread& caller);
    void undo_home_clone();
    void give_up_clone(Thread& caller, int64_t result);
    void undo_lost_clone(HomeTid caller, View reply);
    void clone_over();

    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Families& families_;
    GuestInjector& injector_;
    HomeSession& session_;
    OneWayCalls& one_way_;
    Timekeeper& timekeeper_;
    DescriptorCalls& descriptors_;
    GuestMappings& mappings_;
    SyscallForwarder& forwarder_;
    SignalMasks& masks_;
    SignalDelivery& signals_;
    Restorer& restorer_;
    GuestStops& stops_;
    MigrationSource& source_;

    std::deque<Clone> clones_waiting_;
    std::optional<Clone> clone_;
    MadeThread last_made_;                 // No call has been forwarded since.
    std::deque<NextThread> next_threads_;  // For that thread's maker.
    Alarm next_thread_over_{loop_, [this] { next_thread_is_late(); }};
    std::unordered_set<uint64_t> lost_clones_;  // Calls whose caller exited before home's reply.
    Bytes scratch_;
};

}  // namespace omx

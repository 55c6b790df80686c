// Creates guests' threads and children with the ids that home chose, one at a time. It owns the clones that run or
// wait. It may call the services and the other core components.
#pragma once
#include <deque>
#include <optional>
#include <unordered_set>

#include "protocol/base/kernel_abi.h"
#include "remote/process/records/guest.h"

namespace omx {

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

struct CloneQueueDeps {
    const WorkerSetup& setup_;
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
    MigrationSource& source_;
};

class CloneQueue : CloneQueueDeps, GuestNames {
public:
    explicit CloneQueue(const CloneQueueDeps& deps) : CloneQueueDeps(deps) {}

    void request_clone(Thread&);
    void on_clone_reply(Thread&, const Reply&);
    bool has_to_clone(const Thread&) const;
    void disturb_clone(const Thread&);
    void on_clone_event(Thread&);
    void on_call_end_stop(Thread&);
    void on_unknown_stop(HomeTid);
    void clone_lost_thread(HomeTid);
    void clone_lost_caller(HomeTid);
    // True if the reply is to a clone that no thread waits for.
    bool takes_unawaited_reply(uint64_t id, HomeTid caller, View reply);
    bool is_cloning() const { return clone_.has_value(); }
    bool kernel_is_cloning() const { return clone_ && clone_->running; }

private:
    std::optional<Clone> read_clone(Thread&);
    void start_next_clone();
    void run_clone(Thread&);
    bool rewrite_for_process(Thread&, user_regs_struct&);
    void finish_clone_if_ready();
    void wrong_number(Thread& caller);
    void undo_home_clone();
    void give_up_clone(Thread& caller, int64_t result);
    void undo_lost_clone(HomeTid caller, View reply);
    void clone_over();

    std::deque<Clone> clones_waiting_;
    std::optional<Clone> clone_;
    std::unordered_set<uint64_t> lost_clones_;  // Calls whose caller exited before home's reply.
};

}  // namespace omx

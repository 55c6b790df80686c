// Passes a deputy's signals to its guest, interrupts the calls that they end, and hides spurious wake-ups. It owns the
// replies that wait for a signal to arrive. It may call the services and SyscallServer, and leaves all else to the
// ProcessDriver.
#pragma once
#include <map>
#include <unordered_set>
#include <vector>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct SignalRouterDeps {
    Loop& loop_;
    Link& link_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    NodeSession& session_;
    OldCopies& old_copies_;
    DeputyMappings& mappings_;
    Protections& protections_;
    SyscallServer& syscalls_;
};

class SignalRouter : SignalRouterDeps, DeputyNames {
public:
    explicit SignalRouter(const SignalRouterDeps& deps) : SignalRouterDeps(deps) {}

    void join(MigrationRegistry&);
    void on_mask(const MaskFrame&);
    void on_signal(HomeTid, const siginfo_t&);
    void wait_on(Thread&, int signal);
    void shorten_restarted_call(Thread&);
    void deputy_writes_on(Thread&);
    bool was_woken_in_vain(Thread&);
    void on_part_written(Thread&);
    bool mend_trap(Thread&, bool all_blocked = false);
    bool put_faults_back(Thread&);
    // The stops of the receivers must be handled between these two.
    std::vector<HomeTid> senders_to_answer();
    void answer_senders(const std::vector<HomeTid>&);
    bool has_senders() const { return !senders_.empty(); }
    // Children of undone clones, whose SIGCHLD may still come and goes no further. Each has its parent, and the id that
    // this sees.
    auto& unseen_children() { return unseen_; }
    void tell_of_signals(Process&, const std::vector<PendingSignal>&);
    bool is_ended_by_signals(Thread&, const CallHead&, const CallOrigin&);
    void on_signal_arrived(uint64_t id, View body);
    void on_raise(const SignalFrame&);
    void kill_guest_first(Process&, HomeTid, int signal);
    // While the node does not answer: the signal that ends a process but has had to wait for the node, or 0.
    int signal_that_ends(Process&);
    // A fatal signal that the guest may block, and that waits for the node's answer or for a migration, or 0.
    int fatal_signal_in_flight(Process&) const;
    void hold_reply_of(HomeTid sender) { senders_.push_back(sender); }

private:
    void deliver_to_guest(Thread&, const siginfo_t&, uint64_t frame_id = 0);
    bool reads_clock_first(Thread&, int signal);
    bool waits_on_at_socket(Thread&, std::chrono::nanoseconds longest);
    void end_socket_waits();
    bool rest_of_call(Thread&, user_regs_struct&);
    bool signal_on_its_way(const PidView& of_sender, const HomeCall&);

    Alarm socket_waits_look_{loop_, [this] { end_socket_waits(); }};
    std::unordered_map<HomePid, int> core_signals_;  // Sent to guests, which are to come home for their core dumps.
    std::multimap<HomePid, int> fatal_signals_in_flight_;
    std::unordered_map<pid_t, std::pair<HomePid, pid_t>> unseen_;
    std::vector<HomeTid> senders_;  // Threads whose reply waits until their signal has arrived.
};

// Whether a signal that ends or stops the process waits for this thread.
bool is_to_end_or_stop(const DeputyThread&);
void interrupt_call(DeputyThread&);
void unblock_after_call(const DeputyThread& caller, HomeTid);
bool handled_signal_waits(const DeputyThread&);
bool writes_on_at_home(DeputyThread&, const user_regs_struct&);
void end_long_write(DeputyThread&);
void shorten(DeputyThread&, uint64_t address);
void note_trap(DeputyThread&);
bool waits_for_its_guest(DeputyThread&, const siginfo_t&);

}  // namespace omx

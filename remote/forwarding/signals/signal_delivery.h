// Delivers home's signals to guests, and interrupts and restarts their calls. It owns what home has sent for a process
// that is still being created. It may call the services and the other core components.
#pragma once
#include <vector>

#include "remote/process/records/guest.h"

namespace omx {

// `told_before`: it merged with a signal that was delivered earlier.
enum class SignalSource { other, home, told_before };

struct SignalDeliveryDeps {
    const WorkerSetup& setup_;
    Link& link_;
    Guests& guests_;
    GuestInjector& injector_;
    HomeSession& session_;
    Delegations& delegations_;
    GuestMappings& mappings_;
    RemoteAccesses& remote_accesses_;
    FastPath& fast_path_;
    SyscallForwarder& forwarder_;
    SignalMasks& masks_;
    CloneQueue& clones_;
    Restorer& restorer_;
    MigrationSource& source_;
    MigrationDestination& destination_;
};

class SignalDelivery : SignalDeliveryDeps, GuestNames {
public:
    explicit SignalDelivery(const SignalDeliveryDeps& deps) : SignalDeliveryDeps(deps) {}

    void wait_again(Thread&);
    void on_signal(const SignalFrame&);
    void on_fatal_signal(const SignalFrame&);
    void take_over_signals(Process&, HomeTid ended);
    void on_kill(const KillFrame&);
    void on_freeze(const FreezeFrame&);
    void update_freeze(Process&);
    void on_scheduling(const SchedulingFrame&);
    void on_delivery(Thread&, int signal);
    void resume_after_fault(Thread&, int signal, const user_regs_struct&);
    void on_handler_entered(Thread&, int signal);
    void on_sigreturn(Thread&);
    void finish_sigreturn(Thread&);
    void on_interrupted(Thread&);
    void catch_up(Process&);
    void keep_until_born(const ComeFrame&);

private:
    bool answers_cpuid(Thread&, user_regs_struct);
    bool needs_homes_cpu(Thread&, int signal, const siginfo_t&);
    HomeTid who_takes(const Process&, HomeTid at_home, int signal);
    void let_others_take(const Process&, int signal);
    HomeTid who_is_timed(Process&, int signal);

    // Home's frames for a process that is still being created here. One for a thread has no pid.
    struct EarlyFrame {
        HomePid pid;
        std::function<void()> handle;
    };
    std::vector<EarlyFrame> early_;
};

// Such a SIGXCPU is not for the program, because only home knows the present limit.
bool is_of_nodes_cpu_limit(const GuestProcess&, const siginfo_t&);
SignalSource real_siginfo(GuestProcess&, HomeTid wanted, siginfo_t&);
bool begin_again_what_never_began(GuestThread&, user_regs_struct&, const siginfo_t& met);
void interrupt_call(GuestThread&, const GuestCall&, int restart_class);
void note_made_again(GuestThread&, bool had_begun);
// Before a handler runs or the thread migrates. It acts only if a signal would end the call that `regs` stand behind.
void write_outputs_of_interrupted_call(GuestThread&, const user_regs_struct& regs);
int restart_of_not_begun(GuestThread&, uint32_t nr, const CallArgs&);
bool signal_comes_first(GuestThread&, const GuestCall&);
void put_in_time_left(GuestThread&, uint32_t nr, CallArgs&);
void become_what_was_masked(const GuestThread&, user_regs_struct&);

}  // namespace omx

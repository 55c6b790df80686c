// Routes the ptrace stops of the job's threads to the component that waits for them. It owns no state.
// It may call the services and the other core components.
#pragma once
#include <optional>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct DeputyStopsDeps {
    Link& link_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Lifecycle& lifecycle_;
    ProgramStart& programs_;
    Detacher& detacher_;
    Handovers& handovers_;
    UsageWatch& usage_;
    DeferredWork& deferred_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    Termination& termination_;
    Losses& losses_;
};

class DeputyStops : DeputyStopsDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(DeputyThread&)> on_thread_ending;
        // For a save. They return true if the thread stays stopped, or the signal is not to be delivered now.
        std::function<bool(DeputyThread&, int status)> freezes;
        std::function<bool(const DeputyThread&, const siginfo_t&)> holds_back;
    };

    DeputyStops(const DeputyStopsDeps& deps, Hooks hooks) : DeputyStopsDeps(deps), hooks_(std::move(hooks)) {}

    void on_stop(HomeTid, int status);
    void on_event_stop(HomeTid, int status);

private:
    void ask_to_stop_again(HomeTid, int status);
    bool finishes_its_call(Thread&);
    void take_back_clone(Thread&);
    void on_exit_event(HomeTid);
    void run_forced(Thread&);

    Hooks hooks_;
};

}  // namespace omx
